import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { SocketParker, bindWithoutAccepting, collectParked } from './parked-sockets.ts';

/** Returns a listening socket from which nothing accepts. `collectParked` closes it. */
function createQueue(t: TestContext, backlog: number): { readonly fd: number; readonly path: string } {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-parked-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const path = join(directory, 'socket');
  const { fd } = bindWithoutAccepting(path);
  const listen = `require('node:net').createServer().listen({ fd: 3 }, ${backlog}, () => process.exit())`;
  assert.equal(spawnSync(process.execPath, ['-e', listen], { stdio: ['ignore', 'ignore', 'inherit', fd] }).status, 0);
  return { fd, path };
}

test('a socket that is parked in the middle of a write loses and repeats no byte', async (t) => {
  const { fd, path } = createQueue(t, 100);
  const server = createServer().listen(0, '127.0.0.1');
  t.after(() => server.close());
  await once(server, 'listening');
  const socket = connect((server.address() as AddressInfo).port, '127.0.0.1');
  const [[peer]] = await Promise.all([once(server, 'connection'), once(socket, 'connect')]);
  const data = randomBytes(16_000_000);
  socket.write(data.subarray(0, -1_000));
  socket.write(data.subarray(-1_000));
  const parker = await SocketParker.open(path, 1);
  const { key, unwrittenBytes } = parker.park(socket);
  assert.ok(unwrittenBytes > 1_000 && unwrittenBytes < data.length, `${unwrittenBytes} bytes are left`);
  await parker.finish([data.subarray(-unwrittenBytes)]);
  const { sockets, bytes } = await collectParked(fd, path);
  sockets.get(key).adopt().resume().end(bytes);
  assert.ok(Buffer.concat(await peer.toArray()).equals(data));
});

test('a full queue is reported, and the collector gets the bytes that fitted', async (t) => {
  const { fd, path } = createQueue(t, 3);
  const data = randomBytes(16_000_000);
  await assert.rejects((await SocketParker.open(path, 0)).finish([data]), /its queue is full/);
  const { bytes } = await collectParked(fd, path);
  assert.ok(bytes.length > 0 && bytes.equals(data.subarray(0, bytes.length)));
});
