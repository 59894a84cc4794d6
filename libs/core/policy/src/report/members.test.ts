import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readPolicy } from '../index.ts';
import { listUserAccounts } from './members.ts';

test('a user has only the SSH accounts that a rule grants now', () => {
  const read = readPolicy(`rules:
  - { name: shell, allow: [group:dev], labels: { env: prod }, logins: [deploy] }
  - { name: web, allow: [everyone], sites: [berlin], nodes: ['web:80'] }
  - { name: sql, allow: [everyone], sites: [berlin], nodes: [db], databaseRoles: [reader] }
  - { name: root, allow: [everyone], sites: [berlin], nodes: [web], logins: [root], requestable: { approvers: [bob], maxDuration: 1h } }
  - { name: own, allow: [group:ops], sites: [berlin], nodes: ['web:2222'] }`);
  assert.ok(read.ok);
  const list = (...groups: string[]) => listUserAccounts(read.policy, { user: 'ann', groups, nowMs: 0 }, ['app']);
  assert.deepEqual([list(), list('dev'), list('ops')], [[], ['deploy'], ['app', 'ann']]);
});
