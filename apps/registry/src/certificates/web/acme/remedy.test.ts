import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decodeAcmeFailures } from './records.ts';
import { acmeRemedy } from './renewer.ts';

function isToldToWait(fields: object): boolean {
  const stored = { name: 'a.test', count: 1, failedAtMs: 0, retryAtMs: 1, ...fields };
  const [failure] = decodeAcmeFailures(JSON.stringify({ failures: [stored] })) ?? [];
  assert.ok(failure);
  return acmeRemedy(failure) === 'wait for the next attempt';
}

test('the remedy for a stored failure follows its code, whatever its text', () => {
  assert.equal(isToldToWait({ detail: 'a message that was truncated', isRateLimited: true }), true);
  assert.equal(isToldToWait({ detail: 'not (rateLimited)', isRateLimited: false }), false);
});
