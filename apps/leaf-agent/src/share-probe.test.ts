import assert from 'node:assert/strict';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { test } from 'node:test';
import { withoutAddress } from '@xylem/testkit/skips';
import { isListening } from './share.ts';

const skip = await withoutAddress('::1');

test('a stall does not hide a server that listens only on ::1', { skip }, async (t) => {
  const server = createServer((socket) => socket.on('error', () => undefined));
  await once(server.listen(0, '::1'), 'listening');
  t.after(() => server.close());
  let attempts = 0;
  // The attempt at ::1 outlasts the probe's deadline, after 127.0.0.1 has refused.
  const stall = () => ++attempts === 2 && Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1_100);
  subscribe('net.client.socket', stall);
  t.after(() => unsubscribe('net.client.socket', stall));
  assert.equal(await isListening(server.address().port), true);
});
