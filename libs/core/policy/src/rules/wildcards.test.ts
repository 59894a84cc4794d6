import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decodeAppsWithOptions, encodeAppsWithOptions } from '../file/apps.ts';
import { decodeDistributedPolicy, encodeDistributedPolicy } from '../file/distribution.ts';
import { formatPolicyProblem, readNewPolicy, readPolicy } from '../file/read-policy.ts';
import { findDialledApp } from './apps.ts';
import { evaluatePolicy, mayPublish } from './decide.ts';
import { findRequestableRules } from './requests.ts';
import { slicePolicyForLeaf } from './rule-index.ts';
import type { Policy } from './types.ts';
import { encodeAppKey, resolveAppKey } from './wildcards.ts';

const KEY = '*.preview.example';
const INGRESS = { leaf: 'berlin', node: 'ingress', port: 80 };
const UPSTREAM = 'ingress.berlin:80';

function read(document: object): Policy {
  const outcome = readNewPolicy(JSON.stringify(document));
  return outcome.ok ? outcome.policy : assert.fail(outcome.problems.map(formatPolicyProblem).join('\n'));
}

function isAllowed(policy: Policy, user: string, app: string | undefined): boolean {
  return evaluatePolicy(policy, { ...INGRESS, user, groups: [], nowMs: 0, app }).allowed;
}

test('a wildcard matches one valid label, and an exact name wins', () => {
  const apps = new Set([KEY, 'admin.preview.example']);
  for (const [name, key] of [
    ['pr-1.preview.example', KEY],
    [`${'a'.repeat(63)}.preview.example`, KEY],
    [KEY, KEY],
    ['admin.preview.example', 'admin.preview.example'],
    ['preview.example', undefined],
    ['.preview.example', undefined],
    ['a.pr-1.preview.example', undefined],
    ['pr-1.preview.example.org', undefined],
    ['-a.preview.example', undefined],
    ['a b.preview.example', undefined],
    ['a/b.preview.example', undefined],
    [`${'a'.repeat(64)}.preview.example`, undefined],
  ] as const)
    assert.equal(resolveAppKey(apps, name), key, name);
});

test('a new policy is refused for what a wildcard cannot do', () => {
  const deny = { name: 'no', deny: ['bob'], apps: ['pr-1.preview.example'] };
  for (const [document, cause] of [
    ...['*.example', 'pr-*.preview.example', '*.*.example', 'a.*.example', '*'].map(
      (key) => [{ apps: { [key]: UPSTREAM } }, /invalid wildcard/] as const,
    ),
    [{ apps: { [KEY]: { upstream: UPSTREAM, cookieDomain: 'preview.example' } } }, /cannot have cookieDomain/],
    [{ apps: { [KEY]: { upstream: UPSTREAM, signInTtl: '7d' } } }, /cannot have signInTtl/],
    [{ apps: { [encodeAppKey(KEY)]: UPSTREAM } }, /is reserved for Xylem itself/],
    [{ apps: { [KEY]: UPSTREAM }, rules: [deny] }, /pr-1\.preview\.example is served by the wildcard app/],
  ] as const)
    assert.throws(() => read(document), cause);
  assert.equal(read({ apps: { [KEY]: UPSTREAM, 'pr-1.preview.example': UPSTREAM }, rules: [deny] }).apps?.size, 2);
});

test('an agent gets only host names, and decides as the registry does', () => {
  const policy = read({
    apps: { [KEY]: { upstream: UPSTREAM, exclusive: true, title: 'Previews' }, 'admin.preview.example': UPSTREAM },
    rules: [
      { name: 'previews', allow: ['alice', 'bob'], apps: [KEY] },
      { name: 'not-bob', deny: ['bob'], apps: [KEY] },
      { name: 'port', allow: ['carol'], sites: ['berlin'], nodes: ['ingress'] },
    ],
  });
  const sent = encodeDistributedPolicy(slicePolicyForLeaf(policy, 'berlin'));
  assert.doesNotMatch(sent + encodeDistributedPolicy(policy) + encodeAppsWithOptions(policy.apps), /\*\./);
  assert.equal(findDialledApp({ who: { $case: 'session' }, app: encodeAppKey(KEY) }), KEY);
  for (const each of [policy, decodeDistributedPolicy(sent) ?? assert.fail()])
    for (const [user, app, expected] of [
      ['alice', KEY, true],
      ['alice', 'admin.preview.example', false],
      ['alice', undefined, false],
      ['bob', KEY, false],
      ['carol', KEY, true],
      ['carol', undefined, false],
    ] as const)
      assert.equal(isAllowed(each, user, app), expected, `${user} ${app}`);
});

