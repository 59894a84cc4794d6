import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { identityKey, revocationKey } from './store-keys.ts';
import { decodeRevocation, encodeRecord } from './records.ts';
import { decideRenewal, planRenewal, planRevocation } from './renew.ts';
import { FakeRecordStore } from '../testing/records.ts';
import type { IdentityRecord } from './types.ts';

const NOW = 1_790_000_000_000;
const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
const ABSENCE_MS = 30 * DAY_MS;
const HALF_LIFE_MS = HOUR_MS / 2;
const NAME = 'leaf/berlin/agent/a1';

/** A machine with a key and a certificate. */
interface Holder {
  key: string;
  issuedAtMs: number;
  generation: number;
}

function joined(): { readonly records: FakeRecordStore; readonly holder: Holder } {
  const records = new FakeRecordStore();
  const record: IdentityRecord = {
    identity: NAME,
    generation: 1,
    key: 'k1',
    previousKey: '',
    issuedAtMs: NOW,
    notAfterMs: NOW + HOUR_MS,
    root: 'root',
    trust: 1,
    address: '10.0.0.1',
    revoked: undefined,
  };
  records.put(identityKey(NAME), encodeRecord(record));
  return { records, holder: { key: 'k1', issuedAtMs: NOW, generation: 1 } };
}

/** Performs one renewal as the registry does. The holder is updated unless the response is lost. */
function renew(records: FakeRecordStore, holder: Holder, key: string, nowMs: number, lost = false): string {
  const { issuedAtMs, generation } = holder;
  const shown = { key: holder.key, issuedAtMs, notAfterMs: issuedAtMs + HOUR_MS };
  const identity = records.identity(NAME);
  const revocation = records.revocation(NAME);
  const decision = decideRenewal(
    { identity: NAME, presented: shown, key, generation },
    identity,
    revocation,
    nowMs,
    ABSENCE_MS,
  );
  if (decision.kind === 'refused') return decision.code;
  const facts = { key, issuedAtMs: nowMs, notAfterMs: nowMs + HOUR_MS, root: 'root', trust: 1, address: '10.0.0.1' };
  assert.ok(records.commit(planRenewal(decision, identity, holder.key, facts)));
  if (!lost) Object.assign(holder, { key, issuedAtMs: nowMs, generation: decision.generation });
  return `generation ${decision.generation}`;
}

test('each renewal raises the generation', () => {
  const { records, holder } = joined();
  assert.equal(renew(records, holder, 'k2', NOW + 1), 'generation 2');
  assert.equal(renew(records, holder, 'k3', NOW + 2), 'generation 3');
});

test('a retry with the same key repeats a lost response', () => {
  const { records, holder } = joined();
  assert.equal(renew(records, holder, 'k2', NOW + 1, true), 'generation 2');
  assert.equal(renew(records, holder, 'k2', NOW + 2), 'generation 2');
  assert.equal(renew(records, holder, 'k3', NOW + 3), 'generation 3');
});

test('rejects a request that reuses the key of the presented certificate', () => {
  const { records, holder } = joined();
  assert.equal(renew(records, holder, 'k1', NOW + 1), 'invalid');
});

test('A6: an old key cannot renew, whatever generation it claims, and the newer key stays valid', () => {
  for (const claimed of [0, 1, 2, 3, 2 ** 50]) {
    const { records, holder } = joined();
    const thief = { ...holder, generation: claimed };
    assert.equal(renew(records, holder, 'k2', NOW + HALF_LIFE_MS), 'generation 2');
    assert.equal(renew(records, thief, 't2', NOW + HALF_LIFE_MS + 1), 'replaced');
    assert.equal(renew(records, holder, 'k3', NOW + 2 * HALF_LIFE_MS), 'generation 3');
    assert.equal(renew(records, thief, 't3', NOW + 2 * HALF_LIFE_MS + 1), 'replaced');
    assert.equal(records.revocation(NAME), undefined);
  }
});

