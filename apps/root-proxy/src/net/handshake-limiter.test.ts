import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { test } from 'node:test';
import { HandshakeLimiter, classifyHandshake } from './handshake-limiter.ts';

test('a handshake is classified by the protocols that it offers', () => {
  for (const [offered, isForApp, expected] of [
    ['xylem-lane', true, 'lane'],
    ['h2', false, 'agent'],
    ['h2 xylem-user', false, 'user'],
    ['h2 xylem-tunnel', false, 'agent'],
    ['h2', true, 'http'],
    ['h2 http/1.1 xylem-user', false, 'http'],
    ['', false, 'http'],
    ['http/1.1', false, 'fallback'],
    ['http/1.1', true, 'http'],
  ])
    assert.equal(classifyHandshake(offered.split(' '), isForApp), expected, offered);
});

test('a client that has given up gets no handshake, and one that waits keeps its ClientHello', async (t) => {
  const server = createServer({ allowHalfOpen: true }).listen(0, '127.0.0.1');
  t.after(() => server.close());
  await once(server, 'listening');
  const [limiter, results] = [new HandshakeLimiter(3), []];
  for (const send of ['write', 'end', 'write']) {
    const client = connect(server.address().port, '127.0.0.1');
    client[send]('llo');
    const [socket] = await once(server, 'connection');
    await once(socket, 'readable');
    socket.unshift('he');
    results.push(`${await limiter.turn('agent', socket, '192.0.2.1:1')} ${socket.read()}`);
    for (const each of [client, socket]) each.destroy();
  }
  assert.deepEqual(results, ['go hello', 'gone null', 'go hello']);
});
