import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readPolicy } from '../index.ts';
import { listAccess } from './list-access.ts';

const period = { fromMs: 0, untilMs: 1 };

function countEntries(userCount: number, ruleCount: number): number {
  const rules = Array.from(
    { length: ruleCount },
    (_, index) => `  - { name: r${index}, allow: [group:staff], sites: [berlin], nodes: ['web:${index + 1}'] }\n`,
  );
  const { policy } = readPolicy(`rules:\n${rules.join('')}`);
  const user = { period, kind: 'local', groups: ['staff'], logins: [], needsMfaToLogIn: false };
  const users = Array.from({ length: userCount }, (_, index) => ({ ...user, name: `u${index}` }));
  const sites = [{ period, leaf: 'berlin', labels: undefined, nodes: [{ name: 'web' }], hasAllNodes: true }];
  let entries = 0;
  Array.from(listAccess({ period, policy, approved: [], users, sites }, {}, (added) => (entries += added)));
  return entries;
}

test('a further rule for the same group takes the same memory, however large the group is', () => {
  const [small, large] = [1, 300].map((users) => countEntries(users, 20) - countEntries(users, 10));
  assert.ok(small > 0);
  assert.equal(large, small);
});
