import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http2';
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
