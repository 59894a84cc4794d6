import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { decideJoin, resolveJoinIdentity, planJoin } from './join.ts';
import type { CertificateGrant, TokenJoinRequest, EnrolmentRejection } from './join.ts';
import { tokenKey } from './store-keys.ts';
import { encodeRecord } from './records.ts';
import { planRevocation } from './renew.ts';
import { FakeRecordStore } from '../testing/records.ts';
import type { TokenRecord } from './types.ts';

const NOW = 1_790_000_000_000;
const HOUR_MS = 3_600_000;
const TOKEN: TokenRecord = {
  hash: 'ab'.repeat(32),
  role: 'agent',
  leaf: 'berlin',
  name: '',
  expiresAtMs: NOW + 600_000,
  createdBy: 'user/admin@r1',
  used: undefined,
};
const ASK: TokenJoinRequest = { role: 'agent', leaf: undefined, name: 'a1', key: 'k1' };
const FACTS = { issuedAtMs: NOW, notAfterMs: NOW + HOUR_MS, root: 'root', trust: 1, address: '10.0.0.1' };

function withToken(change: Partial<TokenRecord> = {}): FakeRecordStore {
  const records = new FakeRecordStore();
  records.put(tokenKey(TOKEN.hash), encodeRecord({ ...TOKEN, ...change }));
  return records;
}

function decide(records: FakeRecordStore, ask: TokenJoinRequest, nowMs = NOW): CertificateGrant | EnrolmentRejection {
  const token = records.token(TOKEN.hash);
  const name = token.record === undefined ? undefined : resolveJoinIdentity(token.record, ask);
  const identity = name === undefined ? undefined : records.identity(name);
  return decideJoin(ask, token, identity, nowMs);
}

/** Reads, decides and commits a join. Returns the result or the reason for rejection. */
function join(
  records: FakeRecordStore,
  ask: TokenJoinRequest,
  nowMs = NOW,
): CertificateGrant | EnrolmentRejection | 'conflict' {
  const decision = decide(records, ask, nowMs);
  if (decision.kind === 'refused') return decision;
  const token = records.token(TOKEN.hash);
  const plan = planJoin(decision, token, records.identity(decision.identity), { ...FACTS, key: ask.key });
  return records.commit(plan) ? decision : 'conflict';
}

function codeOf(decision: CertificateGrant | EnrolmentRejection | 'conflict'): string {
  return decision === 'conflict' ? decision : decision.kind === 'refused' ? decision.code : 'granted';
}

test('A4: a token grants its intended identity only once', () => {
  const records = withToken();
  assert.deepEqual(join(records, ASK), {
    kind: 'granted',
    identity: 'leaf/berlin/agent/a1',
    generation: 1,
    repeat: false,
  });
  assert.equal(codeOf(join(records, { ...ASK, name: 'a2', key: 'k2' })), 'token-refused');
  assert.equal(codeOf(join(records, { ...ASK, key: 'k2' })), 'token-refused');
  assert.equal(records.identity('leaf/berlin/agent/a1').record?.key, 'k1');
});

test('A4: a used token can be retried with the same key until it expires', () => {
  const records = withToken();
  join(records, ASK);
  assert.deepEqual(join(records, ASK), {
    kind: 'granted',
    identity: 'leaf/berlin/agent/a1',
    generation: 1,
    repeat: true,
  });
  assert.equal(codeOf(decide(records, ASK, TOKEN.expiresAtMs)), 'token-refused');
});

test('A4: rejects a token that is unknown, expired, or for another role, leaf cluster, name or address', () => {
  assert.equal(codeOf(decide(new FakeRecordStore(), ASK)), 'token-refused');
  assert.equal(codeOf(decide(withToken(), ASK, TOKEN.expiresAtMs)), 'token-refused');
  assert.equal(codeOf(decide(withToken(), { ...ASK, leaf: 'tokyo' })), 'token-mismatch');
  assert.equal(codeOf(decide(withToken(), { ...ASK, role: 'proxy' })), 'token-mismatch');
  assert.equal(codeOf(decide(withToken({ name: 'a9' }), ASK)), 'token-mismatch');
  for (const name of ['enrol', 'registry', 'join']) {
    const ask = { ...ASK, role: 'proxy', name } as const;
    assert.equal(codeOf(decide(withToken({ role: 'proxy', leaf: '' }), ask)), 'invalid', name);
  }
});

