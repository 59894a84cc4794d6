import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { connect } from 'node:http2';
import { createInterface } from 'node:readline';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { fileURLToPath } from 'node:url';
import type { GrpcChannel } from './channel.ts';
import { handleStream } from './handlers.ts';
import type { MessageStream } from './message-stream.ts';
import type { GrpcServerOptions, StreamEnd } from './types.ts';
import { within } from './testing/deadline.ts';
import { Echo } from './testing/echo.ts';
import { connectTo, createGrpcFixture, SERVER_NAME, startServer } from './testing/pair.ts';

const world = await createGrpcFixture();
const KIB = 1024;
const MIB = 1024 * KIB;
const BLOCK = Buffer.alloc(32 * KIB);

type Bytes = MessageStream<Buffer, Buffer>;

/** Starts a client and a server that handles Echo.stream with `handler`. */
async function pair(
  t: TestContext,
  handler: (stream: Bytes) => Promise<void>,
  options: Partial<GrpcServerOptions> = {},
): Promise<GrpcChannel> {
  const { address } = await startServer(t, {
    tls: world.serverTls,
    services: [handleStream(Echo.stream, handler)],
    ...options,
  });
  return connectTo(t, world, { address });
}

const echo = async (stream: Bytes): Promise<void> => {
  for await (const message of stream) {
    stream.send(message);
    await stream.drained();
  }
};

/** Sends until backpressure has blocked the sender for a while. Returns the number of bytes accepted. */
async function fill(stream: Bytes): Promise<number> {
  let taken = 0;
  for (;;) {
    stream.send(BLOCK);
    taken += BLOCK.length;
    const full = Promise.withResolvers<'full'>();
    const timer = setTimeout(full.resolve, 100, 'full');
    const state = await Promise.race([stream.drained(), full.promise]);
    clearTimeout(timer);
    if (state === 'full') return taken;
  }
}

test('a stalled reader applies backpressure to the sender', async (t) => {
  const filled = Promise.withResolvers<number>();
  const channel = await pair(t, async (stream) => {
    filled.resolve(await fill(stream));
    await stream.closed;
  });
  const stream = channel.stream(Echo.stream);
  // Allow for one stream's window, the queue's soft limit and the buffers of grpc-js.
  const bound = 5 * MIB;
  const up = await within(fill(stream), 'the stop upwards', 10_000);
  const down = await within(filled.promise, 'the stop downwards', 10_000);
  assert.ok(up < bound && down < bound, `${up} bytes taken upwards, ${down} downwards`);
});

test('fifty stalled readers do not block another stream on the same connection', async (t) => {
  let streams = 0;
  const channel = await pair(t, async (stream) => {
    streams += 1;
    if (streams <= 50) await stream.closed;
    else await echo(stream);
  });
  const stopped = Array.from({ length: 50 }, () => channel.stream(Echo.stream));
  await Promise.all(stopped.map(fill));
  const stream = channel.stream(Echo.stream);
  const total = 16 * MIB;
  const sending = (async (): Promise<void> => {
    for (let sent = 0; sent < total; sent += BLOCK.length) {
      stream.send(BLOCK);
      await stream.drained();
    }
    stream.end();
  })();
  let received = 0;
  for await (const message of stream) received += message.length;
  await sending;
  assert.equal(received, total);
  assert.deepEqual(await stream.closed, { kind: 'ended' });
});

test('cancelling a stream resolves all pending drained() calls', async (t) => {
  const ends: StreamEnd[] = [];
  const cancelledByServer = Promise.withResolvers<void>();
  const channel = await pair(t, async (stream) => {
    await fill(stream);
    const waiting = stream.drained();
    if (ends.length === 0) stream.cancel('enough', 8);
    await within(waiting, 'the end of the wait at the server');
    ends.push(await within(stream.closed, 'the end at the server'));
    cancelledByServer.resolve();
  });
  const byServer = channel.stream(Echo.stream);
  const end = await within(byServer.closed, 'the end at the client', 10_000);
  assert.equal(end.kind, 'failed');
  await within(cancelledByServer.promise, 'the end of the handler');
  const byClient = channel.stream(Echo.stream);
  await fill(byClient);
  const waiting = byClient.drained();
  byClient.cancel('enough');
  byClient.cancel('again');
  await within(waiting, 'the end of the wait at the client');
  assert.deepEqual(await within(byClient.closed, 'the end'), { kind: 'cancelled', detail: 'enough' });
  assert.deepEqual(ends[0], { kind: 'cancelled', detail: 'enough' });
  assert.equal(byClient.send(BLOCK), false);
});

