import assert from 'node:assert/strict';
import { test } from 'node:test';
import { REVOCATION_FLOOR, loginRevocationName, encodeRecord, CertificateIssuer, createRootCa } from '@xylem/pki';
import { StatementError, StatementSigner, StatementVerifier } from '@xylem/pki/statements';
import type { LeafPolicy } from '@xylem/pki/statements';
import type { Policy, Rule } from '@xylem/policy';
import type { AccessSnapshot } from '../policy/active-policy.ts';
import { LeafPolicySigner } from './leaf-policies.ts';

const DOMAIN = 'xylem.internal';
const MINUTE_MS = 60_000;

const rule = (name: string, leaf: string): Rule => ({
  name,
  effect: 'allow',
  subjects: [{ kind: 'group', group: 'dba' }],
  leaves: [leaf],
  targets: [{ node: 'db', ports: [5432] }],
});

function waitForRules(policy: Partial<Policy>, groups: AccessSnapshot['groups'] = new Map()): AccessSnapshot {
  return {
    version: 3,
    policy: { groups: new Map(), admins: [], rules: [], cutOpenConnections: true, ...policy },
    appsWithOptions: '',
    groups,
    userLogins: new Map(),
    published: new Map(),
  };
}

/** Creates a signer over mutable records, with a helper that decodes its statements as an agent would. */
async function signing(rules: AccessSnapshot) {
  const authority = new CertificateIssuer({ domain: DOMAIN, root: await createRootCa(DOMAIN) });
  const signer = new StatementSigner({ issuer: () => authority });
  const verifier = new StatementVerifier({ domain: DOMAIN, trust: () => authority.ca });
  const store = { rules, records: [] as readonly string[], behindMs: 0, revision: 7n, now: 0 };
  const policies = new LeafPolicySigner({
    signer,
    shares: { bySite: new Map() },
    policy: {
      get rules() {
        return store.rules;
      },
    },
    mirror: {
      get: () => undefined,
      under: () => store.records,
      get behindMs() {
        return store.behindMs;
      },
      get revision() {
        return store.revision;
      },
    },
    userTtlMs: 720 * MINUTE_MS,
    now: () => store.now,
  });
  const read = async (leaf: string): Promise<LeafPolicy> => {
    const verdict = await verifier.leafPolicy(policies.get(leaf).statement);
    assert.ok(verdict.kind === 'verified');
    return verdict.content;
  };
  return { store, policies, read };
}

const revoked = (identity: string, beforeMs: number): string => encodeRecord({ identity, beforeMs, reason: '' });

test('a leaf cluster gets only its part of the policy, including stored group memberships', async () => {
  const rules = waitForRules(
    { rules: [rule('here', 'berlin'), rule('there', 'tokyo')] },
    new Map([['alice', ['dba']]]),
  );
  const { read } = await signing(rules);
  const { policy, policyVersion, revision, leaf } = await read('berlin');
  assert.deepEqual([leaf, policyVersion, revision], ['berlin', 3, 7n]);
  assert.deepEqual(
    policy.rules.map(({ name }) => name),
    ['here'],
  );
  assert.deepEqual(policy.groups, new Map([['dba', ['alice']]]));
});

test('a leaf policy lists revoked users, logins and root proxies, but no other identities', async () => {
  const { store, read } = await signing(waitForRules({}));
  store.records = [revoked('user/alice', 5), revoked('leaf/berlin/agent/a1', 6), revoked('proxy/p1', 7)];
  assert.deepEqual(
    (await read('berlin')).revoked,
    new Map([
      ['proxy/p1', 7],
      ['user/alice', 5],
    ]),
  );
});

test('a statement is cached for a minute unless its inputs change', async () => {
  const { store, policies } = await signing(waitForRules({}));
  const first = policies.get('berlin');
  store.now += MINUTE_MS - 1;
  assert.deepEqual(policies.get('berlin'), { ...first, validMs: first.validMs - MINUTE_MS + 1 });
  store.records = [revoked('user/alice', 5)];
  assert.notEqual(policies.get('berlin').statement, first.statement);
});

test('while the store is unreachable, statements are signed only for the rest of the 15 minutes', async () => {
  const { store, policies } = await signing(waitForRules({}));
  store.behindMs = 10 * MINUTE_MS;
  assert.equal(policies.get('berlin').validMs, 5 * MINUTE_MS);
  store.behindMs = 15 * MINUTE_MS;
  assert.deepEqual(policies.get('tokyo'), { statement: '', validMs: 0 });
});

