import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import type { AddressInfo, Socket } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { resetOnExit, waitForSocketDelivery } from './reset-on-exit.ts';

/**
 * A size that fits in the sender's kernel buffer on loopback, but exceeds the receive window of a peer that does not
 * read.
 */
const TAIL_BYTES = 1_000_000;

/** Starts a process that connects `count` times and runs `script` on each `socket`. Resolves with the paused peers. */
async function startSender(t: TestContext, count: number, script: string) {
  const peers: Socket[] = [];
  const server = createServer({ allowHalfOpen: true, pauseOnConnect: true }, (peer) => peers.push(peer));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const source = `import { connect } from 'node:net';
    import { resetOnExit } from ${JSON.stringify(import.meta.resolve('./reset-on-exit.ts'))};
    for (let n = 0; n < ${count}; n += 1) {
      const socket = connect({ host: '127.0.0.1', port: ${(server.address() as AddressInfo).port}, allowHalfOpen: true });
      socket.once('connect', () => { resetOnExit(socket, socket); ${script} });
    }`;
  const child = spawn(process.execPath, ['--input-type=module', '-e', source], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  t.after(() => child.kill('SIGKILL'));
  while (peers.length < count) await once(server, 'connection');
  server.close();
  return { child, peers };
}

test('after SIGKILL every peer sees a reset', async (t) => {
  const { child, peers } = await startSender(t, 100, 'socket.pipe(socket);');
  for (const peer of peers) {
    peer.resume().write('ping');
    await once(peer, 'data');
  }
  const endings = peers.map((peer) => buffer(peer).then(String, (error: NodeJS.ErrnoException) => error.code));
  child.kill('SIGKILL');
  assert.deepEqual(new Set(await Promise.all(endings)), new Set(['ECONNRESET']));
});

test('no byte is sent while SIGKILL would still look like a clean end', async (t) => {
  // The sender freezes as soon as the kernel has the bytes.
  const script = `socket.write('half', () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0));`;
  const { child, peers } = await startSender(t, 1, script);
  await once(peers[0].resume(), 'data');
  const ending = assert.rejects(buffer(peers[0]), { code: 'ECONNRESET' });
  child.kill('SIGKILL');
  await ending;
});

test('an orderly close delivers everything to a slow reader, and the process waits for that', async (t) => {
  const script = `socket.resume().once('end', () => socket.end(Buffer.alloc(${TAIL_BYTES})));
    socket.once('close', () => console.log('closed'));`;
  const { child, peers } = await startSender(t, 1, script);
  const [peer = assert.fail()] = peers;
  const exited = once(child, 'exit');
  peer.end();
  await once(child.stdout, 'data');
  assert.equal((await buffer(peer)).length, TAIL_BYTES);
  assert.deepEqual(await exited, [0, null]);
});

test('completed connections release their descriptors', async () => {
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    resetOnExit(socket, socket);
    socket.pipe(socket);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const echo = async (): Promise<string> =>
    String(await buffer(connect((server.address() as AddressInfo).port, '127.0.0.1').end('hello')));
  await echo();
  await waitForSocketDelivery(10_000);
  const before = readdirSync('/proc/self/fd').length;
  assert.deepEqual(new Set(await Promise.all(Array.from({ length: 200 }, echo))), new Set(['hello']));
  await waitForSocketDelivery(10_000);
  const after = readdirSync('/proc/self/fd').length;
  server.close();
  assert.ok(after <= before + 2, `${before} descriptors before, ${after} after`);
});
