import assert from 'node:assert/strict';
import { test } from 'node:test';
import { status as Status } from '@grpc/grpc-js';
import { CertificateIssuer, createRootCa } from '@xylem/pki';
import { StatementSigner, StatementVerifier } from '@xylem/pki/statements';
import { GrantIssuer } from './grant-issuer.ts';
import type { GrantIssuerDeps } from './grant-issuer.ts';

const DOMAIN = 'xylem.internal';
const HOUR_MS = 3_600_000;
const KEY = Buffer.alloc(91, 7);

async function opened(changes: Partial<GrantIssuerDeps> = {}) {
  const authority = new CertificateIssuer({ domain: DOMAIN, root: await createRootCa(DOMAIN) });
  const signer = new StatementSigner({ issuer: () => authority });
  const verifier = new StatementVerifier({ domain: DOMAIN, trust: () => authority.ca });
  const problems: string[] = [];
  const permission = new GrantIssuer({
    signer,
    verifier,
    refusal: () => undefined,
    findUserState: () => undefined,
    leafPolicies: {
      get: () => ({ statement: 'signed', validMs: 1 }),
      findCutoffMs: () => 0,
      isEndedShare: () => false,
    },
    ready: async () => true,
    published: () => undefined,
    findApp: () => undefined,
    findAppAccessEnd: () => Infinity,
    mfaSessions: { peek: () => 0, read: async () => 0 },
    signAssertion: async (user, app) => `${user} at ${app}`,
    onProblem: (detail) => problems.push(detail),
    now: () => 0,
    ...changes,
  });
  const token = (lifetimeMs = HOUR_MS / 2, ageMs = 0, by?: 'ssh-key'): string =>
    signer.accessToken({ user: 'alice', domain: DOMAIN, login: 'l1', by }, lifetimeMs, Date.now() - ageMs);
  return { permission, verifier, token, problems };
}

test('a session is bound to the user, the calling root proxy and its key, and lasts 15 minutes', async () => {
  const { permission, verifier, token } = await opened();
  const { statement, validMs } = await permission.session(
    { accessToken: token(), key: KEY, app: '', published: '' },
    'p1',
  );
  const verdict = await verifier.session(statement);
  assert.ok(verdict.kind === 'verified');
  const { user, proxy, login, key } = verdict.content;
  assert.deepEqual({ user, proxy, login, key }, { user: 'alice', proxy: 'p1', login: 'l1', key: KEY });
  assert.equal(validMs, 900_000);
});

test('a session for a published service is no older than the cutoff that agents have for its user', async () => {
  const one = { at: '20022', user: 'ci', leaf: 'berlin', node: 'web', port: 22, loginAtMs: 2_000 };
  for (const [cutoffMs, expected] of [
    [1_000, 2_000],
    [3_000, 3_000],
  ]) {
    const { permission, verifier } = await opened({
      published: () => one,
      leafPolicies: { findCutoffMs: () => cutoffMs },
    });
    const { statement } = await permission.session({ accessToken: '', key: KEY, app: '', published: one.at }, 'p1');
    assert.equal((await verifier.session(statement)).content.loginAtMs, expected);
  }
});

test('a session for a published service allows only that service', async () => {
  const one = { at: '25565', user: 'alice', leaf: 'berlin', node: 'game', port: 25_565, sinceMs: 1_000, loginAtMs: 0 };
  const published = (at: string) => (at === one.at ? one : undefined);
  const { permission, verifier } = await opened({ published });
  const asked = { accessToken: '', key: KEY, app: '', published: one.at };
  const verdict = await verifier.session((await permission.session(asked, 'p1')).statement);
  assert.ok(verdict.kind === 'verified');
  assert.deepEqual([verdict.content.user, verdict.content.only], ['alice', 'game.berlin:25565']);
  const denied = { code: Status.PERMISSION_DENIED };
  await assert.rejects(permission.session({ ...asked, published: '1' }, 'p1'), denied);
});

test('a session expires no later than its access token', async () => {
  const { permission, token } = await opened();
  const { validMs } = await permission.session({ accessToken: token(60_000), key: KEY, app: '', published: '' }, 'p1');
  assert.ok(validMs > 50_000 && validMs <= 60_000, `${validMs} ms`);
});

test("an app's session and assertion expire no later than the access to the app", async () => {
  for (const [leftMs, leastMs, mostMs] of [
    [Infinity, 900_000, 900_000],
    [60_000, 50_000, 60_000],
    [10, 1_000, 1_000],
  ]) {
    const endMs = Date.now() + leftMs;
    const signAssertion = async (_user, _app, lifetimeMs) => String(lifetimeMs);
    const { permission, token } = await opened({ findAppAccessEnd: () => endMs, signAssertion });
    const request = { accessToken: token(), key: KEY, app: 'wiki.example', published: '' };
    const { validMs, assertion } = await permission.session(request, 'p1');
    assert.ok(validMs >= leastMs && validMs <= mostMs && Number(assertion) === validMs, `${validMs} ms`);
  }
});

