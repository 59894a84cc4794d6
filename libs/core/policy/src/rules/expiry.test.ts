import assert from 'node:assert/strict';
import { test } from 'node:test';
import { findNextExpiry, formatAccessEnd, hasRuleExpired } from './expiry.ts';

test('a rule ends at its expiry time', () => {
  const rules = [{ untilMs: 5 }, {}, { untilMs: 7 }];
  for (const [nowMs, hasExpired, next] of [
    [4, false, 5],
    [5, true, 7],
    [7, true, Infinity],
  ]) {
    assert.deepEqual([hasRuleExpired(rules[0], nowMs), findNextExpiry({ rules }, nowMs)], [hasExpired, next]);
    assert.match(formatAccessEnd(5, nowMs), hasExpired ? /expired/ : /revoked/);
  }
});