test('a mismatched request does not consume the token', () => {
  const records = withToken();
  assert.equal(codeOf(join(records, { ...ASK, leaf: 'tokyo' })), 'token-mismatch');
  assert.equal(codeOf(join(records, ASK)), 'granted');
});

test('a name in use can be reused only with a token bound to it, or after its certificate expires', () => {
  const records = withToken();
  join(records, ASK);
  const again = { ...ASK, key: 'k2' };
  records.put(tokenKey(TOKEN.hash), encodeRecord(TOKEN));
  assert.equal(codeOf(join(records, again)), 'name-taken');
  records.put(tokenKey(TOKEN.hash), encodeRecord({ ...TOKEN, expiresAtMs: NOW + 3 * HOUR_MS }));
  assert.equal(codeOf(decide(records, again, NOW + HOUR_MS)), 'granted');
  records.put(tokenKey(TOKEN.hash), encodeRecord({ ...TOKEN, name: 'a1' }));
  const decision = join(records, again);
  assert.ok(decision !== 'conflict' && decision.kind === 'granted');
  assert.equal(decision.generation, 2);
});

test('a revoked identity can rejoin only with a token bound to its name', () => {
  const records = withToken();
  join(records, ASK);
  const name = 'leaf/berlin/agent/a1';
  assert.ok(records.commit(planRevocation(name, records.identity(name), 'lost', NOW + 1, HOUR_MS)));
  assert.equal(records.revocation(name)?.beforeMs, NOW + 1);
  assert.equal(codeOf(join(records, ASK)), 'token-refused', 'the answer that was given is not given again');
  const again = { ...ASK, key: 'k2' };
  records.put(tokenKey(TOKEN.hash), encodeRecord({ ...TOKEN, expiresAtMs: NOW + 3 * HOUR_MS }));
  assert.equal(codeOf(join(records, again, NOW + 2 * HOUR_MS)), 'name-taken');
  records.put(tokenKey(TOKEN.hash), encodeRecord({ ...TOKEN, name: 'a1' }));
  assert.equal(codeOf(join(records, again)), 'granted');
  assert.equal(records.identity(name).record?.revoked, undefined);
});

test('A4: exactly one of any number of interleaved uses of a token succeeds', async () => {
  const uses = fc.array(fc.record({ name: fc.constantFrom('a1', 'a2', 'a3'), key: fc.uuid() }), {
    minLength: 2,
    maxLength: 12,
  });
  await fc.assert(
    fc.property(uses, fc.iterator(fc.nat(), { minLength: Infinity }), (wishes, chances) => {
      const records = withToken();
      // Each use of the token reads, decides and writes. All reads may happen before any write.
      const running = wishes.map(({ name, key }) => stepsOf(records, { ...ASK, name, key }));
      const granted: CertificateGrant[] = [];
      while (running.length > 0) {
        const chance = chances.next().value;
        const index = (typeof chance === 'number' ? chance : 0) % running.length;
        const step = running[index]?.next();
        if (step?.done !== true) continue;
        if (step.value.kind === 'granted') granted.push(step.value);
        running.splice(index, 1);
      }
      assert.equal(granted.filter(({ repeat }) => !repeat).length, 1);
      const [winner] = granted;
      assert.equal(records.token(TOKEN.hash).record?.used?.identity, winner?.identity);
    }),
    { numRuns: 300 },
  );
});

/** Mirrors the registry: records may change between the read and the commit. */
function* stepsOf(
  records: FakeRecordStore,
  ask: TokenJoinRequest,
): Generator<void, CertificateGrant | EnrolmentRejection> {
  for (;;) {
    const token = records.token(TOKEN.hash);
    yield;
    const name = token.record === undefined ? undefined : resolveJoinIdentity(token.record, ask);
    const identity = name === undefined ? undefined : records.identity(name);
    yield;
    const decision = decideJoin(ask, token, identity, NOW);
    if (decision.kind === 'refused' || identity === undefined) {
      assert.equal(decision.kind, 'refused');
      return decision;
    }
    if (records.commit(planJoin(decision, token, identity, { ...FACTS, key: ask.key }))) return decision;
  }
}
