import assert from 'node:assert/strict';
import { test } from 'node:test';
import { watchNetworkChanges } from './network-changes.ts';

for (const [name, wallMs, monotonicMs, expected] of [
  ['sleep on Linux', 60_000, 2_000, 1],
  ['sleep on macOS', 60_000, 60_000, 1],
  ['a busy moment', 6_000, 6_000, 0],
  ['a clock that is set back', -60_000, 2_000, 0],
] as const)
  test(`${name} causes ${expected} reconnection`, (t) => {
    t.mock.timers.enable({ apis: ['setInterval'] });
    const clocks = { wallMs: 0, monotonicMs: 0 };
    t.mock.method(Date, 'now', () => clocks.wallMs);
    t.mock.method(performance, 'now', () => clocks.monotonicMs);
    const causes: string[] = [];
    const stop = watchNetworkChanges((cause) => causes.push(cause));
    Object.assign(clocks, { wallMs, monotonicMs });
    t.mock.timers.tick(4_000);
    stop();
    assert.equal(causes.filter((cause) => cause.includes('asleep')).length, expected);
  });
