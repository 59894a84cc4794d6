import assert from 'node:assert/strict';
import { test } from 'node:test';
import { PreAuthLimiter } from './pre-auth-limiter.ts';

/** Acquires a slot for each source in order, and returns the names of the evicted connections. */
function evictions(gate: PreAuthLimiter, sources: readonly string[]): string[] {
  const evicted: string[] = [];
  sources.forEach((source, index) => gate.acquire(source, () => evicted.push(`${source} ${index}`)));
  return evicted;
}

test('a full limiter evicts the oldest connection of the source that holds the most slots', () => {
  assert.deepEqual(evictions(new PreAuthLimiter(4), ['a', 'b', 'b', 'b', 'c', 'b']), ['b 1', 'b 2']);
});

test('releasing a slot frees it exactly once', () => {
  const gate = new PreAuthLimiter(2);
  const leave = gate.acquire('a', () => assert.fail('it had left'));
  leave();
  leave();
  assert.equal(gate.used, 0);
  assert.deepEqual(evictions(gate, ['b', 'c']), []);
});
