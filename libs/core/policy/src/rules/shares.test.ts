import assert from 'node:assert/strict';
import { test } from 'node:test';
import { diffPolicyAccess } from '../diff/diff-access.ts';
import { decodeDistributedPolicy, encodeDistributedPolicy } from '../file/distribution.ts';
import { readNewPolicy } from '../file/read-policy.ts';
import { decodeShares } from '../file/sharing.ts';
import { evaluatePolicy, mayPublish } from './decide.ts';
import { evaluateGrant } from './grant.ts';
import { slicePolicyForLeaf } from './rule-index.ts';
import { listSharingDomains } from './sharing.ts';
import type { Policy } from './types.ts';

const HOST = '3000-alice-abcdefgh.share.example';
const TARGET = { leaf: 'xylem-share-11111111111111111111111111111111', node: 'share', port: 3_000 };
const ALL = "{ name: all, allow: [everyone], sites: ['*'], nodes: ['*'], publish: ['*.example'] }";
const SHARING = 'sharing: [{ allow: [alice], domain: share.example }]';
const QUERY = { ...TARGET, groups: [], app: HOST, nowMs: 0 };

function parse(text: string): Policy {
  const read = readNewPolicy(text);
  assert.ok(read.ok, JSON.stringify(read));
  return read.policy;
}

function withShare(rules: string, fields: object = {}): Policy {
  const share = { host: HOST, target: TARGET, user: 'alice', audience: ['group:dev'], isPublic: false, ...fields };
  return { ...parse(`groups: { dev: [bob] }\n${SHARING}\nrules: [${rules}]`), shares: decodeShares([share]) };
}

const restrict = (effect: string): string => `${ALL}, { name: no, ${effect}: [bob], sites: ['*'], nodes: ['*:3000'] }`;

for (const [name, rules, query, isAllowed, isLeftToRootProxy = false] of [
  ['the owner opens a share', '', { user: 'alice' }, true],
  ['the audience opens a share', '', { user: 'bob' }, true],
  ['a rule for all sites does not open a share', ALL, { user: 'carol' }, false, true],
  [
    "a rule that names the share's site does not open it",
    ALL.replace("'*'", TARGET.leaf),
    { user: 'carol' },
    false,
    true,
  ],
  ["not even the owner dials a share's port directly", ALL, { user: 'alice', app: undefined }, false],
  ['a share opens no other port', ALL, { user: 'alice', port: 22 }, false],
  ['a share opens no other node', ALL, { user: 'alice', node: 'web' }, false],
  ["another app does not reach a share's port", ALL, { user: 'alice', app: 'wiki.example' }, false],
  ['an ordinary site may have the prefix', ALL, { user: 'alice', leaf: 'xylem-share-lab' }, true],
  [
    'a site without a running share admits nobody',
    ALL,
    { user: 'alice', leaf: 'xylem-share-22222222222222222222222222222222' },
    false,
  ],
  ['a deny rule closes a share', restrict('deny'), { user: 'bob' }, false, true],
  ['a record rule closes a share', restrict('record'), { user: 'bob' }, false, true],
  ['a seal rule closes a share', restrict('seal'), { user: 'bob' }, false, true],
  ['a deny rule for another user does not close a share', restrict('deny'), { user: 'alice' }, true],
] as const)
  test(name, () => {
    const policy = withShare(rules);
    const request = { ...QUERY, ...query, aliases: [], isRecorded: false, isSealed: false };
    const sliced = decodeDistributedPolicy(encodeDistributedPolicy(slicePolicyForLeaf(policy, request.leaf)));
    assert.equal(evaluateGrant(policy, request, 0).kind === 'grant', isAllowed);
    assert.equal(evaluateGrant(sliced, request, 0).kind === 'grant', isAllowed || isLeftToRootProxy);
  });

test("a share's leaf policy tells its owner nothing about groups and rules", () => {
  const policy = withShare("{ name: secret, deny: [group:dev, mallory], sites: ['*'], nodes: ['vault'] }");
  assert.doesNotMatch(encodeDistributedPolicy(slicePolicyForLeaf(policy, TARGET.leaf)), /bob|secret|mallory|vault/);
});

