import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readPolicy } from '../policy-file/read-policy.ts';
import { listPortBoundLogins } from './ssh-ports.ts';

function boundOn(port: number, ...rules: readonly object[]): readonly string[] {
  const named = rules.map((rule, index) => ({ name: `r${index}`, allow: ['bob'], leaves: ['berlin'], ...rule }));
  const read = readPolicy(JSON.stringify({ rules: named }));
  assert.ok(read.ok, JSON.stringify(read));
  return listPortBoundLogins(read.policy, { user: 'bob', groups: [], leaf: 'berlin', node: 'web', port, nowMs: 0 });
}

test('an account is bound to its port if the user lacks it on another SSH server of the node', () => {
  const rules = [
    { nodes: ['web:22'], logins: ['deploy', 'both'] },
    { nodes: ['web:2222'], logins: ['root', 'both'] },
  ];
  assert.deepEqual([boundOn(22, ...rules), boundOn(2222, ...rules)], [['deploy'], ['root']]);
});

test('ports that are not known to be SSH servers, other nodes and unreachable ports bind nothing', () => {
  const root = { nodes: ['web:22'], logins: ['root'] };
  assert.deepEqual(boundOn(22, root, { nodes: ['web:80'] }), []);
  assert.deepEqual(boundOn(22, root, { nodes: ['web:22,80'], logins: ['deploy'] }), []);
  assert.deepEqual(boundOn(22, root, { nodes: ['db:2222'], logins: ['deploy'] }), []);
  assert.deepEqual(boundOn(2222, { nodes: ['web:2222'], logins: ['root'] }), []);
});
