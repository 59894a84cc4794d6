import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { withDeadline, setSilenceTimer } from './deadline.ts';

test('work that finishes in time gives its outcome and cancels the deadline', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const onTimeout = t.mock.fn();
  assert.equal(await withDeadline(Promise.resolve(7), 100, onTimeout), 7);
  await assert.rejects(withDeadline(Promise.reject(new Error('failed')), 100, onTimeout), /failed/);
  t.mock.timers.tick(100);
  await nextTurn();
  assert.equal(onTimeout.mock.callCount(), 0);
});

test('late work gives the outcome of the handler, and its own failure is ignored', async () => {
  const work = Promise.withResolvers<never>();
  assert.equal(await withDeadline(work.promise, 1), undefined);
  assert.equal(await withDeadline(work.promise, 1, () => 'late'), 'late');
  await assert.rejects(
    withDeadline(work.promise, 1, () => assert.fail('timed out')),
    /timed out/,
  );
  work.reject(new Error('too late'));
  await nextTurn();
});

test("this process's stall is not the other side's silence, but excuses it only once", (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  let now = 0;
  t.mock.method(performance, 'now', () => now);
  for (const [stallMs, cancels, expected] of [
    [250, false, [1, 1]],
    [251, false, [0, 1]],
    [251, true, [0, 0]],
  ]) {
    const onSilence = t.mock.fn();
    const cancel = setSilenceTimer(onSilence, 1_000);
    const pass = () => {
      now += 1_000 + stallMs;
      t.mock.timers.tick(1_000);
      if (cancels) cancel();
      return onSilence.mock.callCount();
    };
    assert.deepEqual([pass(), pass()], expected);
  }
});
