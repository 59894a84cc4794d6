import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ALICE_AT_WEB, buildPolicy } from '../testing/rules.ts';
import { KUBERNETES_NODE } from './kubernetes.ts';
import {
  allowedDatabaseRoles,
  allowedSshLogins,
  evaluatePolicy,
  evaluatePolicyForAnyPort,
  findMfaRequirement,
  findRestrictingRule,
  findSealRule,
  findSharedAppHost,
  mayPublish,
} from './decide.ts';

const [DENY, SEAL, RECORD] = ['deny', 'seal', 'record'].map((effect) => ({ effect }));
const EXPIRED = { untilMs: 0 };
const READER = { databaseRoles: ['read'] };
/** Targets a node, beside another that no test dials. */
const on = (node: string, ...ports: number[]) => ({
  targets: [{ node: 'unused' }, { node, ports: ports.length > 0 ? ports : undefined }],
});

test('a decision names the rule that lasts longest or is strictest, then the first by name, in any order', () => {
  for (const [rules, expected] of [
    [[{}, {}], { allowed: true, rule: 'r0' }],
    [[{ untilMs: 5 }, { untilMs: 7 }], { rule: 'r1', untilMs: 7 }],
    [[{ untilMs: 5 }, { leaves: ['tokyo', 'b*'] }], { rule: 'r1' }],
    [[{}, DENY, DENY], { allowed: false, rule: 'r1' }],
    [[EXPIRED, SEAL, RECORD], { allowed: false, rule: undefined }],
    [[{}, SEAL, RECORD, { ...DENY, ...EXPIRED }], { allowed: true, sealedBy: 'r1', recordedBy: 'r2' }],
    [[{ mfaMs: 9 }, { mfaMs: 5 }, { mfaMs: 5 }, {}], { mfa: { rule: 'r1', maxAgeMs: 5 } }],
  ]) {
    const policy = buildPolicy(rules);
    for (const each of [policy, buildPolicy(policy.rules.toReversed())])
      assert.partialDeepStrictEqual(evaluatePolicy(each, ALICE_AT_WEB), expected);
  }
});

test('a node is allowed if any port is, and a deny rule is blamed only if it covers every port', () => {
  const requestable = { ...on('web', 80), requestable: { approvers: [] } };
  for (const [rules, expected] of [
    [
      [on('web', 22, 80), { ...DENY, ...on('web', 22) }],
      [true, 'r0', undefined],
    ],
    [
      [{}, { ...DENY, ...on('web', 1) }, requestable],
      [true, 'r0', undefined],
    ],
    [
      [on('web', 80), { ...DENY, ...EXPIRED }, { ...DENY, ...on('db') }],
      [true, 'r0', undefined],
    ],
    [
      [on('web', 1), { ...DENY, ...on('web', 1) }],
      [false, undefined, undefined],
    ],
    [
      [{}, DENY, requestable],
      [false, 'r1', undefined],
    ],
    [[requestable], [false, undefined, 'r0']],
  ]) {
    const decision = evaluatePolicyForAnyPort(buildPolicy(rules), ALICE_AT_WEB);
    assert.deepEqual([decision.allowed, decision.rule, decision.requestable?.name], expected, JSON.stringify(rules));
  }
});

test("accounts and roles come only from rules that allow the dial, and the user's own accounts come first", () => {
  for (const [rules, expected, isDatabase] of [
    [[{ logins: ['git', 'www', 'adm'] }, {}], 'zed alice adm git www'],
    [[{ logins: ['git'] }, RECORD, EXPIRED, on('db')], 'git'],
    [[{}, DENY], ''],
    [[READER], 'read', true],
    [[READER, DENY], '', true],
  ]) {
    const [policy, query] = [buildPolicy(rules), { ...ALICE_AT_WEB, isDatabase }];
    const roles = allowedDatabaseRoles(policy, query);
    assert.deepEqual(
      [...allowedSshLogins(policy, query, ['zed']), ...roles.map(({ role }) => role)],
      expected.match(/\w+/g) ?? [],
    );
  }
});

