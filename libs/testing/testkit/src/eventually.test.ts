import assert from 'node:assert/strict';
import { test } from 'node:test';
import { eventually } from './eventually.ts';

/** Returns an attempt that yields the results in order, and throws those that are errors. */
function sequence(...results: unknown[]): () => unknown {
  return () => {
    const result = results.shift();
    if (result instanceof Error) throw result;
    return result;
  };
}

test('returns the first result that is not undefined, null or false', async () => {
  assert.equal(await eventually('a number', sequence(undefined, null, false, 0)), 0);
  assert.equal(await eventually(sequence(Promise.resolve(false), '')), '');
});

test('returns the first match of a pattern, or the first result that satisfies a predicate', async () => {
  assert.equal((await eventually(sequence('starting', 'port 22'), /port (\d+)/))[1], '22');
  assert.equal(await eventually(sequence(true, false), (value) => value === false), false);
});

test('repeats an attempt that throws only with retryErrors', async () => {
  await assert.rejects(eventually(sequence(new Error('refused'), 1)), { message: 'refused' });
  assert.equal(await eventually(sequence(new Error('refused'), 1), { retryErrors: true }), 1);
});

test('reports what it waited for and what it last saw', async () => {
  const timeoutMs = 0;
  await assert.rejects(eventually(sequence('starting'), /ready/, { timeoutMs }), /\/ready\/\nlast seen: starting$/);
  await assert.rejects(eventually('a claim', sequence(), { timeoutMs, describe: () => 'a log' }), /a claim\n.*a log$/);
  await assert.rejects(eventually(sequence(new Error('refused')), { timeoutMs, retryErrors: true }), /seen.*refused/);
});

test('backs off and times out although the clocks are mocked', async (t) => {
  t.mock.timers.enable();
  t.mock.method(performance, 'now', () => 0);
  const attempt = t.mock.fn();
  await assert.rejects(eventually(attempt, { timeoutMs: 400 }), /timed out after 400 ms/);
  assert.ok(attempt.mock.callCount() < 45);
});
