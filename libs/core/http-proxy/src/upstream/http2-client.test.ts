import assert from 'node:assert/strict';
import { once } from 'node:events';
import { constants, createServer } from 'node:http2';
import { connect } from 'node:net';
import { Duplex } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { test } from 'node:test';
import { eventually } from '@xylem/testkit/eventually';
import { Http2UpstreamClient } from './http2-client.ts';

const BODY = Buffer.alloc(200_000);

/** Starts a server that sends BODY and then calls `finish`. Returns a function that requests it, and the connections. */
async function start(t, finish, maxUnreadBytes = Infinity) {
  const sockets = { client: [], server: [] };
  const server = createServer({ maxSessionMemory: 1_000 }).on('connection', (socket) => sockets.server.push(socket));
  server.on('stream', (stream) => {
    stream.on('error', () => undefined).respond();
    stream.write(BODY, () => finish(stream, sockets.server.at(-1)));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => {
    for (const socket of sockets.client) socket.destroy();
    server.close();
  });
  const dial = async () => {
    sockets.client.push(connect(server.address().port, '127.0.0.1'));
    return { stream: sockets.client.at(-1) };
  };
  const client = new Http2UpstreamClient(() => maxUnreadBytes);
  const request = { method: 'GET', target: '/', headers: [['Host', 'app']], signal: new AbortController().signal };
  return { send: (poolKey = 'alice') => client.send({ poolKey, dial }, request), sockets };
}

for (const [ending, saysGoaway, isWhole] of [
  ['after GOAWAY', true, true],
  ['without GOAWAY', false, true],
  ['early, after GOAWAY', true, false],
  ['early', false, false],
]) {
  test(`an unread response is ${isWhole ? 'whole' : 'cut off'} if the server closes ${ending}`, async (t) => {
    const { send, sockets } = await start(t, (stream, socket) => {
      const { session } = stream;
      if (saysGoaway) session.goaway();
      const close = () => setImmediate(() => socket.end());
      if (isWhole) stream.end().once('close', close);
      else close();
    });
    const { body } = await send();
    if (!sockets.client[0].closed) await once(sockets.client[0], 'close');
    const received = await buffer(body.chunks).then(
      ({ length }) => length,
      ({ failure }) => failure,
    );
    assert.equal(received, isWhole ? BODY.length : 'reset');
  });
}

for (const isWhole of [true, false]) {
  test(`whoever leaves the most unread loses the newest ${isWhole ? 'whole' : 'running'} response`, async (t) => {
    const streams = [];
    const finish = (stream) => streams.push(isWhole ? stream.end() : stream);
    const { send } = await start(t, finish, 3.5 * BODY.length);
    const destroyed = t.mock.method(Duplex.prototype, 'destroy');
    const responses = [];
    for (const user of ['alice', 'alice', 'alice', 'bob']) responses.push(await send(user));
    await eventually('a response is cut off', () => destroyed.mock.calls.some(({ arguments: [error] }) => error));
    for (const stream of streams) stream.end();
    const read = async ({ body }) => {
      let bytes = 0;
      try {
        for await (const chunk of body.chunks) bytes += chunk.length;
        return bytes;
      } catch {
        return `cut off at ${bytes}`;
      }
    };
    assert.deepEqual(await Promise.all(responses.map(read)), [BODY.length, BODY.length, 'cut off at 0', BODY.length]);
  });
}

test('a connection is reused until it has been idle for 30 s', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const { send, sockets } = await start(t, (stream) => stream.end());
  for (const [idleMs, connections] of [
    [0, 1],
    [29_999, 1],
    [30_000, 2],
  ]) {
    t.mock.timers.tick(idleMs);
    const { body, release } = await send();
    await buffer(body.chunks);
    await release();
    assert.equal(sockets.client.length, connections);
  }
});

/** Starts a server that answers with the number of the connection, unless `intercept` returns true for the stream. */
async function startNumbered(t, intercept, settings = {}) {
  const [sessions, transports] = [[], []];
  const server = createServer({ settings }).on('session', (session) => sessions.push(session));
  server.on('stream', (stream, headers) => {
    const number = sessions.indexOf(stream.session) + 1;
    stream.on('error', () => undefined);
    if (intercept(stream, number, headers[':path']) === true) return;
    stream.respond({ 'x-connection': number });
    if (headers[':path'] !== '/events') stream.end();
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => {
    for (const { stream } of transports) stream.destroy();
    server.close();
  });
  const dial = async () => {
    const transport = { stream: connect(server.address().port, '127.0.0.1'), isRetired: () => transport.hasMoved };
    transports.push(transport);
    return transport;
  };
  const client = new Http2UpstreamClient();
  const open = (target) =>
    client.send({ poolKey: 'a', dial }, { method: 'POST', target, headers: [['Host', 'app']], signal: t.signal });
  const send = (target = '/') =>
    open(target).then(
      async ({ headers, release }) => release().then(() => Number(new Map(headers).get('x-connection'))),
      ({ failure }) => failure,
    );
  return { open, send, sessions, transports };
}

const RESET = 'http2-reset';
for (const [name, code, isReset, expected] of [
  ['refuses every stream', 'REFUSED_STREAM', (number) => number === 1, [2, 2, 2]],
  ['refuses every other stream', 'REFUSED_STREAM', (_number, count) => count % 2 === 1, [1, 1, 1]],
  ['resets every stream', 'INTERNAL_ERROR', (number) => number === 1, [RESET, RESET, 2]],
  ['refuses every stream, like all others', 'REFUSED_STREAM', () => true, [RESET, RESET, RESET]],
])
  test(`requests on a connection that ${name as string} end as ${expected.join(', ')}`, async (t) => {
    let count = 0;
    const { send, sessions } = await startNumbered(t, (stream, number) => {
      if (!isReset(number, (count += 1))) return false;
      stream.close(constants[`NGHTTP2_${code as string}`]);
      return true;
    });
    assert.deepEqual([await send(), await send(), await send()], expected);
    await eventually('only the last connection is open', () => sessions.slice(0, -1).every((each) => each.destroyed));
  });

test('a retired connection gets no new request, and closes after its last response', async (t) => {
  const { open, send, sessions, transports } = await startNumbered(t, () => false);
  const events = await open('/events');
  transports[0].hasMoved = true;
  assert.deepEqual([await send(), sessions[0].destroyed], [2, false]);
  await events.release();
  await eventually('the connection closes', () => sessions[0].destroyed);
});

test('requests leave a connection whose stream limit falls to zero, unless they were sent', async (t) => {
  const held = Promise.withResolvers();
  const hold = (stream, _number, path) => path === '/held' && (held.resolve(stream) ?? true);
  const { send, sessions } = await startNumbered(t, hold, { maxConcurrentStreams: 1 });
  const [sent, queued] = [send('/held'), send()];
  const stream = await held.promise;
  sessions[0].settings({ maxConcurrentStreams: 0 });
  assert.deepEqual([await queued, await send()], [2, 2]);
  stream.respond({ 'x-connection': 1 }, { endStream: true });
  assert.equal(await sent, 1);
  sessions[1].settings({ maxConcurrentStreams: 0 });
  await eventually('both connections close', () => sessions.every((each) => each.destroyed));
  assert.equal(await send(), 3);
});

test('a new connection waits until the server allows a stream', async (t) => {
  const { send, sessions } = await startNumbered(t, () => false, { maxConcurrentStreams: 0 });
  const sent = send();
  await eventually('the limit is acknowledged', () => sessions[0]?.pendingSettingsAck === false);
  sessions[0].settings({ maxConcurrentStreams: 1 });
  assert.equal(await sent, 1);
});