test('a stream whose peer never reads is cancelled at the queue limit', async (t) => {
  const seen = Promise.withResolvers<StreamEnd>();
  const channel = await pair(t, async (stream) => seen.resolve(await stream.closed));
  const stream = channel.stream(Echo.stream);
  let sent = 0;
  for (let alive = true; alive && sent < 64 * MIB; sent += BLOCK.length) {
    alive = stream.send(BLOCK) || sent < 2 * MIB;
  }
  const end = await within(stream.closed, 'the end');
  assert.equal(end.kind, 'cancelled');
  assert.match(end.kind === 'cancelled' ? end.detail : '', /the peer is not reading: \d+ bytes are queued/);
  assert.equal((await within(seen.promise, 'the end at the server')).kind, 'failed');
});

test('a stream cancelled in the tick that opened it also ends at the server', async (t) => {
  const seen = Promise.withResolvers<StreamEnd>();
  const channel = await pair(t, async (stream) => seen.resolve(await stream.closed));
  const stream = channel.stream(Echo.stream);
  stream.cancel('never mind');
  assert.equal((await within(stream.closed, 'the end')).kind, 'cancelled');
  // The server must either never see the stream or see it end.
  const marker = channel.stream(Echo.stream);
  marker.send(BLOCK);
  const first = await within(Promise.race([seen.promise, marker.closed]), 'the end at the server');
  assert.equal(first.kind, 'failed');
});

test('a cancel at the server gives the client its code and detail', async (t) => {
  const channel = await pair(t, async (stream) => stream.cancel('policy forbids it', 7));
  const end = await within(channel.stream(Echo.stream).closed, 'the end');
  assert.deepEqual(end, { kind: 'failed', code: 7, detail: 'policy forbids it' });
});

test('the other direction stays open after one has ended', async (t) => {
  const channel = await pair(t, async (stream) => {
    let bytes = 0;
    for await (const message of stream) bytes += message.length;
    for (let part = 0; part < 3; part += 1) stream.send(Buffer.from(`${bytes}/${part}`));
  });
  const stream = channel.stream(Echo.stream);
  stream.send(Buffer.from('abc'));
  stream.end();
  stream.end();
  const answers: string[] = [];
  for await (const message of stream) answers.push(message.toString());
  assert.deepEqual(answers, ['3/0', '3/1', '3/2']);
  assert.deepEqual(await stream.closed, { kind: 'ended' });
});

test('everything sent before a clean end arrives, however late it is read', async (t) => {
  const ended = Promise.withResolvers<StreamEnd>();
  const channel = await pair(t, async (stream) => {
    for (let part = 0; part < 200; part += 1) stream.send(Buffer.from(String(part)));
    void stream.closed.then(ended.resolve);
  });
  const stream = channel.stream(Echo.stream);
  stream.end();
  await within(ended.promise, 'the end at the server');
  const parts: string[] = [];
  for await (const message of stream) parts.push(message.toString());
  assert.equal(parts.length, 200);
  assert.deepEqual(await stream.closed, { kind: 'ended' });
});

test('a handler that returns ends the stream though the client has not ended', async (t) => {
  const ended = Promise.withResolvers<StreamEnd>();
  const channel = await pair(t, async (stream) => void stream.closed.then(ended.resolve));
  const stream = channel.stream(Echo.stream);
  assert.deepEqual(await within(stream.closed, 'the end'), { kind: 'ended' });
  assert.deepEqual(await within(ended.promise, 'the end at the server'), { kind: 'ended' });
});

