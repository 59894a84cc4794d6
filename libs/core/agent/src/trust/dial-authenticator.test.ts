import assert from 'node:assert/strict';
import { createPrivateKey, generateKeyPairSync } from 'node:crypto';
import { test } from 'node:test';
import { REVOCATION_FLOOR, listRootNames, loginId, pemToDer } from '@xylem/pki';
import { endorseDelegation } from '@xylem/pki/signers';
import { StatementSigner, StatementVerifier, signDial, unsignedDial } from '@xylem/pki/statements';
import { createAuthority } from '../testing/grants.ts';
import { SigningRegistry, buildSessionProof } from '../testing/registry.ts';
import { DialAuthenticator, DialReplayCache } from './dial-authenticator.ts';

const DIAL = { user: 'alice', leaf: 'berlin', node: 'db', port: 22 };
const DELEGATION = { id: '000000000001', name: 'ci', untilMs: 5_000, scope: [] };
const [ca, otherCa] = [await createAuthority(), await createAuthority()];
const [alice, delegate, proxy] = await Promise.all(
  [
    { kind: 'user', user: 'alice' },
    { kind: 'delegate', user: 'alice', delegation: DELEGATION },
    { kind: 'proxy', proxy: 'p1' },
  ].map((identity) => ca.issue(identity, 3_600_000)),
);

function byCertificate({ cert, key } = alice, dial = DIAL, atMs = Date.now()) {
  const signature = signDial(createPrivateKey(key.reveal()), unsignedDial('p1', dial.port, atMs), dial);
  return { who: { $case: 'certificate', value: { certificates: pemToDer(cert) } }, signature };
}

function bySession(changes = {}, signer = ca, lifetimeMs?: number) {
  return buildSessionProof(SigningRegistry.of(signer).session(changes, lifetimeMs), DIAL);
}

const unsigned = (request: object, port = 22) => ({ ...request, signature: unsignedDial('p1', port) });
const outcome = ({ kind, cause }) => (kind === 'requester' ? 'accepted' : cause);

function createAgent({ revoked = '', nowMs = 0, trust = () => ca.ca, ...dial } = {}) {
  const options = { domain: ca.domain, leaf: 'berlin', trust };
  const policy = {
    currentTimeMs: () => nowMs,
    findRevocation: (issued) => issued.find(([name]) => name === revoked)?.[0],
  };
  const authenticator = new DialAuthenticator({ ...options, verifier: new StatementVerifier(options), policy });
  return (userRequest?: object) => authenticator.check({ ...DIAL, proxy: 'p1', userRequest, ...dial });
}

test('a second-factor proof counts only for the user, login and key for which a registry signed it', async () => {
  const own = {
    user: 'alice',
    login: loginId('alice', alice.issuedAtMs),
    key: alice.keyFingerprint,
    verifiedAtMs: 7_000,
  };
  const prove = (changes = {}, signer = ca) =>
    new StatementSigner({ issuer: () => signer }).mfa({ ...own, ...changes });
  const check = createAgent();
  for (const [name, mfaProof, expected] of [
    ['her own', prove(), 7_000],
    ['none', undefined, 0],
    ['another user', prove({ user: 'bob' }), 0],
    ['another login', prove({ login: '1-alice' }), 0],
    ['another key', prove({ key: delegate.keyFingerprint }), 0],
    ['another CA', prove({}, otherCa), 0],
  ])
    assert.equal((await check({ ...byCertificate(), mfaProof })).mfaAtMs, expected, name);
  const distrusting = createAgent({ trust: () => ca.ca + otherCa.ca, revoked: listRootNames(otherCa.ca)[0] });
  assert.equal(outcome(await distrusting({ ...byCertificate(), mfaProof: prove({}, otherCa) })), 'revoked');
});

test('a dial needs a valid credential and a signature for its own target', async () => {
  const otherKey = generateKeyPairSync('ed25519').publicKey.export({ type: 'spki', format: 'der' });
  for (const [name, request, expected, agent] of [
    ['certificate', byCertificate(), 'accepted'],
    ['only port', byCertificate(alice, { ...DIAL, port: 0 }), 'accepted'],
    ['no request', undefined, 'unasked'],
    ['no credential', {}, 'unasked'],
    ['no signature', { who: byCertificate().who }, 'unasked'],
    ['empty signature', unsigned(byCertificate()), 'invalid'],
    ['another node', byCertificate(), 'invalid', { node: 'web' }],
    ['old signature', byCertificate(alice, DIAL, 1), 'stale'],
    ['another CA', byCertificate(), 'invalid', { trust: () => otherCa.ca }],
    ['not a user', byCertificate(proxy), 'invalid', { isOnSealedLane: true }],
    ['sealed', { who: byCertificate().who }, 'accepted', { isOnSealedLane: true }],
    ['sealed, another port', unsigned(byCertificate(), 23), 'invalid', { isOnSealedLane: true }],
    ['revoked user', byCertificate(), 'revoked', { revoked: 'user/alice' }],
    ['certificate below the floor', byCertificate(), 'revoked', { revoked: REVOCATION_FLOOR }],
    ['session below the floor', bySession(), 'accepted', { revoked: REVOCATION_FLOOR }],
    ['delegation', byCertificate(delegate), 'accepted', { nowMs: 4_999 }],
    ['expired delegation', byCertificate(delegate), 'revoked', { nowMs: 5_000 }],
    ['revoked delegation', byCertificate(delegate), 'revoked', { revoked: `login/${DELEGATION.id}-alice` }],
    ['session', bySession(), 'accepted', { proxy: 'p2' }],
    ['session, another node', bySession(), 'invalid', { node: 'web' }],
    ['unsigned, own root proxy', unsigned(bySession()), 'accepted'],
    ['unsigned, another root proxy', unsigned(bySession()), 'invalid', { proxy: 'p2' }],
    ['session of another CA', bySession({}, otherCa), 'invalid'],
    ['session key of another type', unsigned(bySession({ key: otherKey })), 'invalid'],
    ['session of a revoked user', bySession(), 'revoked', { revoked: 'user/alice' }],
    ['session at a revoked root proxy', bySession(), 'revoked', { revoked: 'proxy/p1' }],
    ['publication', bySession({ only: 'db.berlin:22' }), 'accepted'],
    ['another publication', bySession({ only: 'db.berlin:80' }), 'invalid'],
  ])
    assert.equal(outcome(await createAgent(agent)(request)), expected, name);
});