test("a share's agent admits only the named users, unless the share names a group", () => {
  const sliced = slicePolicyForLeaf(withShare(ALL, { audience: ['user:bob'] }), TARGET.leaf);
  const admitted = ['alice', 'bob', 'carol'].filter((user) => evaluatePolicy(sliced, { ...QUERY, user }).allowed);
  assert.deepEqual(admitted, ['alice', 'bob']);
});

test('a leaf policy that an older registry signed for the site of a share allows nothing', () => {
  const { rules, ...rest } = parse(`rules: [${ALL}]`);
  const policy = { ...rest, rules: rules.map((rule) => ({ ...rule, leaves: [TARGET.leaf] })) };
  assert.equal(evaluatePolicy(policy, { ...QUERY, user: 'alice' }).allowed, false);
});

test('the leaf policy of another site says nothing about shares', () => {
  assert.doesNotMatch(encodeDistributedPolicy(slicePolicyForLeaf(withShare(ALL), 'berlin')), /shar/);
});

test("only a share's own key or public entry dials on behalf of its owner", () => {
  const [at, keyed] = [`${HOST}/share`, { keyHash: 'a' }];
  for (const [rules, fields, query, location, isAllowed] of [
    [ALL, keyed, {}, at, true],
    [ALL, { isPublic: true }, {}, at, true],
    [ALL, {}, {}, at, false],
    [ALL, keyed, { user: 'bob' }, at, false],
    [ALL, keyed, { port: 22 }, at, false],
    [ALL, keyed, {}, 'mine.example', false],
    [restrict('deny').replace('bob', 'alice'), keyed, {}, at, false],
    [ALL, {}, { leaf: 'berlin' }, 'mine.example', true],
    [ALL, {}, { leaf: 'berlin' }, 'mine.share.example', false],
  ] as const) {
    const asked = { ...QUERY, app: undefined, user: 'alice', ...query };
    assert.equal(mayPublish(withShare(rules, fields), asked, location), isAllowed, JSON.stringify([fields, asked]));
  }
});

test('the entries of sharing add up for each domain', () => {
  const policy = parse(`sharing:
  - { allow: [everyone], domain: own.example, ways: [] }
  - { allow: [group:dev], domain: share.example }
  - { allow: [alice], domain: share.example, ways: [key] }`);
  for (const [user, groups, ways, domains] of [
    ['carol', [], [], ['own.example']],
    ['carol', [], ['users'], []],
    ['bob', ['dev'], ['users'], ['share.example']],
    ['bob', ['dev'], ['users', 'key'], []],
    ['alice', ['dev'], ['users', 'key'], ['share.example']],
    ['alice', ['dev'], ['public'], []],
  ] as const)
    assert.deepEqual(listSharingDomains(policy, user, groups, ways), domains, `${user} ${ways.join()}`);
});

test('a policy is refused with the cause if sharing is invalid or overlaps an app', () => {
  for (const [text, cause] of [
    ['sharing: [{ allow: [a] }]', /the key \\"domain\\" is missing/],
    ["sharing: [{ allow: [a], domain: '*.share.example' }]", /invalid domain/],
    ['sharing: [{ allow: [a], domain: s.example, ways: [all] }]', /must be users or key or public/],
    ['sharing: [{ allow: [a], domain: s.example, to: [b] }]', /valid keys are allow, domain, ways/],
    [`${SHARING}\napps: { wiki.share.example: 'web.berlin:80' }`, /wiki.share.example overlaps share.example/],
    [`${SHARING}\napps: { '*.share.example': 'web.berlin:80' }`, /overlaps share.example/],
    ["apps: { wiki.example: 'share.xylem-share-11111111111111111111111111111111:80' }", /leads to a share/],
    [`${SHARING}\napps: { a.b.share.example: { upstream: 'web.berlin:80', cookieDomain: share.example } }`, /cookies/],
  ] as const)
    assert.match(JSON.stringify(readNewPolicy(text)), cause);
});

test('a review lists who gains and loses each way of sharing', () => {
  const after = parse('sharing: [{ allow: [alice], domain: share.example, ways: [public] }]');
  const { changes } = diffPolicyAccess([parse(SHARING), after], new Map(), 0);
  assert.deepEqual(
    changes.map(({ subject, kind, access, risk }) => `${subject} ${kind} ${access}: ${risk}`),
    [
      'user:alice gains sharing local ports under share.example with the public: broad-access',
      'user:alice loses sharing local ports under share.example with other users: restriction',
    ],
  );
});
