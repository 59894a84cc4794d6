import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AgentLanePool } from './lane-pool.ts';

test('a user who waits for a lane does not queue behind all visitors', async () => {
  const pool = new AgentLanePool();
  const tunnel = { hello: { leaf: 'berlin', agent: 'a1' }, send() {} };
  pool.tunnelOpened(tunnel);
  const principals = ['visitors', 'visitors', 'visitors', 'alice'];
  const lanes = principals.map((principal) => pool.take(tunnel, 60_000, undefined, { principal }));
  for (const order of principals.keys()) pool.opened('berlin', 'a1', { order, isOpen: true }, false);
  assert.deepEqual(
    (await Promise.all(lanes)).map(({ order }) => order),
    [0, 2, 3, 1],
  );
});
