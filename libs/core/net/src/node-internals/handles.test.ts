import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import type { AddressInfo, Socket } from 'node:net';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { findOnreadFields, getDescriptor, getStreamHandle, getTcpHandle, loadIpcBindings } from './handles.ts';
import { readIntoSharedBuffer } from './shared-reader.ts';

async function connectToGreeter(t: TestContext): Promise<Socket> {
  const server = createServer((socket) => socket.on('error', () => undefined).end('hello')).listen(0, '127.0.0.1');
  t.after(() => server.close());
  await once(server, 'listening');
  const socket = connect((server.address() as AddressInfo).port, '127.0.0.1');
  t.after(() => socket.destroy());
  await once(socket, 'connect');
  return socket;
}

test('this version of Node has the private interfaces of an open socket', async (t) => {
  const socket = await connectToGreeter(t);
  assert.ok(getTcpHandle(socket) && getStreamHandle(socket) && findOnreadFields(socket) && loadIpcBindings());
  socket.destroy();
  assert.deepEqual([getTcpHandle(socket), getStreamHandle(socket), getDescriptor(socket)], [undefined, undefined, -1]);
});

test('a socket whose handle lacks a method is left to ordinary reads', async (t) => {
  const socket = await connectToGreeter(t);
  Object.assign(getStreamHandle(socket) ?? {}, { useUserBuffer: undefined });
  assert.equal(
    readIntoSharedBuffer(socket, () => undefined, 1_024),
    undefined,
  );
  assert.equal(String(await once(socket, 'data')), 'hello');
});
