import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Gate } from './gate.ts';

/** Enters a gate for each of these sources in turn; answers with the names of those that were evicted, in order. */
function evictions(gate: Gate, sources: readonly string[]): string[] {
  const evicted: string[] = [];
  sources.forEach((source, index) => gate.enter(source, () => evicted.push(`${source} ${index}`)));
  return evicted;
}

test('a full gate takes the oldest place of the source that holds the most', () => {
  assert.deepEqual(evictions(new Gate(4), ['a', 'b', 'b', 'b', 'c', 'b']), ['b 1', 'b 2']);
});

test('a place that was given back is free, once', () => {
  const gate = new Gate(2);
  const leave = gate.enter('a', () => assert.fail('it had left'));
  leave();
  leave();
  assert.equal(gate.taken, 0);
  assert.deepEqual(evictions(gate, ['b', 'c']), []);
});
