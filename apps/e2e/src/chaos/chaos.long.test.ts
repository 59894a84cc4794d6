/** The short run of the chaos test. See "The chaos test" in docs/internals/guarantees.md. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { requirePackages } from '@xylem/testkit';
import { findObstacle, runProgram } from '../lifecycle-model/isolation.ts';

test('the cluster survives a restore and a rollback, and names lost machines', { skip: findObstacle() }, async (t) => {
  await requirePackages('etcd-server', 'etcd-client', 'haproxy', 'nftables', 'openssh-server');
  const args = ['--sticky', '--script', 'restore, roll back; vanish r3, vanish p2'];
  assert.match(await runProgram(`${import.meta.dirname}/main.ts`, t.signal, args), /^0 /);
});
