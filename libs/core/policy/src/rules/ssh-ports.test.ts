import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readPolicy } from '../file/read-policy.ts';
import { listPortBoundLogins } from './ssh-ports.ts';
import type { ReportedPorts } from './ssh-ports.ts';

function boundOn(port: number, reported: ReportedPorts | undefined, ...rules: readonly object[]): readonly string[] {
  const named = rules.map((rule, index) => ({ name: `r${index}`, allow: ['bob'], leaves: ['berlin'], ...rule }));
  const read = readPolicy(JSON.stringify({ rules: named }));
  assert.ok(read.ok, JSON.stringify(read));
  const query = { user: 'bob', groups: [], leaf: 'berlin', node: 'web', port, nowMs: 0 };
  return listPortBoundLogins(read.policy, query, reported);
}

const offering = (...ports: number[]): ReportedPorts => ({ ports, sshPorts: [] });
const root = (port: number) => ({ nodes: [`web:${port}`], logins: ['root'] });

test('an account is bound to its port if the user lacks it on another SSH server of the node', () => {
  const rules = [
    { nodes: ['web:22'], logins: ['deploy', 'both'] },
    { nodes: ['web:2222'], logins: ['root', 'both'] },
  ];
  for (const reported of [offering(22, 2222), undefined])
    assert.deepEqual([boundOn(22, reported, ...rules), boundOn(2222, reported, ...rules)], [['deploy'], ['root']]);
  assert.deepEqual(boundOn(22, offering(22, 2222), root(22), { nodes: ['web'], logins: ['deploy'] }), ['root']);
});

test('port 22 counts wherever the node has it, even if the user may not dial it', () => {
  assert.deepEqual(boundOn(2222, offering(22, 2222), root(2222)), ['root']);
  assert.deepEqual(boundOn(2222, offering(2222), root(2222), { nodes: ['web'] }), []);
  assert.deepEqual(boundOn(2222, undefined, root(2222)), []);
});

test('a port with an unusual number counts once an agent has found an SSH server there', () => {
  const rules = [root(22), { nodes: ['web:2200'], logins: ['deploy'] }];
  assert.deepEqual(boundOn(22, offering(22, 2200), ...rules), []);
  assert.deepEqual(boundOn(22, { ports: [22, 2200], sshPorts: [2200] }, ...rules), ['root']);
});

test('a database, a Git server with its own keys and another node leave port 22 as it is', () => {
  const reported = { ports: [22, 2222, 5432], sshPorts: [2222] };
  assert.deepEqual(boundOn(22, reported, root(22), { nodes: ['web:5432'], logins: ['postgres'] }), []);
  assert.deepEqual(boundOn(22, reported, root(22), { nodes: ['web:2222'] }), []);
  assert.deepEqual(boundOn(22, reported, root(22), { nodes: ['db:2222'], logins: ['deploy'] }), []);
});
