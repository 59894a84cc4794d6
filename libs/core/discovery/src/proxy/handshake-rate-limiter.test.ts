import assert from 'node:assert/strict';
import { suite, test } from 'node:test';
import fc from 'fast-check';
import { HandshakeRateLimiter } from './handshake-rate-limiter.ts';

/** Returns the handshake start time for each arrival, or undefined for those that are shed. */
function begins(arrivals: readonly number[], handshakesPerSecond: number, maxWaitMs: number): (number | undefined)[] {
  const admission = new HandshakeRateLimiter({ handshakesPerSecond, maxWaitMs }, 0);
  return arrivals.map((at) => {
    const wait = admission.arrive(at);
    return wait === undefined ? undefined : at + wait;
  });
}

const arrivals = fc
  .array(fc.double({ min: 0, max: 200, noNaN: true }), { maxLength: 300 })
  .map((gaps) => gaps.reduce<number[]>((times, gap) => [...times, (times.at(-1) ?? 0) + gap ** 2 / 100], []));
const rate = fc.integer({ min: 1, max: 200 });

suite('admission of handshakes', () => {
  test('never exceeds the per-second limit for any arrival pattern', () => {
    fc.assert(
      fc.property(arrivals, rate, (times, perSecond) => {
        const begun = begins(times, perSecond, 5_000).filter((at) => at !== undefined);
        for (const [index, at] of begun.entries()) {
          const within = begun.slice(index).filter((other) => other < at + 1_000).length;
          assert.ok(within <= perSecond, `${String(within)} within a second from ${String(at)}`);
        }
      }),
    );
  });

  test('starts handshakes in FIFO order within the maximum wait', () => {
    fc.assert(
      fc.property(arrivals, rate, (times, perSecond) => {
        let last = 0;
        for (const [index, at] of begins(times, perSecond, 3_000).entries()) {
          if (at === undefined) continue;
          assert.ok(at >= last && at - (times[index] ?? 0) <= 3_000);
          last = at;
        }
      }),
    );
  });

  test('allows a burst after idle, then spaces handshakes evenly', () => {
    assert.deepEqual(begins([10_000, 10_000, 10_000, 10_000], 10, 5_000), [10_000, 10_000, 10_125, 10_250]);
  });

  test('sheds connections while the queue is full and accepts them again later', () => {
    const admission = new HandshakeRateLimiter({ handshakesPerSecond: 10, maxWaitMs: 500 }, 0);
    const waits = Array.from({ length: 8 }, () => admission.arrive(0));
    assert.deepEqual(waits, [0, 125, 250, 375, 500, undefined, undefined, undefined]);
    assert.equal(admission.arrive(1_000), 0);
  });

  test('frees a slot for each handshake that started early', () => {
    const admission = new HandshakeRateLimiter({ handshakesPerSecond: 10, maxWaitMs: 500 }, 0);
    for (let count = 0; count < 6; count += 1) admission.arrive(0);
    assert.equal(admission.arrive(0), undefined);
    admission.hurried();
    admission.hurried();
    assert.deepEqual([admission.arrive(0), admission.arrive(0), admission.arrive(0)], [375, 500, undefined]);
  });

  test('rejects an invalid rate or wait and names the option', () => {
    assert.throws(() => new HandshakeRateLimiter({ handshakesPerSecond: 0, maxWaitMs: 1 }, 0), /handshakesPerSecond/);
    assert.throws(() => new HandshakeRateLimiter({ handshakesPerSecond: 1, maxWaitMs: -1 }, 0), /maxWaitMs/);
  });
});
