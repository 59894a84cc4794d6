// @test-alone: all connections of a process share the turns.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { takeReadTurn } from './read-turns.ts';

test('a crowd reads sixteen at a time, and nobody overtakes those who wait', async () => {
  const resumed: number[] = [];
  const readers = Array.from({ length: 40 }, (_, index) => () => void resumed.push(index));
  assert.equal(readers.filter(takeReadTurn).length, 16);
  await turn();
  assert.deepEqual([resumed.length, takeReadTurn(readers[16]), takeReadTurn(readers[0])], [16, true, false]);
  await turn();
  assert.deepEqual(resumed.slice(16), [32, 33, 34, 35, 36, 37, 38, 39, 0]);
});
