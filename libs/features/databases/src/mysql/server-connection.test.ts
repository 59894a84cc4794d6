import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import type { AddressInfo } from 'node:net';
import { test } from 'node:test';
import type { DatabaseServer } from '../types.ts';
import { encodeMysqlError } from './error-packet.ts';
import { ServerConnection } from './server-connection.ts';

for (const [name, answer, message] of [
  ['suggests checking the address of a server that sends no greeting', '', /check that a MySQL or MariaDB server/],
  ['suggests checking the address of another kind of server', 'SSH-2.0-x\r\n', /check that a MySQL or MariaDB server/],
  ["keeps a server's own refusal", encodeMysqlError('unavailable', 'Too many connections'), /Too many connections$/],
] as const)
  test(name, async () => {
    await using listener = createServer((socket) => socket.on('error', () => undefined).end(answer));
    await once(listener.listen(0, '127.0.0.1'), 'listening');
    const { port } = listener.address() as AddressInfo;
    const server = { connect: () => Promise.resolve(connect(port, '127.0.0.1')) } as DatabaseServer;
    await assert.rejects(ServerConnection.open(server), { message });
  });