test('a leaf policy holds 10,000 group members, and an oversized one fails with a remedy', async () => {
  const members = (count: number): readonly string[] =>
    Array.from({ length: count }, (_, index) => `person.${index.toString(36)}@example.com`);
  const { store, read, policies } = await signing(
    waitForRules({ rules: [rule('here', 'berlin')], groups: new Map([['dba', members(10_000)]]) }),
  );
  assert.equal((await read('berlin')).policy.groups.get('dba')?.length, 10_000);
  store.rules = waitForRules({ rules: [rule('here', 'berlin')], groups: new Map([['dba', members(60_000)]]) });
  assert.throws(
    () => policies.get('berlin'),
    (error) => error instanceof StatementError && /groups and patterns/.test(error.message),
  );
});

test('a cached policy is signed again after the wall clock has jumped', async (t) => {
  const { policies } = await signing(waitForRules({ rules: [rule('here', 'berlin')] }, new Map()));
  const { statement } = policies.get('berlin');
  assert.equal(policies.get('berlin').statement, statement);
  t.mock.timers.enable({ apis: ['Date'], now: Date.now() + 20 * 60_000 });
  assert.notEqual(policies.get('berlin').statement, statement);
});

test("a root proxy's first request costs no signature until the unchanged policy is due for renewal", async () => {
  const { store, policies } = await signing(waitForRules({}));
  const { statement } = policies.get('berlin');
  store.now += 4 * MINUTE_MS;
  assert.deepEqual(policies.get('berlin', 'current', true), {
    statement,
    validMs: 11 * MINUTE_MS,
    ageMs: 4 * MINUTE_MS,
  });
  store.now += MINUTE_MS;
  assert.notEqual(policies.get('berlin', 'current', true).statement, statement);
});

test('the revocation list is signed once per change, and not after 15 minutes without the store', async () => {
  const { store, policies } = await signing(waitForRules({}));
  const first = policies.getRevocationList();
  assert.deepEqual(policies.getRevocationList(), first);
  store.records = [revoked('user/alice', 5)];
  assert.notEqual(policies.getRevocationList().statement, first.statement);
  store.now = store.behindMs = 15 * MINUTE_MS;
  assert.equal(policies.getRevocationList().validMs, 0);
});

test('a leaf policy covers every revoked certificate, however many there are, and as few others as it can', async () => {
  const { store, read } = await signing(waitForRules({}));
  const nowMs = Date.now();
  const many = (count, make) => Array.from({ length: count }, (_, at) => make(at));
  const user = (name, ageMs) => ({ name, identity: `user/${name}`, issuedAtMs: nowMs - ageMs });
  const logout = (name, ageMs) => ({
    ...user(name, ageMs),
    identity: loginRevocationName(`user/${name}`, nowMs - ageMs),
  });
  const floodOf = (name) => many(1_500, (at) => logout(name, (at + 1) * 1_000));
  const disabled = (name, ageMs = 0) => many(1_500, (at) => user(`${name}${at}`, ageMs + at));
  // `isExact` means that no floor is needed, so agents of every release refuse all, and `spares` that others go on.
  for (const [name, records, isExact, spares] of [
    ['a few', [user('ada', 0), logout('bob', 0)], true, true],
    ['logouts of one user', [...floodOf('eve'), user('ada', 600 * MINUTE_MS)], true, true],
    ['logouts after a reset', [...floodOf('eve'), user('eve', 600 * MINUTE_MS)], true, true],
    ['three logouts each', many(1_500, (at) => logout(`u${at % 500}`, at * 1_000)), true, true],
    ['users who left last week', [...disabled('u', 10_000 * MINUTE_MS), logout('bob', 0)], false, true],
    ['users who left today', disabled('u'), false, false],
    ['long names', disabled('u'.repeat(90)), false, false],
    ['logouts under a truncated name', floodOf('e'.repeat(120)), false, false],
  ]) {
    const proxy = { identity: 'proxy/p1', issuedAtMs: 0 };
    store.records = records
      .concat(proxy)
      .map(({ identity, issuedAtMs }) => encodeRecord({ identity, beforeMs: issuedAtMs + 1, reason: '' }));
    const { revoked: listed } = await read('berlin');
    const isRefused = ({ name: holder, identity, issuedAtMs }) =>
      [identity, `user/${holder}`, REVOCATION_FLOOR].some((each) => issuedAtMs < (listed.get(each) ?? 0));
    const found = [records.every(isRefused), listed.has('proxy/p1'), listed.size <= 1_000];
    assert.deepEqual(found, [true, true, true], name);
    assert.deepEqual(
      [!listed.has(REVOCATION_FLOOR), !isRefused(user('zoe', 700 * MINUTE_MS))],
      [isExact, spares],
      name,
    );
  }
});
