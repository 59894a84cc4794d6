import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { freeAddress } from '@xylem/testkit';
import { withoutAddress } from '@xylem/testkit/skips';
import { Uplink } from './uplink.ts';

async function listen(t, onConnection, host = '127.0.0.1', port = 0) {
  const server = createServer({ allowHalfOpen: true }, onConnection).listen(port, host);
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

test('a connection goes where the locator finds the server', async (t) => {
  const server = await listen(t, (socket) => socket.pipe(socket));
  const locator = { wrap: () => async () => ['127.0.0.1'] };
  const uplink = new Uplink(`root.invalid:${server}`, { connectionRejected: () => undefined }, locator);
  const port = await listen(t, (socket) => void uplink.pass({ socket, source: '', leave: () => undefined }));
  assert.equal(await text(connect(port, '127.0.0.1').end('hello')), 'hello');
});

test('a server that is down is named', async (t) => {
  const root = await freeAddress();
  assert.match(await pass(t, () => root), /^,cannot pass a connection to 127\.0\.0\.1:\d+: .*ECONNREFUSED/);
});

test("a server's name that resolves to the site proxy is refused, with the remedy", async (t) => {
  assert.match(await pass(t, (own) => `127.0.0.1:${own}`), /resolves to this site proxy; set siteProxy\.root/);
});

const skip = await withoutAddress('127.0.0.3');
test('a server on the same machine and port, at another address, is reached', { skip }, async (t) => {
  const port = await listen(
    t,
    (socket) => socket.pipe(socket),
    '127.0.0.1',
    Number((await freeAddress()).split(':')[1]),
  );
  const uplink = new Uplink(`127.0.0.1:${port}`, { connectionRejected: () => undefined });
  await listen(t, (socket) => void uplink.pass({ socket, source: '', leave: () => undefined }), '127.0.0.3', port);
  assert.equal(await text(connect(port, '127.0.0.3').end('hello')), 'hello');
});
