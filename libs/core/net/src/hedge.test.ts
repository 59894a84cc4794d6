import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { HandshakeTimes, hedge, isShortPath, planHedge } from './hedge.ts';

for (const [name, nextRegionMs, fastestMs, expected] of [
  ['one region is never hedged', 0, 8, undefined],
  ['one region is not hedged before a measurement either', 0, undefined, undefined],
  ['an unmeasured path gets few attempts', 160, undefined, { delayMs: 20, attempts: 4 }],
  ['a measured path gets its usual time and a margin', 160, 8, { delayMs: 30, attempts: 8 }],
  ['the margin has a minimum', 20, 8, { delayMs: 15, attempts: 8 }],
  ['a link that is slower than the detour is not hedged', 160, 240, undefined],
] as const)
  test(name, () => assert.deepEqual(planHedge(nextRegionMs, fastestMs), expected));

for (const [name, nextRegionMs, fastestMs, handshakeMs, expected] of [
  ['in one region, every path is short', 0, undefined, 5_000, true],
  ['no path is short before a measurement', 150, undefined, 1, false],
  ['a busy root proxy is no detour', 150, 10, 159, true],
  ['a handshake that is slower by the distance is a detour', 150, 10, 160, false],
] as const)
  test(name, () => assert.equal(isShortPath(nextRegionMs, fastestMs, handshakeMs), expected));

test('the fastest of the last two to four handshakes counts', () => {
  const times = new HandshakeTimes();
  const fastest = [10, 310, 320, 330, 340].map((ms) => {
    times.record(ms);
    return times.fastestMs;
  });
  assert.deepEqual(fastest, [undefined, 10, 10, 10, 310]);
});

const PLAN = { delayMs: 20, attempts: 4 };

/** Runs one hedged dial for each list of attempts. An attempt succeeds after its time, or fails if that is negative. */
async function run(t: TestContext, plan: typeof PLAN | undefined, ...dials: readonly (readonly number[])[]) {
  t.mock.timers.enable({ apis: ['setTimeout', 'setInterval'] });
  const results = dials.map((timesMs) => {
    const result = { outcome: '', started: 0, aborted: 0 };
    const open = (signal: AbortSignal) =>
      new Promise((resolve, reject) => {
        const [index, ms] = [result.started, timesMs[result.started]];
        result.started += 1;
        const abort = () => reject(new Error(`aborted ${(result.aborted += 1)}`));
        signal.addEventListener('abort', abort);
        setTimeout(() => {
          signal.removeEventListener('abort', abort);
          if (ms < 0) reject(new Error(`error ${index}`));
          else resolve({ index, destroy() {} });
        }, Math.abs(ms));
      });
    hedge(plan, open, new AbortController().signal).then(
      ({ index }) => (result.outcome = `attempt ${index}`),
      ({ message }) => (result.outcome = message),
    );
    return result;
  });
  for (let ms = 0; ms < 500; ms += 5) {
    t.mock.timers.tick(5);
    await turn();
  }
  return results;
}

for (const [name, plan, timesMs, outcome, started, aborted] of [
  ['without a plan, a slow attempt is awaited', undefined, [300], 'attempt 0', 1, 0],
  ['a prompt attempt is the only one', PLAN, [10], 'attempt 0', 1, 0],
  ['a near attempt overtakes far ones', PLAN, [300, 300, 10], 'attempt 2', 3, 2],
  ['the attempts are limited', PLAN, [300, 300, 300, 300, 10], 'attempt 0', 4, 3],
  ['a failure is not repeated', PLAN, [-10, 10], 'error 0', 1, 0],
  ['a rejected ticket ends the hedging, but not the first attempt', PLAN, [300, -5, 10], 'attempt 0', 2, 0],
  ['a later attempt outlives a failed one', PLAN, [-30, 100], 'attempt 1', 2, 0],
  ["the first attempt's error is reported", PLAN, [-300, -5], 'error 0', 2, 0],
] as const)
  test(name, async (t) => assert.deepEqual(await run(t, plan, timesMs), [{ outcome, started, aborted }]));

test('a burst gets a limited number of additional attempts', async (t) => {
  const results = await run(t, PLAN, ...Array.from({ length: 30 }, () => [90, 300, 300, 300]));
  assert.equal(
    results.reduce((sum, { started }) => sum + started, 0),
    30 + 16,
  );
});
