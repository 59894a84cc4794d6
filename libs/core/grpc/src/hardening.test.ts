import assert from 'node:assert/strict';
import { connect, constants } from 'node:http2';
import type { ClientHttp2Session, ClientHttp2Stream, OutgoingHttpHeaders } from 'node:http2';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { handleUnary } from './handlers.ts';
import { waitForEvent, within } from './testing/deadline.ts';
import { Echo } from './testing/echo.ts';
import { connectTo, createGrpcFixture, SERVER_NAME, startServer } from './testing/pair.ts';

/** Authenticated peers that misuse HTTP/2. Their session is closed; the server and other sessions are unaffected. */

const world = await createGrpcFixture();

const echo = handleUnary(Echo.unary, async (request) => request);

async function rawSession(t: TestContext, address: string): Promise<ClientHttp2Session> {
  const { ca, cert, key } = world.clientTls.current();
  const session = connect(`https://${address}`, { ca, cert, key, servername: SERVER_NAME });
  session.on('error', () => undefined);
  t.after(() => session.destroy());
  await waitForEvent(session, 'remoteSettings');
  return session;
}

function call(session: ClientHttp2Session, headers: OutgoingHttpHeaders = {}): ClientHttp2Stream {
  const stream = session.request({
    ':method': 'POST',
    ':path': Echo.unary.path,
    'content-type': 'application/grpc',
    te: 'trailers',
    ...headers,
  });
  stream.on('error', () => undefined);
  return stream;
}

/** Checks that the server still serves another peer. */
async function alive(t: TestContext, address: string): Promise<void> {
  const channel = await connectTo(t, world, { address });
  assert.equal((await channel.unary(Echo.unary, Buffer.from('alive'), 2_000)).toString(), 'alive');
}

test('A10: a flood of resets ends its session (rapid reset)', async (t) => {
  const { address, firstFault } = await startServer(t, { tls: world.serverTls, services: [echo] });
  const session = await rawSession(t, address);
  const usable = (): boolean => !session.destroyed && !session.closed;
  let resets = 0;
  const flood = (): void => {
    const calls: ClientHttp2Stream[] = [];
    while (usable() && calls.length < 50) calls.push(call(session));
    // A reset in the same tick would cancel the headers before they are sent.
    setTimeout(() => {
      for (const each of calls) each.close(constants.NGHTTP2_CANCEL);
      resets += calls.length;
      // Cap the count so that the flood does not overwhelm a slow test machine.
      if (usable() && resets < 20_000) flood();
    }, 2);
  };
  flood();
  // Do not wait for the client's 'close': Node's client may never notice the disconnect.
  assert.equal((await within(firstFault, 'the end of the session')).kind, 'session');
  await alive(t, address);
});

test('ordinary call cancellations do not end the session', async (t) => {
  const { address } = await startServer(t, { tls: world.serverTls, services: [echo] });
  const channel = await connectTo(t, world, { address });
  const calls = Array.from({ length: 150 }, () => channel.stream(Echo.stream));
  for (const each of calls) each.cancel('hung up');
  await within(Promise.all(calls.map((each) => each.closed)), 'the cancels');
  assert.equal((await channel.unary(Echo.unary, Buffer.from('alive'), 2_000)).toString(), 'alive');
});

for (const count of [40, 100]) {
  test(`${count} calls that time out and are repeated, round after round, do not end the session`, async (t) => {
    let onStarted = (): void => undefined;
    const stuck = handleUnary(Echo.unary, () => {
      onStarted();
      return new Promise<Buffer>(() => undefined);
    });
    const { address, faults } = await startServer(t, { tls: world.serverTls, services: [stuck] });
    const session = await rawSession(t, address);
    for (let cancelled = 0; cancelled < 900; cancelled += count) {
      const settled = Promise.withResolvers<void>();
      let waiting = count;
      const settle = (): void => ((waiting -= 1) === 0 ? settled.resolve() : undefined);
      onStarted = settle;
      const calls = Array.from({ length: count }, () => call(session).once('close', settle).end(Buffer.alloc(5)));
      await within(settled.promise, 'the start or refusal of the calls');
      assert.deepEqual([session.destroyed, faults], [false, []]);
      for (const each of calls) each.close(constants.NGHTTP2_CANCEL);
    }
  });
}

test('A9: a request with too many headers is rejected', async (t) => {
  const { address } = await startServer(t, { tls: world.serverTls, services: [echo] });
  const session = await rawSession(t, address);
  const many = Object.fromEntries(Array.from({ length: 100 }, (_, index) => [`x-${index}`, 'v']));
  const stream = call(session, many);
  await within(waitForEvent(stream, 'close'), 'the end of the stream');
  assert.notEqual(stream.rstCode, constants.NGHTTP2_NO_ERROR);
  await alive(t, address);
});

test('A8: a length prefix of 4 GiB is rejected before any data is buffered', async (t) => {
  const { address } = await startServer(t, { tls: world.serverTls, services: [echo] });
  const session = await rawSession(t, address);
  const stream = call(session);
  const headers = waitForEvent(stream, 'response');
  stream.write(Buffer.from([0, 0xff, 0xff, 0xff, 0xff]));
  assert.equal(String(Reflect.get(Object(await within(headers, 'the answer')), 'grpc-status')), '8');
  await alive(t, address);
});

test('a non-gRPC request gets a response and does not affect the server', async (t) => {
  const { address } = await startServer(t, { tls: world.serverTls, services: [echo] });
  const session = await rawSession(t, address);
  const stream = call(session, { ':method': 'GET', 'content-type': 'text/html' });
  stream.end();
  const answer = await within(waitForEvent(stream, 'response'), 'the answer');
  assert.equal(Reflect.get(Object(answer), ':status'), 415);
  await alive(t, address);
});