test('a message that cannot be decoded fails the stream as INVALID_ARGUMENT', async (t) => {
  const ended = Promise.withResolvers<StreamEnd>();
  const strict = {
    ...Echo.stream,
    requestDeserialize: (): Buffer => {
      throw new Error('no such field');
    },
  };
  const handler = handleStream(strict, async (stream) => {
    for await (const _ of stream) assert.fail('a malformed message was delivered');
    ended.resolve(await stream.closed);
  });
  const channel = await pair(t, echo, { services: [handler] });
  const stream = channel.stream(Echo.stream);
  stream.send(BLOCK);
  const end = await within(stream.closed, 'the end');
  assert.deepEqual(end, { kind: 'failed', code: 3, detail: 'malformed message: no such field' });
  assert.deepEqual(await ended.promise, { kind: 'cancelled', detail: 'malformed message: no such field' });
});

test('a message over the limit fails its stream on either side, and no other', async (t) => {
  const channel = await pair(t, echo, { maxMessageBytes: 1_000 });
  const good = channel.stream(Echo.stream);
  const bad = channel.stream(Echo.stream);
  bad.send(BLOCK);
  const end = await within(bad.closed, 'the end');
  assert.equal(end.kind === 'failed' ? end.code : end.kind, 8);
  const own = channel.stream(Echo.stream);
  own.send(Buffer.alloc(200 * KIB));
  assert.equal((await within(own.closed, 'the end')).kind, 'cancelled');
  good.send(Buffer.from('x'));
  for await (const message of good) {
    assert.equal(message.toString(), 'x');
    good.end();
  }
});

/** Starts a child process that is killed when the test ends. */
function child(t: TestContext, ...args: readonly string[]): { process: ChildProcess; firstLine: Promise<string> } {
  const path = fileURLToPath(new URL('./testing/child.ts', import.meta.url));
  const started = spawn(process.execPath, [path, ...args], { stdio: ['pipe', 'pipe', 'inherit'] });
  started.stdin.end(JSON.stringify((args[0] === 'serve' ? world.serverTls : world.clientTls).current()));
  t.after(() => started.kill('SIGKILL'));
  const lines = createInterface({ input: started.stdout });
  return { process: started, firstLine: once(lines, 'line').then(([line]) => String(line)) };
}

test('killing the server fails the stream instead of ending it cleanly', async (t) => {
  const { process: server, firstLine } = child(t, 'serve');
  const channel = await connectTo(t, world, { address: `127.0.0.1:${await firstLine}` });
  const stream = channel.stream(Echo.stream);
  stream.send(Buffer.from('x'));
  await stream[Symbol.asyncIterator]().next();
  server.kill('SIGKILL');
  assert.equal((await within(stream.closed, 'the end')).kind, 'failed');
  assert.equal((await within(channel.lost, 'the loss')).kind, 'broken');
});

test('killing the client fails the stream at the server instead of ending it cleanly', async (t) => {
  const seen = Promise.withResolvers<StreamEnd>();
  const handler = handleStream(Echo.stream, async (stream) => {
    void stream.closed.then(seen.resolve);
    for await (const message of stream) stream.send(message);
    // Returning ends the stream with OK, like a handler that mistakes the end of its input for a clean close.
  });
  const { port } = await startServer(t, { tls: world.serverTls, services: [handler] });
  const { process: client, firstLine } = child(t, 'dial', String(port));
  assert.equal(await firstLine, 'alive');
  client.kill('SIGKILL');
  const end = await within(seen.promise, 'the end');
  assert.equal(end.kind, 'failed', JSON.stringify(end));
});

test('messages that a server sends in one tick are written together', async (t) => {
  const handler = async (stream: Bytes): Promise<void> => {
    for (const text of ['a', 'b', 'c']) stream.send(Buffer.from(text));
    await stream.closed;
  };
  const { address } = await startServer(t, { tls: world.serverTls, services: [handleStream(Echo.stream, handler)] });
  const session = connect(`https://${address}`, { ...world.clientTls.current(), servername: SERVER_NAME });
  t.after(() => session.destroy());
  const call = session.request({ ':method': 'POST', ':path': Echo.stream.path, 'content-type': 'application/grpc' });
  const [first] = await within(once(call, 'data'), 'the first frame');
  assert.equal(String(first), '\0\0\0\0\x01a\0\0\0\0\x01b\0\0\0\0\x01c');
});
