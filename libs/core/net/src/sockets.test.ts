import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import type { ListenOptions, Socket } from 'node:net';
import { test } from 'node:test';
import { withoutAddress } from '@xylem/testkit/skips';
import { bindServer, formatLocalAddress, formatRemoteAddress } from './sockets.ts';

const skip = await withoutAddress('::1');

test('[::] accepts both families, and reports IPv4 clients by their IPv4 address', { skip }, async (t) => {
  const server = createServer();
  t.after(() => server.close());
  const port = await bindServer(server, '[::]:0', 'listen', (detail) => assert.fail(detail));
  for (const [host, shown] of Object.entries({ '127.0.0.1': '127.0.0.1', '::1': '[::1]' })) {
    const client = connect(port, host).on('error', () => undefined);
    const [[socket]] = (await Promise.all([once(server, 'connection'), once(client, 'connect')])) as [[Socket], []];
    assert.equal(formatRemoteAddress(socket), `${shown}:${client.localPort}`);
    assert.equal(formatLocalAddress(socket), `${shown}:${port}`);
    for (const end of [client, socket]) end.destroy();
  }
});

test('[::] falls back to IPv4 on a kernel without IPv6', async (t) => {
  const server = createServer();
  t.after(() => server.close());
  const refuse = (_: ListenOptions, onListening: () => void): void => {
    server.once('listening', onListening);
    process.nextTick(() => server.emit('error', Object.assign(new Error('no IPv6'), { code: 'EAFNOSUPPORT' })));
  };
  t.mock.method(server, 'listen', refuse, { times: 1 });
  const port = await bindServer(server, '[::]:0', 'listen', (detail) => assert.fail(detail));
  assert.deepEqual(server.address(), { address: '0.0.0.0', family: 'IPv4', port });
});
