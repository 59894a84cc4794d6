import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ALICE_AT_WEB, buildPolicy } from '../testing/rules.ts';
import { evaluateGrant, findPrivilegeExpiry, listGrantRequests, listPrivileges, selectUserLogins } from './grant.ts';
import { KUBERNETES_NODE } from './kubernetes.ts';

const REQUEST = { ...ALICE_AT_WEB, aliases: [], isRecorded: false, isSealed: false };
const KNOWN = { userLogins: new Map([['alice', ['ops']]]) };
/** A leaf policy at the size limit omits the users' accounts. */
const OMITTED = {};

test('a connection must meet every restriction, but only a denial withdraws access', () => {
  for (const [effect, connection, expected] of [
    ['deny', { isSealed: true, isRecorded: true }, 'withdrawn'],
    ['seal', { isRecorded: true }, 'seal-required'],
    ['seal', { isSealed: true }, 'a b c'],
    ['record', {}, 'recording-required'],
    ['record', { isRecorded: true }, 'a b c'],
    ['record', { isRecordedByAgent: true }, 'a b c'],
  ]) {
    const policy = buildPolicy([{ name: 'b' }, { name: 'c' }, { name: 'a' }, { effect }]);
    const { isWithdrawn, reason, rules } = evaluateGrant(policy, { ...REQUEST, ...connection }, 0);
    assert.equal(isWithdrawn ? 'withdrawn' : (reason ?? rules.map(({ name }) => name).join(' ')), expected);
  }
});

test('a grant lists its privileges and approved requests by the rules that gave them', () => {
  for (const [rules, logins, target, expected] of [
    [[{}, { logins: ['ops', 'git'] }], KNOWN, {}, 'alice:r0 git:r1 ops:r0,r1'],
    [[{ mfaMs: 1 }], KNOWN, {}, 'alice:r0 ops:r0'],
    [[{ mfaMs: 1 }, {}, { mfaMs: 1, logins: ['git'] }], OMITTED, {}, 'alice:r1 git:r2 unknown:r0'],
    [[{}, { kubernetesGroups: ['view'] }], KNOWN, { node: KUBERNETES_NODE, port: 443 }, 'view:r1'],
    [[{ databaseRoles: ['read'] }, { databaseRoles: ['write'] }], KNOWN, { isDatabase: true }, 'read:r0 write:r1'],
  ] as const) {
    const policy = buildPolicy(rules, logins);
    const privileges = listPrivileges(policy, { ...REQUEST, ...target }, policy);
    assert.equal(privileges.map(({ name = 'unknown', rules: by }) => `${name}:${by.join()}`).join(' '), expected);
  }
  const rules = ['request-x.1', 'request-x.2', 'other'].map((name) => ({ name, untilMs: 1 }));
  assert.deepEqual(listGrantRequests({ rules }), ['x']);
});

test('a privilege lasts while a rule grants it, or while its own rule may still do so', () => {
  const role = { kind: 'database-role', name: 'read' };
  const readers = ['shop', 'hr'].map((name, index) => ({
    databaseRoles: ['read'],
    databases: [name],
    untilMs: 5 + index,
  }));
  for (const [rules, logins, privilege, expected] of [
    [[{ untilMs: 5 }, { untilMs: 7 }, { logins: ['git'] }], KNOWN, { name: 'ops' }, 7],
    [[{}], KNOWN, { name: 'root' }, 0],
    [[{}], KNOWN, { name: undefined }, Infinity],
    [[{}], OMITTED, { name: 'ops' }, Infinity],
    [[{ mfaMs: 1 }], OMITTED, { name: 'root' }, Infinity],
    [[{ name: 'other' }], OMITTED, { name: 'ops' }, 0],
    [[{ logins: ['git'] }], OMITTED, { name: 'ops' }, 0],
    [[{}], OMITTED, { kind: 'kubernetes-group', name: 'view' }, 0],
    [readers, KNOWN, { ...role, databases: ['shop', 'hr'] }, 5],
    [readers, KNOWN, role, 0],
  ] as const) {
    const policy = buildPolicy(rules, logins);
    const untilMs = findPrivilegeExpiry(policy, 'alice', policy, { kind: 'account', rules: ['r0'], ...privilege });
    assert.equal(untilMs, expected, JSON.stringify([rules, privilege]));
  }
});

test('a site learns the accounts only of users who may log in under their own names', () => {
  const all = new Map(['alice', 'bob'].map((user) => [user, [`${user}-admin`]]));
  for (const [rules, users] of [
    [[{}], ['alice']],
    [[{ logins: ['git'] }, { effect: 'deny' }, { databaseRoles: ['read'] }], []],
    [[{ subjects: [{ kind: 'group', group: 'ops' }] }], ['bob']],
    [
      [{}, { subjects: [{ kind: 'everyone' }] }],
      ['alice', 'bob'],
    ],
  ]) {
    const policy = buildPolicy(rules, { groups: new Map([['ops', ['bob', 'carol']]]) });
    assert.deepEqual(selectUserLogins(policy, all), new Map(users.map((user) => [user, all.get(user)])));
  }
});