test('no session is issued for an invalid token or a revoked user', async () => {
  const { permission } = await opened();
  const denied = { code: Status.PERMISSION_DENIED };
  await assert.rejects(permission.session({ accessToken: 'a.b.c', key: KEY, app: '', published: '' }, 'p1'), denied);
  const refusal = (identity: string): string | undefined => (identity === 'user/alice' ? 'revoked' : undefined);
  const { permission: strict, token } = await opened({ refusal });
  await assert.rejects(strict.session({ accessToken: token(), key: KEY, app: '', published: '' }, 'p1'), denied);
});

test('nothing is signed for a request without a key or a valid name, or before the records are loaded', async () => {
  const { permission, token } = await opened();
  const invalid = { code: Status.INVALID_ARGUMENT };
  await assert.rejects(
    permission.session({ accessToken: token(), key: Buffer.alloc(0), app: '', published: '' }, 'p1'),
    invalid,
  );
  await assert.rejects(
    permission.session({ accessToken: token(), key: Buffer.alloc(1_000), app: '', published: '' }, 'p1'),
    invalid,
  );
  await assert.rejects(permission.leafPolicy({ leaf: '*' }, 'p1'), invalid);
  const early = await opened({ ready: async () => false });
  const later = { code: Status.FAILED_PRECONDITION };
  await assert.rejects(
    early.permission.session({ accessToken: early.token(), key: KEY, app: '', published: '' }, 'p1'),
    later,
  );
  await assert.rejects(early.permission.leafPolicy({ leaf: 'berlin' }, 'p1'), later);
});

test('a failure to sign a leaf policy is reported', async () => {
  const leafPolicies = {
    isEndedShare: () => false,
    get: () => {
      throw new Error('it is too long');
    },
  };
  const { permission, problems } = await opened({ leafPolicies });
  await assert.rejects(permission.leafPolicy({ leaf: 'berlin' }, 'p1'), { code: Status.FAILED_PRECONDITION });
  assert.match(problems.join(), /berlin, so dials to it will fail: it is too long/);
});

test('a root proxy that exceeds the rate limit is throttled without affecting others', async () => {
  const { permission } = await opened();
  const ask = (proxy: string) => permission.leafPolicy({ leaf: 'berlin' }, proxy);
  await assert.rejects(
    async () => {
      for (let times = 0; times < 20_000; times += 1) await ask('p1');
    },
    { code: Status.RESOURCE_EXHAUSTED },
  );
  assert.deepEqual(await ask('p2'), { statement: 'signed', validMs: 1 });
});

test('a batch of leaf policies ends before a failure, and at its limits', async () => {
  const get = (leaf: string) => ({
    statement: leaf.repeat(leaf === 'big' ? 30_000 : 1),
    validMs: leaf === 'x' ? 0 : 1,
  });
  const { permission } = await opened({ leafPolicies: { get, isEndedShare: () => false } });
  for (const [leaves, answered] of [
    [['a', 'b'], 2],
    [['a', 'x', 'b'], 1],
    [['a', 'not a name', 'b'], 1],
    [['big', 'big', 'a'], 2],
    [Array.from({ length: 65 }, () => 'a'), 64],
  ] as const) {
    const { responses } = await permission.leafPolicies({ requests: leaves.map((leaf) => ({ leaf })) }, 'p1');
    assert.deepEqual(responses, leaves.slice(0, answered).map(get));
  }
});

test("A262: an expired token opens only the upstream of an app with a signInTtl, and only from the app's cookie", async () => {
  const upstream = { leaf: 'berlin', node: 'web', port: 80 };
  const apps = { lasting: { ...upstream, signInTtlMs: 48 * HOUR_MS }, plain: upstream };
  const extend = async (_user, _issuedAtMs, _host, untilMs) => untilMs;
  for (const [
    name,
    expected,
    { ageH = 24, limitH = Infinity, by, extendForApp = extend, refusal = () => undefined, ...changes },
  ] of [
    ['within the signInTtl', 'web.berlin:80', {}],
    ['before the token expires', 'any target', { ageH: 0 }],
    ['after the signInTtl', 'refused', { ageH: 49 }],
    ['after a shorter signInTtl that the app has had since', 'refused', { limitH: 23 }],
    ['in a header', 'refused', { isFromCookie: false }],
    ['for another app', 'refused', { app: 'plain' }],
    ['for no app', 'refused', { app: '' }],
    ['from an SSH key', 'refused', { by: 'ssh-key' }],
    ['of a revoked user', 'refused', { refusal: () => 'revoked' }],
    ['of a login that was not extended', 'refused', { extendForApp: async () => 0 }],
    ['without a store', 'any target', { ageH: 0, extendForApp: () => Promise.reject(new Error('down')) }],
  ]) {
    const findSignInLimitMs = () => limitH * HOUR_MS;
    const deps = { findApp: (host) => apps[host], findSignInLimitMs, loginStore: { extendForApp }, refusal };
    const { permission, verifier, token } = await opened(deps);
    const accessToken = token(HOUR_MS, ageH * HOUR_MS, by);
    const request = { accessToken, key: KEY, app: 'lasting', published: '', isFromCookie: true, ...changes };
    const seen = await permission.session(request, 'p1').then(
      async ({ statement }) => (await verifier.session(statement)).content.only ?? 'any target',
      (error) => (error.code === Status.PERMISSION_DENIED ? 'refused' : error),
    );
    assert.equal(seen, expected, name);
  }
});
