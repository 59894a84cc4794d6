import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { freeAddress } from '@xylem/testkit';
import { Uplink } from './uplink.ts';

async function listen(t, onConnection) {
  const server = createServer({ allowHalfOpen: true }, onConnection).listen(0, '127.0.0.1');
  t.after(() => server.close());
  await once(server, 'listening');
  return server.address().port;
}

/** Sends a word through a site proxy whose root is `findRoot(ownPort)`. Returns the reply, and the refusals. */
async function pass(t, findRoot) {
  const refusals = [];
  const port = await listen(t, (socket) => {
    socket.on('error', () => undefined);
    // A connection that comes back is left alone, so that a missing check fails the test instead of looping.
    if (socket.remotePort === client.localPort) void uplink.pass({ socket, source: '', leave: () => undefined });
    else socket.destroy();
  });
  const uplink = new Uplink(findRoot(port), { connectionRejected: (_source, _cause, detail) => refusals.push(detail) });
  const client = connect(port, '127.0.0.1').end('hello');
  return [await text(client).catch(() => ''), ...refusals].join();
}

test('a connection reaches the server unchanged, with its half-close', async (t) => {
  const server = await listen(t, (socket) => socket.pipe(socket));
  assert.equal(await pass(t, () => `127.0.0.1:${server}`), 'hello');
});

test('a server that is down is named', async (t) => {
  const root = await freeAddress();
  assert.match(await pass(t, () => root), /^,cannot pass a connection to 127\.0\.0\.1:\d+: .*ECONNREFUSED/);
});

test("a server's name that resolves to the site proxy is refused, with the remedy", async (t) => {
  assert.match(await pass(t, (own) => `127.0.0.1:${own}`), /resolves to this site proxy; in local DNS, point only/);
});
