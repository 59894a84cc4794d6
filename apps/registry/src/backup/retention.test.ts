import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DAILY_BACKUPS } from '../config/backup-settings.ts';
import { findDueTime, listSurplus } from './retention.ts';

const MINUTE_MS = 60_000;
const DAY = 24 * 60;
const WEEK = [0, 1, 2, 3, 4, 5, 6].map((day) => day * DAY);

for (const [name, minutes, keep, due] of [
  ['the first backup is due at once', [], 7, 0],
  ['the second is due after five minutes', [100], 7, 105],
  ['the gap doubles', [0, 5, 10, 20], 7, 40],
  ['the gap stops at the interval', WEEK, 7, 7 * DAY],
  ['a single kept backup is replaced at the interval', [100], 1, 100 + DAY],
] as const) {
  test(name, () => {
    const times = minutes.map((each) => each * MINUTE_MS);
    assert.equal(findDueTime(times, { ...DAILY_BACKUPS, keep }), due * MINUTE_MS);
  });
}

for (const [name, minutes, deleted] of [
  ['nothing is deleted up to the limit', [0, 5, 10, 20, 40, 80, 160], []],
  ['the oldest daily backup goes', [...WEEK, 7 * DAY], [0]],
  ['a jump of the clock costs one backup', [...WEEK, 900 * DAY], [0]],
  ['an early backup goes before a daily one', [...WEEK.slice(1), 6 * DAY + 1, 6 * DAY + 2], [6 * DAY + 1]],
] as const) {
  test(name, () => {
    const surplus = listSurplus(
      minutes.map((minute) => ({ minute, atMs: minute * MINUTE_MS })),
      DAILY_BACKUPS,
    );
    assert.deepEqual(
      surplus.map(({ minute }) => minute),
      deleted,
    );
  });
}

test('a new deployment settles on seven daily backups, and a crash loop then costs one of them', () => {
  let kept: readonly { readonly atMs: number }[] = [];
  const add = (atMs: number): void => {
    const all = [...kept, { atMs }];
    const surplus = listSurplus(all, DAILY_BACKUPS);
    kept = all.filter((each) => !surplus.includes(each));
  };
  const times = (): number[] => kept.map(({ atMs }) => atMs);
  for (let count = 0; count < 20; count += 1) add(findDueTime(times(), DAILY_BACKUPS));
  const settled = times();
  assert.deepEqual(
    settled.map((atMs) => (atMs - settled[0]) / MINUTE_MS),
    WEEK,
  );
  for (let count = 1; count <= 500; count += 1) add(settled[6] + count * MINUTE_MS);
  assert.deepEqual(times().slice(0, 6), settled.slice(1));
});
