import assert from 'node:assert/strict';
import { test } from 'node:test';
import { distribute } from '../testing/rules.ts';
import { readPolicy } from '../file/read-policy.ts';
import { compareRuleSets } from '../diff/compare-rules.ts';
import { finishSteps } from './steps.ts';
import { allowedPublishLocations, allowedSshLogins, evaluatePolicy } from './decide.ts';
import { evaluateGrant, listPrivileges } from './grant.ts';
import { KUBERNETES_NODE } from './kubernetes.ts';
import { permitsConnection } from './explain.ts';
import { buildApprovedRule, findRequestableRules } from './requests.ts';
import { slicePolicyForLeaf } from './rule-index.ts';
import type { Policy } from './types.ts';

const QUERY = { user: 'alice', groups: [], leaf: 'berlin', node: KUBERNETES_NODE, port: 443, nowMs: 0 };

function read(...rules: readonly object[]): ReturnType<typeof readPolicy> {
  const named = rules.map((rule, index) => ({ name: `r${index}`, leaves: ['berlin'], ...rule }));
  return readPolicy(JSON.stringify({ rules: named }));
}

function parse(...rules: readonly object[]): Policy {
  const result = read(...rules);
  assert.ok(result.ok, JSON.stringify(result));
  return result.policy;
}

/** Returns the policy as the agents of berlin receive it. */
function sendToAgent(source: Policy): Policy {
  return distribute(slicePolicyForLeaf(source, 'berlin'));
}

function groupsOf(policy: Policy, nowMs = 0): readonly string[] | undefined {
  const request = { ...QUERY, aliases: [], isRecorded: false, isSealed: true };
  const granted = evaluateGrant(policy, request, nowMs);
  return granted.kind === 'grant'
    ? listPrivileges(policy, request, granted).flatMap(({ name }) => name ?? [])
    : undefined;
}

const grant = (...kubernetesGroups: readonly string[]): object => ({ allow: ['alice'], kubernetesGroups });

test('A88: a wildcard never grants the API server, but denies it', () => {
  assert.equal(groupsOf(parse({ allow: ['alice'], nodes: ['*', 'xylem-*'] })), undefined);
  assert.deepEqual(groupsOf(parse({ allow: ['alice'], nodes: [KUBERNETES_NODE] })), []);
  assert.equal(groupsOf(parse(grant('view'), { deny: ['alice'], nodes: ['*'] })), undefined);
  assert.equal(evaluatePolicy(parse(grant('view')), { ...QUERY, node: 'web' }).allowed, false);
});

test('the API server needs a sealed lane, cannot be published and has no SSH logins', () => {
  const policy = parse({ allow: ['alice'], nodes: [KUBERNETES_NODE], publish: ['8443'] });
  assert.equal(permitsConnection(evaluatePolicy(policy, QUERY), false, false), false);
  assert.equal(permitsConnection(evaluatePolicy(policy, QUERY), false, true), true);
  assert.deepEqual(allowedPublishLocations(policy, QUERY), []);
  assert.deepEqual(allowedSshLogins(policy, QUERY), []);
});

test('on an agent that offers no cluster, the name is that of an ordinary node', () => {
  const ordinary = { ...QUERY, isCluster: false };
  const wildcard = parse({ allow: ['alice'], nodes: ['*'] });
  assert.equal(permitsConnection(evaluatePolicy(wildcard, ordinary), false, false), true);
  assert.deepEqual(allowedSshLogins(wildcard, { ...QUERY, port: 22 }), ['alice']);
  assert.equal(evaluatePolicy(parse(grant('view')), ordinary).allowed, false);
});

test('agents receive the groups of all matching rules, with their expiry and second factor', () => {
  const policy = sendToAgent(
    parse(
      grant('view', 'CN=Ops, O=Example'),
      { ...grant('admin'), mfa: '10m', until: '2030-01-01T00:00:00Z' },
      { ...grant('other'), allow: ['bob'] },
      { ...grant('elsewhere'), leaves: ['paris'] },
    ),
  );
  assert.deepEqual(groupsOf(policy), ['CN=Ops, O=Example', 'admin', 'view']);
  assert.match(evaluatePolicy(policy, QUERY).reason, /; Kubernetes groups: CN=Ops, O=Example, admin, view$/);
  assert.equal(evaluatePolicy(policy, QUERY).mfa?.maxAgeMs, 600_000);
  assert.deepEqual(groupsOf(policy, Date.UTC(2031, 0)), ['CN=Ops, O=Example', 'view']);
  const longest = Array.from({ length: 32 }, (_, index) => String(index).padStart(128, '0'));
  assert.deepEqual(groupsOf(sendToAgent(parse(grant(...longest)))), longest);
});

test('a requestable rule grants its groups only after approval', () => {
  const policy = parse(grant('view'), { ...grant('admin'), requestable: { approvers: ['bob'], maxDuration: '1h' } });
  assert.deepEqual(groupsOf(sendToAgent(policy)), ['view']);
  const [requestable] = findRequestableRules(policy, QUERY);
  assert.ok(requestable);
  const approved = buildApprovedRule(requestable, { ...QUERY, id: '1', untilMs: 5 });
  assert.deepEqual(groupsOf(sendToAgent({ ...policy, rules: [...policy.rules, approved] })), ['admin', 'view']);
});

test('A89: the rule grants nothing to a reader that does not know it', () => {
  assert.deepEqual(distribute(parse(grant('admin')), []).rules, []);
});

test('a record rule covers the API server if it names that node, with or without its port', () => {
  const cases = { [KUBERNETES_NODE]: [443], [`${KUBERNETES_NODE}:443`]: [443], '*': [22], web: [22] };
  for (const [node, ports] of Object.entries(cases))
    assert.deepEqual(parse({ record: ['alice'], nodes: [node] }).rules[0]?.targets[0]?.ports, ports, node);
});

test('invalid uses of kubernetesGroups are errors', () => {
  const cases: readonly (readonly [object, RegExp])[] = [
    [grant('system:masters'), /reserves the prefix/],
    [grant(' system:masters'), /no space at either end/],
    [grant('a\r\nImpersonate-User: b'), /printable ASCII/],
    [grant(), /is empty/],
    [{ ...grant('a'), nodes: ['web'] }, /has both kubernetesGroups and nodes/],
    [{ deny: ['alice'], kubernetesGroups: ['a'] }, /valid only in an allow rule/],
  ];
  for (const [rule, message] of cases) assert.match(JSON.stringify(read(rule)), message);
});

test('a policy diff names the groups that change', () => {
  const [before, after] = [parse(grant('view')).rules, parse(grant('admin')).rules];
  const budget = { spend: () => undefined } as unknown as Parameters<typeof compareRuleSets>[2];
  assert.deepEqual(
    finishSteps(compareRuleSets([before, after], [...before, ...after], budget)).map(
      ({ kind, access }) => `${kind} ${access}`,
    ),
    [
      'gains Kubernetes group admin on xylem-kubernetes.berlin',
      'loses Kubernetes group view on xylem-kubernetes.berlin',
    ],
  );
});
