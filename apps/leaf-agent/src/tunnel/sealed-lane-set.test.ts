import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SealedLaneSet } from './sealed-lane-set.ts';

function createLane(name: string, retired: string[]) {
  const { promise, resolve } = Promise.withResolvers<void>();
  return { closed: promise, close: resolve, drain: () => undefined, retire: () => void retired.push(name) };
}

test('at the limit, each new sealed lane evicts the longest idle one, and never a busy one', () => {
  const retired: string[] = [];
  const lanes = new SealedLaneSet(3);
  const [a, b, c] = [createLane('a', retired), createLane('b', retired), createLane('c', retired)];
  for (const lane of [a, b, c]) {
    lanes.add(lane);
    lanes.setIdle(lane, true);
  }
  assert.deepEqual(retired, []);
  lanes.setIdle(a, false);
  lanes.setIdle(a, true);
  lanes.setIdle(b, false);
  assert.equal(lanes.hasRoom, true);
  lanes.add(createLane('d', retired));
  lanes.add(createLane('e', retired));
  assert.deepEqual(retired, ['c', 'a']);
  assert.equal(lanes.hasRoom, false);
});

test('a closed sealed lane frees its place, and is not counted as idle afterwards', async () => {
  const lanes = new SealedLaneSet(1);
  const first = createLane('first', []);
  lanes.add(first);
  assert.equal(lanes.hasRoom, false);
  first.close();
  await first.closed;
  assert.deepEqual([lanes.size, lanes.hasRoom], [0, true]);
  lanes.add(createLane('second', []));
  lanes.setIdle(first, true);
  assert.equal(lanes.hasRoom, false);
});

test('as many idle lanes are evicted as needed', () => {
  const retired: string[] = [];
  const lanes = new SealedLaneSet(10);
  for (const name of ['busy', 'a', 'b', 'c']) {
    const lane = createLane(name, retired);
    lanes.add(lane);
    lanes.setIdle(lane, name !== 'busy');
  }
  lanes.evictIdleWhile(() => retired.length < 2);
  assert.deepEqual(retired, ['a', 'b']);
  lanes.evictIdleWhile(() => true);
  assert.deepEqual(retired, ['a', 'b', 'c']);
});
