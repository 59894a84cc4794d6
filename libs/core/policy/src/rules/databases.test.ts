import assert from 'node:assert/strict';
import { test } from 'node:test';
import { diffPolicyAccess } from '../diff/diff-access.ts';
import { decodeDistributedPolicy, encodeDistributedPolicy } from '../file/distribution.ts';
import { readPolicy } from '../file/read-policy.ts';
import { distribute, buildPolicy, onTarget } from '../testing/rules.ts';
import { resolveRequest } from './approvals.ts';
import { CAPABILITIES } from './capabilities.ts';
import {
  chooseSessionRole,
  describeDatabaseRoles,
  findDatabaseAccess,
  listGrantedRoles,
  listNodeRoles,
} from './databases.ts';
import { allowedPublishLocations, allowedSshLogins, evaluatePolicy, findSealRule } from './decide.ts';
import { evaluateGrant, findPrivilegeExpiry, listPrivileges } from './grant.ts';
import type { Grant, GrantRequest } from './grant.ts';
import { recordsParameters } from './recording.ts';
import { slicePolicyForLeaf } from './rule-index.ts';
import type { Policy } from './types.ts';

const QUERY = { user: 'alice', groups: [], leaf: 'berlin', node: 'orders', port: 5_432, nowMs: 0, isDatabase: true };
const REQUEST = { ...QUERY, aliases: [], isRecorded: false, isRecordedByAgent: true, isSealed: true };
const UNTIL = '2100-01-01T00:00:00Z';
const WILDCARD = { allow: ['alice'], nodes: ['*'] };
const READER = { ...WILDCARD, databaseRoles: ['reader'] };
const WRITER = { allow: ['alice'], nodes: ['orders'], databaseRoles: ['writer'], databases: ['shop', 'test_*'] };
const RECORD = { record: ['alice'], nodes: ['orders'] };

function read(...rules: readonly object[]): ReturnType<typeof readPolicy> {
  const named = rules.map((rule, index) => ({ name: `r${index}`, leaves: ['berlin'], ...rule }));
  return readPolicy(JSON.stringify({ admins: ['alice'], rules: named }));
}

function parse(...rules: readonly object[]): Policy {
  const result = read(...rules);
  assert.ok(result.ok, JSON.stringify(result));
  return result.policy;
}

function grantOf(policy: Policy): Grant {
  const grant = evaluateGrant(policy, REQUEST, 0);
  assert.ok(grant.kind === 'grant', JSON.stringify(grant));
  return grant;
}

function denialOf(policy: Policy, change: Partial<GrantRequest> = {}): string | undefined {
  const grant = evaluateGrant(policy, { ...REQUEST, ...change }, 0);
  return grant.kind === 'denied' ? grant.reason : undefined;
}

test('A218: only databaseRoles grant a database, and only on a sealed lane', () => {
  const ordinary = { allow: ['alice'], nodes: ['*', 'orders:5432'], publish: ['8443'] };
  assert.equal(denialOf(parse(ordinary)), 'policy');
  assert.match(
    evaluatePolicy(parse(ordinary), QUERY).reason,
    /access requires a rule with databaseRoles, and rule r0 has none/,
  );
  const policy = parse(ordinary, READER);
  assert.equal(denialOf(policy), undefined);
  assert.equal(denialOf(policy, { isSealed: false, isRecorded: true }), 'seal-required');
  assert.deepEqual([allowedPublishLocations(policy, QUERY), allowedSshLogins(policy, QUERY)], [[], []]);
  assert.equal(denialOf(parse(READER, { deny: ['alice'], nodes: ['*'] })), 'policy');
});

