import assert from 'node:assert/strict';
import { test } from 'node:test';
import { encodeRecord, CertificateIssuer, makeRoot } from '@xylem/trust/pki';
import { StatementError, StatementSigner, StatementVerifier } from '@xylem/trust/tokens';
import type { LeafPolicy } from '@xylem/trust/tokens';
import type { Policy, Rule } from '@xylem/trust/policy';
import type { AccessSnapshot } from './active-policy.ts';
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

function rulesOf(policy: Partial<Policy>, groups: AccessSnapshot['groups'] = new Map()): AccessSnapshot {
  return {
    version: 3,
    policy: { groups: new Map(), admins: [], rules: [], cutOpenConnections: true, ...policy },
    canonical: '',
    groups,
    published: new Map(),
  };
}

/** Leaf policies over records that tests change, and what agents would read in them. */
async function signing(rules: AccessSnapshot) {
  const authority = new CertificateIssuer({ domain: DOMAIN, root: await makeRoot(DOMAIN) });
  const signer = new StatementSigner({ issuer: () => authority });
  const verifier = new StatementVerifier({ domain: DOMAIN, trust: () => authority.ca });
  const store = { rules, records: [] as readonly string[], behindMs: 0, revision: 7n, now: 0 };
  const policies = new LeafPolicySigner({
    signer,
    policy: {
      get rules() {
        return store.rules;
      },
    },
    mirror: {
      under: () => store.records,
      get behindMs() {
        return store.behindMs;
      },
      get revision() {
        return store.revision;
      },
    },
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

test('a leaf cluster gets its own part of the policy, with the groups that the registry keeps', async () => {
  const rules = rulesOf({ rules: [rule('here', 'berlin'), rule('there', 'tokyo')] }, new Map([['alice', ['dba']]]));
  const { read } = await signing(rules);
  const { policy, policyVersion, revision, leaf } = await read('berlin');
  assert.deepEqual([leaf, policyVersion, revision], ['berlin', 3, 7n]);
  assert.deepEqual(
    policy.rules.map(({ name }) => name),
    ['here'],
  );
  assert.deepEqual(policy.groups, new Map([['dba', ['alice']]]));
});

test('users, logins and root proxies that were revoked are in it, and no other identities', async () => {
  const { store, read } = await signing(rulesOf({}));
  store.records = [revoked('user/alice', 5), revoked('leaf/berlin/agent/a1', 6), revoked('proxy/p1', 7)];
  assert.deepEqual(
    (await read('berlin')).revoked,
    new Map([
      ['proxy/p1', 7],
      ['user/alice', 5],
    ]),
  );
});

test('root proxies that ask within a minute get the same statement, until something changes', async () => {
  const { store, policies } = await signing(rulesOf({}));
  const first = policies.get('berlin');
  store.now += MINUTE_MS - 1;
  assert.deepEqual(policies.get('berlin'), { ...first, validMs: first.validMs - MINUTE_MS + 1 });
  store.records = [revoked('user/alice', 5)];
  assert.notEqual(policies.get('berlin').statement, first.statement);
});

test('a registry that has lost the store signs for what is left of the 15 minutes, and then nothing', async () => {
  const { store, policies } = await signing(rulesOf({}));
  store.behindMs = 10 * MINUTE_MS;
  assert.equal(policies.get('berlin').validMs, 5 * MINUTE_MS);
  store.behindMs = 15 * MINUTE_MS;
  assert.deepEqual(policies.get('tokyo'), { statement: '', validMs: 0 });
});

test('10,000 users in the groups of one leaf cluster fit in; a policy that does not fit says what to do', async () => {
  const members = (count: number): readonly string[] =>
    Array.from({ length: count }, (_, index) => `person.${index.toString(36)}@example.com`);
  const { store, read, policies } = await signing(
    rulesOf({ rules: [rule('here', 'berlin')], groups: new Map([['dba', members(10_000)]]) }),
  );
  assert.equal((await read('berlin')).policy.groups.get('dba')?.length, 10_000);
  store.rules = rulesOf({ rules: [rule('here', 'berlin')], groups: new Map([['dba', members(60_000)]]) });
  assert.throws(
    () => policies.get('berlin'),
    (error) => error instanceof StatementError && /groups and patterns/.test(error.message),
  );
});
