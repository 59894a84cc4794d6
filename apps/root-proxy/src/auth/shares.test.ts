/** What a root proxy decides about shares, from a registry's updates alone. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { BACKDATE_MS } from '@xylem/pki';
import { encodeDistributedPolicy, readPolicy } from '@xylem/policy';
import { DialAuthorizer } from '@xylem/proxy/auth/authorizer';
import { authorizeLane } from '@xylem/proxy/operations/callers';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { registry } from '@xylem/wire/registry';
import { RevocationChecker } from './revocation-checker.ts';

const HOST = '3000-alice-k3v7q2xa.share.example';
const TARGET = { leaf: 'xylem-share-aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa', node: 'share', port: 3_000 };
const SHARE = { host: HOST, target: TARGET, user: 'alice', audience: ['group:dev'], isPublic: false };
const KEY_HASH = 'a'.repeat(64);
const POLICY = `
groups: { dev: [bob] }
sharing: [{ allow: [alice], domain: share.example, ways: [users, key, public] }]
apps: { wiki.share.example: web.berlin:80 }
rules:
  - { name: all, allow: [everyone], sites: ['*'], nodes: ['*'], publish: [www.example] }
`;

function createUpdate(revision: number, shares: readonly registry.Share[], more = ''): registry.Security {
  const read = readPolicy(POLICY + more);
  assert.ok('policy' in read, JSON.stringify(read));
  const rules = encodeDistributedPolicy(read.policy);
  const published = [
    { at: 'www.example', user: 'eve', target: { leaf: 'berlin', node: 'web', port: 80 } },
    { at: 'stolen.example', user: 'eve', target: TARGET },
  ];
  return registry.Security.fromPartial({ revision: BigInt(revision), rules, published, shares: [...shares] });
}

function apply(authorizer: DialAuthorizer, update: registry.Security): string[] {
  authorizer.update(update);
  return [...authorizer.updateShares(update)];
}

test('a change of shares names only their sites, and starts no new epoch', () => {
  const authorizer = new DialAuthorizer(assert.fail);
  const other = {
    ...SHARE,
    host: `x${HOST}`,
    target: { ...TARGET, leaf: 'xylem-share-bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb' },
  };
  apply(authorizer, createUpdate(1, []));
  const epoch = Number.parseInt(authorizer.epoch);
  for (const [revision, shares, changed, running] of [
    [2, [SHARE], ['xylem-share-aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa'], [HOST]],
    [3, [SHARE], [], [HOST]],
    [4, [SHARE, other], ['xylem-share-bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb'], [HOST, other.host]],
    [2, [], [], [HOST, other.host]],
    [5, [{ ...SHARE, audience: [] }, other], ['xylem-share-aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa'], [HOST, other.host]],
    [6, [other], ['xylem-share-aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa'], [other.host]],
  ] as const) {
    assert.deepEqual(apply(authorizer, createUpdate(revision, shares)), changed, `revision ${revision}`);
    assert.deepEqual([...authorizer.served.shares.byHost.keys()], running);
    assert.equal(Number.parseInt(authorizer.epoch), epoch);
    assert.deepEqual([...authorizer.served.published.keys()], ['www.example']);
  }
});

test('only its owner and audience reach a share, and only as that app, also after a policy change', () => {
  const authorizer = new DialAuthorizer(assert.fail);
  for (const [revision, more] of [
    [1, ''],
    [2, 'cutOpenConnections: false'],
  ] as const) {
    apply(authorizer, createUpdate(revision, [SHARE], more));
    for (const [user, app, isAllowed] of [
      ['alice', HOST, true],
      ['bob', HOST, true],
      ['eve', HOST, false],
      ['alice', undefined, false],
      ['alice', 'wiki.share.example', false],
    ] as const)
      assert.equal(authorizer.mayDial({ ...TARGET, user, app }), isAllowed, `${user} ${app}`);
  }
});

test('a key or the public entry is served for as long as the policy lets the owner in', () => {
  const denial = "  - { name: no, deny: [alice], sites: ['*'], nodes: ['*'] }";
  for (const [ways, more, expected] of [
    [{}, '', []],
    [{ keyHash: KEY_HASH }, '', ['share']],
    [{ isPublic: true }, '', ['public']],
    [{ keyHash: KEY_HASH, isPublic: true }, denial, []],
  ] as const) {
    const authorizer = new DialAuthorizer(assert.fail);
    apply(authorizer, createUpdate(1, [{ ...SHARE, ...ways }]));
    apply(authorizer, createUpdate(2, [{ ...SHARE, ...ways }], more));
    const listKeys = () => authorizer.served.publicationsAt(HOST).flatMap(({ keys = [] }) => keys);
    assert.deepEqual(
      listKeys().map(({ name }) => name),
      expected,
    );
    apply(authorizer, createUpdate(3, [], more));
    assert.deepEqual(listKeys(), []);
  }
});

test('a name under a domain for shares is vacant unless something is served there', () => {
  const authorizer = new DialAuthorizer(assert.fail);
  apply(authorizer, createUpdate(1, [SHARE]));
  for (const [host, isVacant] of [
    [HOST, false],
    ['other.share.example', true],
    ['wiki.share.example', false],
    ['share.example', false],
    ['a.b.share.example', false],
  ] as const)
    assert.equal(authorizer.served.isVacantShare(host), isVacant, host);
});

test('a wait for a share ends with its announcement, or at its deadline', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const authorizer = new DialAuthorizer(assert.fail);
  const { shares } = authorizer.served;
  const ended: string[] = [];
  const [byHost, bySite, other] = [HOST, TARGET.leaf, 'other'].map(async (name) => {
    await shares.awaitStart(name, WAIT_MS);
    ended.push(name);
  });
  apply(authorizer, createUpdate(1, [SHARE]));
  await Promise.all([byHost, bySite]);
  assert.deepEqual(ended, [HOST, TARGET.leaf]);
  assert.deepEqual([shares.isStarting(TARGET.leaf), shares.isStarting('berlin')], [true, false]);
  t.mock.timers.tick(WAIT_MS);
  await other;
});

test("a share's identity is revoked with the login that started it", () => {
  const revoked = new RevocationChecker('p1', 'x.test', { record: () => undefined });
  revoked.update({ revision: 1n, revocations: [{ identity: 'user/alice', beforeMs: 1_000n, reason: '' }] });
  for (const [user, issuedAtMs, isRevoked] of [
    ['alice', 500, true],
    ['alice', 2_000, false],
    ['bob', 500, false],
  ] as const) {
    const uris = [`spiffe://x.test/share/${user}/xylem-share-aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa/share`];
    assert.equal(revoked.isRevoked({ uris, notBeforeMs: issuedAtMs - BACKDATE_MS, address: '' }), isRevoked);
  }
});

test("only a share's identity opens lanes for a share's site, and for no other site", () => {
  const guard = { domain: 'x.test', roles: new DialAuthorizer(assert.fail), denied: () => undefined };
  for (const [path, kind] of [
    ['share/alice/xylem-share-aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa/share', 'share'],
    ['share/alice/berlin/a1', 'problem'],
    ['leaf/xylem-share-aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa/agent/share', 'problem'],
    ['leaf/berlin/agent/a1', 'agent'],
  ])
    assert.equal(authorizeLane({ uris: [`spiffe://x.test/${path}`], address: '' }, guard, 'public').kind, kind, path);
});
