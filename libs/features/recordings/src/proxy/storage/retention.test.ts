import assert from 'node:assert/strict';
import { test } from 'node:test';
import { assertQuota, selectExpired } from './retention.ts';
import type { RetainedRecording } from './retention.ts';

const limit = (bytes: number) => ({ bytes, recordings: 50_000, remedy: 'raise recordings.maxBytes' });
const LIMITS = limit(1_000_000);
const OLD = { startedAtMs: Date.now() - 4 * 86_400_000 };

function entry(user: string, site: string | undefined, bytes: number, more = {}): RetainedRecording {
  return { user, site, bytes, startedAtMs: Date.now(), isUploaded: false, ...more };
}

function expire(kept: Record<string, RetainedRecording>, site?: string): string[] | undefined {
  const expired = selectExpired(new Map(Object.entries(kept)), () => true, { bytes: 1, recordings: 0 }, LIMITS, site);
  return expired && [...expired.keys()];
}

test("A184: an agent that names many users fills only its site's quota", () => {
  const kept = ['a', 'b', 'c', 'd', 'e'].map((user) => entry(user, 'berlin', 100_000));
  assert.throws(
    () => assertQuota(kept, { user: 'f', site: 'berlin' }, 1, LIMITS),
    /site berlin .* recordings\.maxBytes/,
  );
  for (const site of ['paris', undefined]) assertQuota(kept, { user: 'a', site }, 1, LIMITS);
  const later = kept.map((each) => ({ ...each, ...OLD }));
  assertQuota(later, { user: 'f', site: 'berlin' }, 1, LIMITS);
});

test("A184: one site cannot use up a user's quota at the others", () => {
  const kept = [entry('bob', 'berlin', 250_000)];
  assert.throws(() => assertQuota(kept, { user: 'bob', site: 'berlin' }, 1, LIMITS), /your recording quota/);
  assertQuota(kept, { user: 'bob', site: 'paris' }, 100_000, LIMITS);
  assert.throws(() => assertQuota(kept, { user: 'bob', site: 'paris' }, 130_000, LIMITS), /your recording quota/);
});

test("A184: a site's flood deletes no recent recording, and a large site only its own", () => {
  const evidence = entry('bob', 'paris', 600_000);
  assert.equal(expire({ evidence }, 'berlin'), undefined);
  assert.deepEqual(expire({ evidence: { ...evidence, isUploaded: true } }, 'berlin'), ['evidence']);
  const old = { ...evidence, ...OLD };
  assert.deepEqual(expire({ old, own: entry('eve', 'berlin', 1_000, OLD) }, 'berlin'), ['old']);
  assert.deepEqual(expire({ old, own: entry('eve', 'berlin', 300_000, OLD) }, 'berlin'), ['own']);
});

test('a used-up quota names a remedy that frees it', () => {
  const bob = { user: 'bob', site: 'berlin' };
  const large = [entry('bob', 'berlin', 250_000)];
  assert.throws(() => assertQuota(large, bob, 1, LIMITS), /your recording quota; .* raise recordings\.maxBytes/);
  assertQuota(large, bob, 1, limit(2_000_000));

  const many = (length: number) => Array.from({ length }, () => entry('bob', 'berlin', 1));
  const gib = 1_073_741_824;
  assertQuota(many(12_499), bob, 'recording', limit(gib));
  assertQuota(many(12_500), bob, gib / 5, limit(gib));
  assert.throws(
    () => assertQuota(many(12_500), bob, 'recording', limit(100 * gib)),
    /quota with 12500 recordings; .* move finished/,
  );
  assert.throws(
    () => assertQuota(many(25_000), { ...bob, user: 'eve' }, 'recording', limit(100 * gib)),
    /site berlin .* move finished/,
  );
});

test('recordings that are in the bucket use no quota', () => {
  const kept = Array.from({ length: 9_000 }, () => entry('bob', 'berlin', 100, { isUploaded: true }));
  assert.doesNotThrow(() => assertQuota(kept, { user: 'bob', site: 'berlin' }, 1, LIMITS));
});

test('database sessions and the others do not starve each other, for a user, a site or the whole storage', () => {
  const fill = (isDatabase) => ['bob', 'eve'].map((user) => entry(user, 'berlin', 250_000, { isDatabase }));
  for (const isDatabase of [true, false]) {
    assert.throws(() => assertQuota(fill(isDatabase), { user: 'bob', site: 'berlin', isDatabase }, 1, LIMITS), /quota/);
    assertQuota(fill(isDatabase), { user: 'bob', site: 'berlin', isDatabase: !isDatabase }, 100_000, LIMITS);
  }
  const kept = [...fill(true), entry('ann', 'paris', 250_000, { isDatabase: true })];
  assert.throws(
    () => assertQuota(kept, { user: 'cem', site: 'oslo', isDatabase: true }, 1, LIMITS),
    /of all databases/,
  );
});
