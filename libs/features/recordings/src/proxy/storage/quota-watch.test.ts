import assert from 'node:assert/strict';
import { test } from 'node:test';
import { QuotaWatch } from './quota-watch.ts';
import { assertQuota } from './retention.ts';

const LIMITS = { bytes: 2 ** 30, recordings: 50_000, remedy: 'raise recordings.maxBytes' };

test('warns once about a pool of short connections, while it can still record', () => {
  const warnings: string[] = [];
  const watch = new QuotaWatch((detail) => warnings.push(detail));
  const one = { user: 'app', site: 'berlin', startedAtMs: Date.now(), bytes: 100, isUploaded: false };
  const pool = (length: number, more = {}) => Array.from({ length }, () => ({ ...one, ...more }));
  for (const length of [9_500, 10_500, 12_000]) watch.update(pool(length), LIMITS);
  assertQuota(pool(12_000), one, 'recording', LIMITS);
  assert.match(
    warnings.join('\n'),
    /^Recorded sessions of user app .* 84% .* move finished recordings out of recordings\.dir$/,
  );
  assert.equal(watch.highest.toFixed(2), '0.96');

  watch.update(pool(12_000, { isUploaded: true }), LIMITS);
  assert.equal(watch.highest, 0);
  watch.update(
    ['a', 'b', 'c'].flatMap((user) => pool(7_500, { user })),
    LIMITS,
  );
  assert.match(warnings[1], /site berlin .* 90%/);
});