test('a replay is refused, and a refusal names the user only if the user made the dial', async () => {
  const [check, request] = [createAgent({ revoked: 'user/alice' }), byCertificate()];
  const [first, second] = [await check(request), await check(request)];
  assert.deepEqual([first.requester.user, second.cause, second.requester], ['alice', 'replay', undefined]);
});

test("a full replay cache refuses dials, and a publication's visitors do not use its owner's share", async (t) => {
  const { mock } = t.mock.method(DialReplayCache.prototype, 'take', () => 'full');
  for (const only of [undefined, 'db.berlin:22'])
    assert.equal(outcome(await createAgent()(bySession({ only }))), 'full');
  assert.deepEqual(
    mock.calls.map((call) => call.arguments[2]),
    ['alice ', 'alice db.berlin:22'],
  );
});

test('a cached session ends when it expires, and within a minute of the removal of its CA', async (t) => {
  t.mock.timers.enable({ apis: ['Date'], now: Date.now() });
  t.mock.method(performance, 'now', () => Date.now());
  let trusted = ca;
  const check = createAgent({ trust: () => trusted.ca });
  const [short, long] = [unsigned(bySession({}, ca, 10_000)), unsigned(bySession())];
  for (const [waitMs, authority, request, expected] of [
    [60_000, ca, short, 'accepted'],
    [11_000, ca, short, 'stale'],
    [0, ca, long, 'accepted'],
    [59_999, otherCa, long, 'accepted'],
    [1, otherCa, long, 'invalid'],
  ] as const) {
    trusted = authority;
    t.mock.timers.tick(waitMs);
    assert.equal(outcome(await check(request)), expected, `after ${waitMs} ms`);
  }
});

test("a login's signature counts only on a sealed lane, and for a delegate only if the parent endorsed it", async () => {
  const endorse = (notAfterMs: number) =>
    endorseDelegation(pemToDer(delegate.cert)[0], alice.key.reveal(), { notAfterMs, signature: 's' });
  for (const [name, request, loginSignature, counts, isOnSealedLane = true] of [
    ['sealed', byCertificate(), 's'.repeat(8_192), true],
    ['too long', byCertificate(), 's'.repeat(8_193), false],
    ['none', byCertificate(), undefined, false],
    ['not sealed', byCertificate(), 's', false, false],
    ['session', bySession(), 's', false],
    ['endorsed', byCertificate(delegate), endorse(5_000), true],
    ['outlasts its parent', byCertificate(delegate), endorse(4_999), false],
    ['not endorsed', byCertificate(delegate), 's', false],
  ]) {
    const { kind, signed } = await createAgent({ isOnSealedLane })({ ...request, loginSignature });
    assert.deepEqual([kind, signed?.key], ['requester', counts ? alice.keyFingerprint : undefined], name);
  }
});

test("a delegate and a root proxy do not own the user's connections", async () => {
  const requesters = await Promise.all([byCertificate(), byCertificate(delegate), bySession()].map(createAgent()));
  const owners = requesters.map(({ owner }) => owner);
  assert.deepEqual(owners, ['user/alice', `login/${DELEGATION.id}-alice`, 'user/alice at proxy/p1']);
});

test('a used nonce stays unusable in the next process, even if it is dropped and the clock is set back', () => {
  for (const [laterMs, limit, expected] of [
    [150_000, 4, ['replay', 'replay']],
    [150_001, 4, ['stale', 'stale']],
    [0, 2, ['replay', 'stale']],
  ]) {
    let nowMs = 1_000;
    const clocks = { now: () => 0, wallNow: () => nowMs };
    const [first, next] = [new DialReplayCache(clocks), new DialReplayCache(clocks, limit)];
    const take = (cache: DialReplayCache) => ['a', 'b'].map((nonce) => cache.take(nonce, 1_000, 'alice'));
    take(first);
    nowMs += laterMs;
    next.restore(first.snapshot());
    nowMs = 1_000;
    assert.deepEqual(take(next), expected);
  }
});

test('a nonce is stored for as long as its signature is current', () => {
  let nowMs = 10_000;
  const cache = new DialReplayCache({ now: () => nowMs, wallNow: () => nowMs });
  assert.equal(cache.take('a', 70_000, 'alice'), 'new');
  nowMs += 150_000;
  assert.equal(cache.take('a', 70_000, 'alice'), 'replay');
  nowMs += 1_000;
  assert.deepEqual(cache.snapshot(), { floorMs: 70_000, seen: [] });
});
