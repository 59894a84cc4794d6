/** What an agent does by itself about a distrusted root, without the help of a root proxy. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DISTRUSTED_BEFORE_MS, listRootNames, pemToDer } from '@xylem/pki';
import type { CertificateIssuer } from '@xylem/pki';
import { StatementVerifier } from '@xylem/pki/statements';
import { GrantBench, createAuthority } from '../testing/grants.ts';
import { SigningRegistry, buildSessionProof } from '../testing/registry.ts';
import { DialAuthenticator } from './dial-authenticator.ts';

const DOMAIN = 'xylem.internal';
const NODES = ['db', 'web'].map((name, index) => ({ name, ports: [{ port: 80, address: `10.9.0.${index + 1}:80` }] }));
const [DB, WEB] = [
  { node: 'db', port: 80 },
  { node: 'web', port: 80 },
];
const ALL = { rules: [{ nodes: ['*'] }], cutOpenConnections: false };
const COMPROMISED = /the key of root CA [0-9a-f]{16} was declared compromised/;
const [old, next] = [await createAuthority(), await createAuthority()];

function distrusting({ ca }: CertificateIssuer): ReadonlyMap<string, number> {
  return new Map(listRootNames(ca).map((name) => [name, DISTRUSTED_BEFORE_MS]));
}

/** Returns an agent in the middle of a rotation, and a function that opens a connection with a root's credential. */
function createAgent() {
  const bench = new GrantBench(NODES);
  bench.trust(old, next);
  const trust = (): string => old.ca + next.ca;
  const verifier = new StatementVerifier({ domain: DOMAIN, trust });
  const authenticator = new DialAuthenticator({
    domain: DOMAIN,
    leaf: 'berlin',
    trust,
    verifier,
    policy: bench.policy,
  });
  const authenticate = async (root: CertificateIssuer, by: 'certificate' | 'session' | 'publication') => {
    const session = SigningRegistry.of(root).session(
      by === 'publication' ? { login: 'published 80', only: 'db.berlin:80' } : {},
    );
    const { cert } = await root.issue({ kind: 'user', user: 'alice' }, 60_000);
    const certificates = pemToDer(cert).map((der) => Buffer.from(der));
    const userRequest =
      by === 'certificate'
        ? { who: { $case: 'certificate', value: { certificates } } as const }
        : buildSessionProof(session, { user: 'alice', leaf: 'berlin', ...DB });
    return authenticator.check({ userRequest, proxy: 'p1', ...DB, isOnSealedLane: by === 'certificate' });
  };
  return { bench, authenticate };
}

for (const by of ['certificate', 'session', 'publication'] as const) {
  test(`a connection by a ${by} of the old root outlives a planned rotation, but not the distrust`, async () => {
    const { bench, authenticate } = createAgent();
    await bench.sign({ ...ALL, signedBy: next });
    const open = async (root: CertificateIssuer): Promise<readonly string[]> => {
      const requester = await authenticate(root, by);
      assert.ok(requester.kind === 'requester');
      return bench.open({ ...DB, requester });
    };
    const [ofOld, ofNext] = [await open(old), await open(next)];
    bench.trust(next);
    await bench.sign({ ...ALL, signedBy: next });
    assert.deepEqual([ofOld, ofNext], [[], []]);
    await bench.sign({ ...ALL, signedBy: next, revoked: distrusting(old) });
    assert.match(ofOld.join(), COMPROMISED);
    assert.deepEqual(ofNext, []);
    const again = await authenticate(old, by);
    assert.match(again.kind === 'refused' ? again.detail : 'allowed', COMPROMISED);
  });
}

test("a user's revocation closes a connection of the user's restricted session, but not a visitor's", async () => {
  const { bench, authenticate } = createAgent();
  await bench.sign({ ...ALL, signedBy: next });
  const visitor = await authenticate(next, 'publication');
  const ends = [visitor, { ...visitor, login: '1-alice' }].map((requester) => bench.open({ ...DB, requester }));
  const [ofVisitor, ofUser] = await Promise.all(ends);
  await bench.sign({ ...ALL, signedBy: next, revoked: new Map([['user/alice', Date.now() + 1_000]]) });
  assert.deepEqual([ofVisitor.length, ofUser.length], [0, 1]);
});

test('a policy that the old key signed ends with its root, whatever its revision, and so does what only it allowed', async () => {
  const { bench } = createAgent();
  await bench.sign({ ...ALL, signedBy: old, revision: 2n ** 52n });
  const [db, web] = [await bench.open(DB), await bench.open(WEB)];
  bench.trust(next);
  const meanwhile = await bench.issue(DB);
  assert.equal(meanwhile.kind === 'refused' && meanwhile.cause, 'no-policy');
  const genuine = { cutOpenConnections: false, signedBy: next, revoked: distrusting(old) };
  await bench.sign({ ...genuine, rules: [{ nodes: ['web'] }] });
  assert.deepEqual([db.length, web.length], [1, 0]);
  assert.equal((await bench.issue(WEB)).kind, 'granted');
  await bench.sign({ ...genuine, rules: [] });
  assert.deepEqual(web, [], 'a trusted policy has allowed it, so cutOpenConnections applies again');
});

test('a root counts as distrusted only once it has left the trust bundle', async () => {
  const { bench } = createAgent();
  const refusal = async (root: CertificateIssuer): Promise<string | undefined> => {
    const [certificate] = pemToDer((await root.issue({ kind: 'proxy', proxy: 'p1' }, 60_000)).cert);
    return bench.policy.refusal({ uris: [`spiffe://${DOMAIN}/proxy/p1`], notBeforeMs: Date.now(), certificate });
  };
  await bench.sign({ ...ALL, signedBy: old, revoked: distrusting(next) });
  assert.equal(await refusal(next), undefined);
  await bench.sign({ ...ALL, signedBy: next, revoked: distrusting(old) });
  assert.equal(await refusal(old), undefined);
  bench.trust(next);
  assert.match((await refusal(old)) ?? '', COMPROMISED);
  assert.equal(await refusal(next), undefined);
});
