import assert from 'node:assert/strict';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { test } from 'node:test';
import { START_BUDGET, FairScheduler, READ_BUDGET } from './fair-scheduler.ts';

const KIB = 1_024;

test('a throttle that is paused in one tick is resumed in the next', async () => {
  const pacer = new FairScheduler(READ_BUDGET);
  let gone = 0;
  const throttle = pacer.throttle('berlin', () => (gone += 1));
  let reads = 1;
  while (throttle.passed(64 * KIB)) reads += 1;
  assert.ok(reads >= 16 && reads <= 18, `${reads} reads in one turn`);
  assert.equal(gone, 0);
  await nextTurn();
  await nextTurn();
  assert.equal(gone, 1);
  throttle.close();
});

test('a closed throttle is never resumed and does not block others', async () => {
  const throttle = new FairScheduler(READ_BUDGET).throttle('berlin', () => assert.fail('it was told to go'));
  while (throttle.passed(64 * KIB));
  throttle.close();
  throttle.close();
  assert.equal(throttle.passed(64 * KIB), true);
  await nextTurn();
  await nextTurn();
});

test('a small number of dials start immediately', () => {
  const pacer = new FairScheduler(START_BUDGET);
  let begun = 0;
  for (let dial = 0; dial < 4; dial += 1) pacer.begin('berlin', () => (begun += 1));
  assert.equal(begun, 4);
});

test('a burst of dials starts in order, a limited number per tick', async () => {
  const pacer = new FairScheduler(START_BUDGET);
  const begun: number[] = [];
  for (let dial = 0; dial < 100; dial += 1) pacer.begin('mallory', () => void begun.push(dial));
  for (let turn = 0; begun.length < 100; turn += 1) {
    assert.ok(turn < 30, `${begun.length} after ${turn} turns`);
    const before = begun.length;
    await nextTurn();
    assert.ok(begun.length - before <= 8, `${begun.length - before} in a turn`);
  }
  assert.deepEqual(
    begun,
    Array.from({ length: 100 }, (_, dial) => dial),
  );
});

test('a burst of dials for one leaf cluster does not delay another leaf cluster', async () => {
  const pacer = new FairScheduler(START_BUDGET);
  let crowd = 0;
  for (let dial = 0; dial < 1_000; dial += 1) pacer.begin('mallory', () => (crowd += 1));
  await nextTurn();
  const before = crowd;
  let begun = false;
  pacer.begin('berlin', () => (begun = true));
  while (!begun) await nextTurn();
  assert.ok(crowd - before <= 8, `${crowd - before} of the crowd went first`);
});

test('a dial started from within another dial is scheduled normally', async () => {
  const pacer = new FairScheduler(START_BUDGET);
  let begun = 0;
  const again = (): void => {
    begun += 1;
    if (begun < 20) pacer.begin('berlin', again);
  };
  pacer.begin('berlin', again);
  assert.equal(begun, 4);
  while (begun < 20) await nextTurn();
});

test('a start that is cancelled gives up its place in the queue', async () => {
  const [scheduler, controller, started] = [new FairScheduler(START_BUDGET), new AbortController(), []];
  scheduler.begin('a', () => started.push('cancelled'), AbortSignal.abort());
  for (let index = 0; index < 100; index += 1) scheduler.begin('a', () => started.push(index), controller.signal);
  scheduler.begin('a', () => started.push('last'));
  controller.abort();
  await nextTurn();
  assert.deepEqual(started, [0, 1, 2, 3, 'last']);
});
