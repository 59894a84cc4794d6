import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ReclaimSchedule } from './reclaim-schedule.ts';
import type { MemorySample } from './reclaim-schedule.ts';

/** Returns the seconds at which memory is reclaimed in five minutes, if reclaiming frees nothing. */
function simulate(sampleAt: (second: number) => Partial<MemorySample>): number[] {
  const schedule = new ReclaimSchedule();
  schedule.reclaimed(100);
  return Array.from({ length: 60 }, (_, index) => index * 5).filter((second) => {
    const sample = { residentBytes: 100, cpuMs: 0, open: 0, opened: 0, ...sampleAt(second) };
    const isDue = schedule.isDue(sample);
    if (isDue) schedule.reclaimed(sample.residentBytes);
    return isDue;
  });
}

for (const [name, sampleAt, expected] of [
  ['never while a few connections come and go', (second) => ({ open: second % 15, residentBytes: 105 }), []],
  ['never while a process that gets little CPU time serves dials', () => ({ residentBytes: 300, opened: 200 }), []],
  ['once after a load', (second) => ({ residentBytes: 300, cpuMs: second < 100 ? 4_000 : 10 }), [130]],
  ['never in the short breaks of a load', (second) => ({ residentBytes: 300, cpuMs: second % 20 ? 0 : 4_000 }), []],
  ['again when idle connections close', (second) => ({ residentBytes: 300, open: second < 200 ? 999 : 1 }), [35, 200]],
] as const) {
  test(`memory is reclaimed ${name}`, () => assert.deepEqual(simulate(sampleAt), expected));
}
