import assert from 'node:assert/strict';
import { test } from 'node:test';
import { backoffMs, equalJitterMs, nextBackoffMs } from './backoff.ts';

test('the delay grows by the factor and stays at the maximum, however many attempts there are', () => {
  const limits = { minMs: 100, maxMs: 500 };
  assert.deepEqual(
    [0, 1, 2, 3, 5_000].map((attempts) => backoffMs(attempts, limits)),
    [100, 200, 400, 500, 500],
  );
  assert.equal(backoffMs(2, { ...limits, growth: 1.5 }), 225);
  assert.equal(backoffMs(5_000, { minMs: 0, maxMs: 500 }), 0);
});

test('the next delay starts at the minimum, doubles, and stays at the maximum', () => {
  assert.deepEqual(
    [0, 100, 200, 400, 500].map((previousMs) => nextBackoffMs(previousMs, { minMs: 100, maxMs: 500 })),
    [100, 200, 400, 500, 500],
  );
});

test('equal jitter keeps at least half of the delay', () => {
  assert.deepEqual([equalJitterMs(400, 0), equalJitterMs(400, 0.5)], [200, 300]);
});