test('an expired certificate renews within the grace period unless it was revoked', () => {
  const { records, holder } = joined();
  assert.equal(renew(records, { ...holder }, 'k2', NOW + HOUR_MS + ABSENCE_MS + 1), 'absent');
  assert.equal(renew(records, holder, 'k2', NOW + HOUR_MS + ABSENCE_MS), 'generation 2');
  const gone = joined();
  assert.ok(gone.records.commit(planRevocation(NAME, gone.records.identity(NAME), 'lost', NOW + 1, HOUR_MS)));
  const lapsed = { type: 'delete' as const, key: revocationKey(NAME) };
  assert.ok(gone.records.commit({ compares: [], steps: [lapsed] }));
  assert.equal(renew(gone.records, gone.holder, 'k2', NOW + 10 * DAY_MS), 'revoked');
});

test('a revoked machine is told the whole command for its token', () => {
  const { records, holder } = joined();
  const presented = { ...holder, notAfterMs: NOW + HOUR_MS };
  const revocation = { identity: NAME, beforeMs: NOW + 1, reason: '' };
  const request = { identity: NAME, presented, key: 'k2', generation: 1 };
  const { remedy } = decideRenewal(request, records.identity(NAME), revocation, NOW + 2, ABSENCE_MS);
  assert.match(remedy, /\(xylem tokens add --site berlin --name a1\)/);
});

test('a revocation covers the newest certificate despite a fast clock or a longer lifetime', () => {
  const { records } = joined();
  const identity = records.identity(NAME);
  assert.ok(identity.record !== undefined);
  const ahead = { ...identity.record, issuedAtMs: NOW + 30_000, latestExpiryMs: NOW + 5 * HOUR_MS };
  const plan = planRevocation(NAME, { ...identity, record: ahead }, 'lost', NOW, HOUR_MS);
  const step = plan.steps.find(({ key }) => key === revocationKey(NAME));
  assert.ok(step?.type === 'putFor');
  assert.equal(decodeRevocation(step.value)?.beforeMs, NOW + 30_001);
  assert.equal(step.ttlMs, 5 * HOUR_MS + 300_000);
});

test('renews after a restore from an older backup, and still rejects an older key', () => {
  const { records, holder } = joined();
  const thief = { ...holder };
  const restore = records.backup();
  renew(records, holder, 'k2', NOW + HALF_LIFE_MS);
  renew(records, holder, 'k3', NOW + 2 * HALF_LIFE_MS);
  restore();
  assert.equal(renew(records, holder, 'k4', NOW + 3 * HALF_LIFE_MS), 'generation 4');
  assert.equal(renew(records, thief, 't2', NOW + 3 * HALF_LIFE_MS + 1), 'replaced');
});

test('a legitimate holder always renews despite lost responses; of two holders of one key, only the first does', async () => {
  const step = fc.record({ who: fc.constantFrom('holder', 'thief'), lost: fc.boolean() });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 20 }), fc.boolean(), (steps, stolen) => {
      const { records, holder } = joined();
      const thief = { ...holder };
      const next = new Map<string, string>();
      let now = NOW;
      const done = new Set<string>();
      for (const [index, { who, lost }] of steps.entries()) {
        if (who === 'thief' && !stolen) continue;
        now += HALF_LIFE_MS;
        const self = who === 'holder' ? holder : thief;
        // As in the identity directory, the pending key is reused until a response arrives.
        const key = next.getOrInsertComputed(who, () => `${who}-${index}`);
        const result = renew(records, self, key, now, lost);
        if (!lost && result.startsWith('generation')) next.delete(who);
        if (result.startsWith('generation')) done.add(who);
        else assert.equal(result, 'replaced');
        if (!stolen) assert.match(result, /^generation/);
        assert.ok(done.size < 2, 'both renewed with one key');
      }
    }),
    { numRuns: 500 },
  );
});

test('a certificate from a clock that was ahead renews only while its key is on record', () => {
  const { records, holder } = joined();
  assert.equal(renew(records, holder, 'k2', NOW + DAY_MS), 'generation 2');
  const copy = { ...holder };
  assert.equal(renew(records, holder, 'k3', NOW + HOUR_MS), 'generation 3');
  assert.equal(renew(records, copy, 'k4', NOW + HOUR_MS), 'replaced');
});
