import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AdminService } from '@xylem/wire/admin';
import { openUserBench } from '../../testing/user-bench.ts';
import { embedded } from '../../testing/world.ts';

const policyOf = (length: number): string =>
  `rules:\n${Array.from({ length }, (_, n) => `- { name: r${n}, deny: [everyone], sites: ['*'], nodes: [n${n}] }\n`).join('')}`;

test('a policy that is over five rules shorter needs a confirmation', async (t) => {
  const bench = await openUserBench(t, await embedded(t));
  await bench.setPolicy(policyOf(12));
  const set = (rules: number, fields: object = {}) =>
    bench.call(AdminService.setPolicy, { yaml: policyOf(rules), expectedVersion: 1n, checkOnly: false, ...fields });
  await assert.rejects(set(6), { reason: 'shorter-policy', detail: /6 rules and apps fewer.*--yes.*allowShorter/ });
  assert.match((await set(6, { checkOnly: true })).warnings[0], /6 rules and apps fewer/);
  assert.equal((await set(7)).version, 2n);
  await assert.rejects(set(1), ({ reason }) => reason !== 'shorter-policy');
  assert.equal((await set(1, { expectedVersion: 2n, allowShorter: true })).version, 3n);
});