test('A219: a rule with databaseRoles grants nothing else, and older components do not see it', () => {
  const nodes = ['orders', 'xylem-kubernetes', '10-0-0-1'];
  for (const node of nodes)
    for (const isDatabase of [false, undefined])
      assert.equal(denialOf(parse({ ...READER, nodes }), { node, port: 443, isDatabase }), 'policy');
  const after = parse(WILDCARD, { ...RECORD, parameters: true }, { ...READER, mfa: '5m' }, { ...WRITER, until: UNTIL });
  const older = CAPABILITIES.filter((name) => name !== 'database-roles');
  assert.deepEqual(decodeDistributedPolicy(encodeDistributedPolicy(after), older)?.rules, after.rules.slice(0, 2));
});

test('an agent gets the database rules in its leaf policy', () => {
  const odd = { ...WRITER, databaseRoles: [`o'"; Ünï`], until: UNTIL, mfa: '5m' };
  const source = parse({ ...RECORD, parameters: true }, READER, odd);
  assert.deepEqual(distribute(slicePolicyForLeaf(source, 'berlin')).rules, source.rules);
});

test('each database gets the roles of the rules that cover it, until the first role ends', () => {
  const policy = parse(READER, { ...WRITER, until: UNTIL }, { ...READER, until: UNTIL });
  const grant = grantOf(policy);
  for (const name of ['shop', 'test_1'])
    assert.deepEqual(findDatabaseAccess(grant, name), { roles: ['reader', 'writer'], untilMs: Date.parse(UNTIL) });
  for (const name of ['Shop', '*', '', undefined]) {
    assert.deepEqual(findDatabaseAccess(grant, name), { roles: ['reader'], untilMs: Infinity });
    assert.equal(findDatabaseAccess(grantOf(parse(WRITER)), name), undefined);
  }
  assert.match(
    evaluatePolicy(policy, QUERY).reason,
    /; database roles: reader, writer in shop \(until 2100.*, writer in test_/,
  );
});

test('a role ends when it expires, is removed or loses a database', () => {
  const policy = parse(READER, WRITER);
  const privileges = listPrivileges(policy, REQUEST, grantOf(policy));
  const ends = (later: Policy): readonly number[] =>
    privileges.map((each) => findPrivilegeExpiry(later, 'alice', grantOf(later), each));
  assert.deepEqual(ends(parse(READER)), [Infinity, 0]);
  assert.deepEqual(ends(parse(READER, { ...WRITER, databases: ['shop'] })), [Infinity, 0]);
  assert.deepEqual(ends(parse({ ...WRITER, databases: ['*'], until: UNTIL })), [0, Date.parse(UNTIL)]);
});

test('record and seal rules apply to a database', () => {
  const recordedBy = (node: string): string | undefined =>
    grantOf(parse(READER, { ...RECORD, nodes: [node] })).recordedBy;
  assert.deepEqual(['*', 'orders', 'orders:5432', 'orders:80', 'web'].map(recordedBy), [
    'r1',
    'r1',
    'r1',
    undefined,
    undefined,
  ]);
  assert.equal(denialOf(parse(READER, RECORD), { isRecordedByAgent: false }), 'policy');
  assert.equal(recordsParameters(parse(READER, RECORD), REQUEST), false);
  assert.equal(recordsParameters(parse(READER, RECORD, { ...RECORD, parameters: true }), REQUEST), true);
  const sealed = parse(READER, RECORD, { seal: ['alice'], nodes: ['*'] });
  assert.equal(denialOf(sealed), 'policy');
  assert.equal(denialOf({ ...sealed, recordingRecipients: ['age1'] }), undefined);
});

test('a client must not fall back to an unsealed connection to a database', () => {
  const unreported = { ...QUERY, isDatabase: false };
  assert.equal(findSealRule(parse(WILDCARD, READER), QUERY)?.name, 'r1');
  assert.equal(findSealRule(parse(READER), unreported)?.name, 'r0');
  assert.equal(findSealRule(parse(WILDCARD, READER), unreported), undefined);
});

test('labels and mfa in a rule for databases leave other nodes alone', () => {
  const policy = parse(WILDCARD, READER, { ...WRITER, labels: { env: 'prod' }, mfa: '5m' });
  const withLabel = (env: string): Policy => ({
    ...policy,
    siteLabels: new Map([['berlin', { leaf: 'berlin', labels: { env }, nodes: new Map() }]]),
  });
  assert.deepEqual(grantOf(withLabel('prod')).mfa, { rule: 'r2', maxAgeMs: 300_000 });
  assert.deepEqual(findDatabaseAccess(grantOf(withLabel('test')), 'shop')?.roles, ['reader']);
  assert.equal(denialOf(policy), 'policy');
  for (const each of [policy, withLabel('prod')]) {
    const { allowed, mfa } = evaluatePolicy(each, { ...QUERY, isDatabase: false });
    assert.deepEqual([allowed, mfa], [true, undefined]);
  }
});

test('a rule for databases gets a warning if an ordinary rule for its nodes has a stricter mfa', () => {
  const production = { allow: ['alice'], labels: { env: 'prod' }, mfa: '1h' };
  const warning =
    'rule r1: the mfa of rule r0 does not apply to databases; to require a second factor for databases, set "mfa: 1h" in this rule';
  for (const [ordinary, database, isWarned] of [
    [{}, {}, true],
    [{}, { labels: { env: 'prod' }, mfa: '2h' }, true],
    [{ requestable: { approvers: ['bob'], maxDuration: '4h' } }, {}, true],
    [{ nodes: ['ord*:5432'] }, {}, true],
    [{}, { mfa: '1h' }, false],
    [{}, { labels: { env: 'staging' } }, false],
    [{ leaves: ['paris'] }, {}, false],
    [{ nodes: ['web', '*:22'] }, {}, false],
  ] as const) {
    const result = read({ ...production, ...ordinary }, { ...WRITER, ...database });
    assert.ok(result.ok);
    assert.equal(result.warnings.join().includes(warning), isWarned, JSON.stringify([ordinary, database]));
  }
});

test('an approved request grants the roles and databases of its rule', () => {
  const policy = parse({ ...WRITER, requestable: { approvers: ['bob'], maxDuration: '1h' } });
  assert.equal(denialOf(policy), 'approval-required');
  for (const targets of [undefined, [{ leaf: 'berlin', node: 'orders', port: 0 }]]) {
    const request = { id: 'a', parts: [{ rule: 'r0', targets }], durationMs: 9, untilMs: 9 };
    const approvals = resolveRequest(policy, request, { user: 'alice', groups: [], nowMs: 0 });
    const approved = { ...policy, rules: approvals.flatMap(({ rules }) => rules) };
    assert.deepEqual(findDatabaseAccess(grantOf(approved), 'shop'), { roles: ['writer'], untilMs: 9 });
    assert.equal(findDatabaseAccess(grantOf(approved), 'payroll'), undefined);
    assert.equal(denialOf(approved, { isDatabase: false }), 'policy');
  }
});

test('a diff lists roles apart from other access', () => {
  const diff = (before: readonly object[], after: readonly object[]): readonly string[] =>
    diffPolicyAccess([parse(...before), parse(...after)], new Map(), 0).changes.map(
      ({ kind, access, conditions }) => `${kind} ${access}: ${conditions}`,
    );
  const reader = 'database role "reader" in all databases on';
  assert.deepEqual(diff([WILDCARD], [WILDCARD, { ...READER, mfa: '5m' }]), [
    `gains ${reader} *.berlin: requires a second factor within the last 5m`,
  ]);
  assert.deepEqual(diff([WRITER], [{ ...WRITER, databases: ['shop'] }]), [
    'loses database role "writer" in test_* on orders.berlin: ',
  ]);
  assert.deepEqual(diff([READER, RECORD], [READER, { ...RECORD, parameters: true }]), [
    `changes ${reader} orders.berlin: now: statements recorded with parameters; before: statements recorded`,
  ]);
  assert.deepEqual(diff([READER], [READER, { deny: ['alice'], nodes: ['orders:5432'] }]), [
    `loses ${reader} orders.berlin port 5432: `,
  ]);
  assert.deepEqual(diff([READER], [WILDCARD]), ['gains *.berlin all ports as {user}: ', `loses ${reader} *.berlin: `]);
});

test('mistakes in the keys for databases are errors or warnings', () => {
  for (const [rule, isValid, expected] of [
    [{ ...READER, databaseRoles: [] }, false, /is empty/],
    [{ ...READER, databaseRoles: ['*'] }, false, /no wildcards/],
    [{ ...READER, databaseRoles: ['a\0b'] }, false, /invalid database role/],
    [{ ...READER, databases: ['a'.repeat(129)] }, false, /invalid database name/],
    [{ ...READER, logins: ['root'] }, false, /both databaseRoles and logins/],
    [{ ...READER, networks: ['10.0.0.0/8'] }, false, /both databaseRoles and networks/],
    [{ ...READER, nodes: undefined }, false, /"nodes" is missing/],
    [{ ...READER, parameters: true }, false, /only in a record rule/],
    [{ ...WILDCARD, databases: ['shop'] }, false, /no databaseRoles/],
    [{ deny: ['alice'], nodes: ['*'], databases: ['shop'] }, false, /only in an allow rule/],
    [{ ...READER, databaseRoles: ['postgres'] }, true, /narrower role/],
    [{ ...READER, databaseRoles: ['ü'.repeat(32)] }, true, /more than 63 bytes/],
    [{ ...READER, nodes: ['orders:22,5432'] }, true, /neither SSH nor UDP/],
    [{ ...RECORD, parameters: true }, true, /no rule has databaseRoles/],
  ] as const) {
    const result = read(rule);
    assert.equal(result.ok, isValid, String(expected));
    assert.match((result.ok ? result.warnings : result.problems.map(({ message }) => message)).join('\n'), expected);
  }
});

test("a session role is one of its rule's roles, reaches agents and shows in a diff", () => {
  const acting = { ...WRITER, databaseSessionRole: 'writer' };
  for (const rule of [READER, WILDCARD, RECORD])
    assert.match(JSON.stringify(read({ ...rule, databaseSessionRole: 'writer' })), /not among its databaseRoles/);
  const received = decodeDistributedPolicy(encodeDistributedPolicy(parse(READER, acting)));
  assert.deepEqual(
    ['shop', 'hr'].map((name) => findDatabaseAccess(grantOf(received), name).sessionRole),
    ['writer', undefined],
  );
  assert.match(JSON.stringify(diffPolicyAccess([parse(WRITER), parse(acting)], new Map(), 0)), /sessions act as/);
});

test('the session role of a temporary rule takes precedence, and then the first by name', () => {
  const role = (databaseSessionRole: string, untilMs?: number) => ({ databaseSessionRole, untilMs });
  assert.equal(chooseSessionRole([role('b'), role('a')]), 'a');
  assert.equal(chooseSessionRole([role('a'), role('c', 1), role('b', 1)]), 'b');
});

test('roles are listed by node and by database, without those that a wider grant outlasts', () => {
  const policy = buildPolicy([
    { databaseRoles: ['writer', 'reader'], databases: ['shop', 'crm'], databaseSessionRole: 'writer', untilMs: 5 },
    { databaseRoles: ['reader'], untilMs: 5, targets: [{ node: 'db' }, { node: 'w*' }] },
    { databaseRoles: ['denied'], effect: 'deny' },
    { databaseRoles: ['elsewhere'], ...onTarget('db') },
  ]);
  assert.deepEqual(listNodeRoles(policy, 'web'), { roles: ['reader', 'writer'], withoutSessionRole: ['reader'] });
  const rules = [...policy.rules.slice(0, 2), ...buildPolicy([{}]).rules];
  const granted = listGrantedRoles(rules).map(({ role, database }) => `${role} ${database}`);
  assert.deepEqual(granted, ['reader *', 'writer crm', 'writer shop']);
  const described = ['reader', 'writer in crm (session role)', 'writer in shop (session role)'];
  assert.deepEqual(describeDatabaseRoles(rules), described);
});
