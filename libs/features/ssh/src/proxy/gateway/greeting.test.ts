import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { greetSilentClient } from './greeting.ts';

for (const [delayMs, silenceMs, greetings] of [
  [3_000, 2_999, 0],
  [3_000, 3_000, 1],
  [4_500, 4_000, 0],
  [0, 60_000, 0],
]) {
  test(`with a delay of ${delayMs} ms, ${silenceMs} ms of silence get ${greetings} greetings`, async (t) => {
    t.mock.timers.enable({ apis: ['setTimeout'] });
    const write = t.mock.fn();
    greetSilentClient({ writable: true, write }, delayMs);
    t.mock.timers.tick(silenceMs);
    await nextTurn();
    assert.equal(write.mock.callCount(), greetings);
  });
}