test('a restriction or second factor is found for its own port, or for any port of its node', () => {
  for (const [rule, port, isFound] of [
    [{ targets: [22, 23].flatMap((each) => on('web', each).targets) }, 22, true],
    [on('web', 22), 80, false],
    [on('web', 22), 'any', true],
    [on('db'), 'any', false],
    [EXPIRED, 22, false],
  ]) {
    const policy = buildPolicy([{}, { ...rule, mfaMs: 1 }, { ...rule, ...DENY }]);
    const found = [
      findMfaRequirement(policy, ALICE_AT_WEB, port)?.rule,
      findRestrictingRule(policy, ALICE_AT_WEB, port)?.name,
    ];
    assert.deepEqual(found, isFound ? ['r1', 'r2'] : [undefined, undefined], JSON.stringify([rule, port]));
  }
});

test('sealing is expected wherever a seal rule might match, and for a database', () => {
  const subnet = { ...SEAL, targets: [{ node: '10.0.0.0/8', ports: [80] }] };
  for (const [rules, target, expected] of [
    [[{}, { ...SEAL, ...on('web', 22) }], {}, 'r1'],
    [[{ ...SEAL, ...on('web', 80) }, { ...SEAL, ...on('db') }, { ...SEAL, ...EXPIRED }, DENY], {}, undefined],
    [[{ ...SEAL, ...on('web', 80) }], { port: 0 }, 'r0'],
    [[subnet], {}, 'r0'],
    [[subnet], { node: '192-0-2-1', port: 80 }, 'r0'],
    [[subnet], { node: '10-0-0-1' }, undefined],
    [[SEAL], { node: '10-0-0-1' }, 'r0'],
    [[SEAL], { node: '10-0-0-1', isListedNode: true }, undefined],
    [[READER, on('web', 80)], {}, 'r0'],
    [[READER, on('web', 80)], { port: 0 }, undefined],
    [[READER, on('db')], { port: 0 }, 'r0'],
    [[READER, RECORD], {}, 'r0'],
    [[READER, {}], { isDatabase: true }, 'r0'],
  ] as const)
    assert.equal(
      findSealRule(buildPolicy(rules), { ...ALICE_AT_WEB, ...target })?.name,
      expected,
      JSON.stringify([rules, target]),
    );
});

test('only an unrestricted target is published, where a rule says so, and only administrators share an app', () => {
  const apps = new Map([
    ['wiki.test', ALICE_AT_WEB],
    ['db.test', { ...ALICE_AT_WEB, node: 'db' }],
  ]);
  const may = (at: number | string, rule = {}, changes = {}) => {
    const rules = [{ publish: ['*.test', { from: 10, to: 12 }] }, rule];
    return mayPublish(
      buildPolicy(rules, { apps, admins: [{ kind: 'user', user: 'alice' }], ...changes }),
      ALICE_AT_WEB,
      at,
    );
  };
  for (const at of [10, 12, 'shop.test', 'wiki.test/alice']) {
    assert.equal(may(at), true, String(at));
    for (const rule of [DENY, SEAL, RECORD, { mfaMs: 1 }])
      assert.equal(may(at, rule), false, JSON.stringify([at, rule]));
  }
  for (const at of [9, 13, '11', 'shop.example', 'wiki.test', 'db.test/alice', 'shop.test/alice'])
    assert.equal(may(at), false, String(at));
  assert.equal(may(9, { publish: ['*'] }), false);
  assert.equal(may('wiki.test', {}, { apps: undefined }), true);
  for (const changes of [{ admins: [] }, { apps: undefined }]) assert.equal(may('wiki.test/alice', {}, changes), false);
  for (const at of ['53/udp', 'a/b/c', 'a/']) assert.equal(findSharedAppHost(at), undefined, at);
});

test('a database or cluster always needs a sealed lane, and the reason names what is granted there', () => {
  const cluster = { node: KUBERNETES_NODE, port: 443 };
  for (const [rules, target, reason] of [
    [[{}], {}, /^[^;]*$/],
    [[READER], { isDatabase: true }, /sealed lane; database roles: read$/],
    [[{ ...READER, untilMs: 1 }], { isDatabase: true }, /database roles: read \(until/],
    [[on(KUBERNETES_NODE)], cluster, /sealed lane; Kubernetes groups: none$/],
    [[{ ...on(KUBERNETES_NODE), kubernetesGroups: ['b', 'a'] }], cluster, /Kubernetes groups: a, b$/],
  ] as const)
    assert.match(evaluatePolicy(buildPolicy(rules), { ...ALICE_AT_WEB, ...target }).reason, reason);
});
