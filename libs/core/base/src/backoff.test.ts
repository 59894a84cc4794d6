import assert from 'node:assert/strict';
import { test } from 'node:test';
import { backoffMs } from './backoff.ts';

test('the delay grows by the factor and stays at the maximum, however many attempts there are', () => {
  const limits = { minMs: 100, maxMs: 500 };
  assert.deepEqual(
    [0, 1, 2, 3, 5_000].map((attempts) => backoffMs(attempts, limits)),
    [100, 200, 400, 500, 500],
  );
  assert.equal(backoffMs(2, { ...limits, growth: 1.5 }), 225);
  assert.equal(backoffMs(5_000, { minMs: 0, maxMs: 500 }), 0);
});