test('a stored app whose name looks like an alias opens no other app, and keeps its port closed', () => {
  for (const host of [encodeAppKey(KEY), 'xylem-route-0123abcd.wiki.example']) {
    const apps = { [host]: { upstream: UPSTREAM, exclusive: true }, 'wiki.example': UPSTREAM };
    const rules = [
      { name: 'old', allow: ['alice'], apps: [host] },
      { name: 'port', allow: ['carol'], sites: ['berlin'], nodes: ['ingress'] },
    ];
    const stored = readPolicy(JSON.stringify({ apps, rules }));
    assert.ok(stored.ok);
    assert.deepEqual([...decodeAppsWithOptions(encodeAppsWithOptions(stored.policy.apps)).apps.keys()], [host]);
    const received = decodeDistributedPolicy(encodeDistributedPolicy(stored.policy)) ?? assert.fail();
    assert.equal(isAllowed(received, 'alice', 'wiki.example'), false, host);
    assert.equal(isAllowed(received, 'carol', undefined), false, host);
  }
});

test('a wildcard is sent only with a requirement that release 0.8 lacks', () => {
  const policy = read({ apps: { [KEY]: UPSTREAM } });
  assert.equal(decodeDistributedPolicy(encodeDistributedPolicy(policy))?.apps?.size, 0);
  const text = encodeAppsWithOptions(policy.apps);
  assert.match(text, /"requires":"wildcard-apps"/);
  assert.deepEqual([...decodeAppsWithOptions(text).apps.keys()], [KEY]);
});

test('a hostHeader under a wildcard is no way around a deny rule, in either direction', () => {
  const apps = {
    [KEY]: UPSTREAM,
    'demo.example': { upstream: UPSTREAM, hostHeader: 'pr-1.preview.example' },
    'other.example': UPSTREAM,
  };
  const all = { name: 'all', allow: ['bob'], apps: Object.keys(apps) };
  for (const denied of [KEY, 'demo.example']) {
    const policy = read({ apps, rules: [all, { name: 'no', deny: ['bob'], apps: [denied] }] });
    assert.deepEqual(
      Object.keys(apps).filter((app) => isAllowed(policy, 'bob', app)),
      ['other.example'],
    );
  }
});

test('no publication is served under a wildcard', () => {
  const rule = { name: 'all', allow: ['bob'], sites: ['*'], nodes: ['*'], publish: ['*.example'] };
  const policy = read({ apps: { [KEY]: UPSTREAM }, rules: [rule] });
  const query = { ...INGRESS, user: 'bob', groups: [], nowMs: 0 };
  assert.equal(mayPublish(policy, query, 'pr-1.preview.example'), false);
  assert.equal(mayPublish(policy, query, 'preview.example'), true);
});

test('a request for a wildcard is never one for a pattern of nodes', () => {
  const requestable = { approvers: ['bob'], maxDuration: '1h' };
  const policy = read({ rules: [{ name: 'any', allow: ['ann'], sites: ['*'], nodes: ['*'], requestable }] });
  for (const [node, count] of [
    ['web', 1],
    ['*', 0],
    ['*.preview', 0],
  ] as const) {
    const query = { user: 'ann', groups: [], leaf: 'example', node, port: 0, nowMs: 0 };
    assert.equal(findRequestableRules(policy, query).length, count, node);
  }
});
