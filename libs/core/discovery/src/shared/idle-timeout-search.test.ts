import assert from 'node:assert/strict';
import { test } from 'node:test';
import { IdleTimeoutSearch } from './idle-timeout-search.ts';

/** Probes a NAT until the search has settled, and returns the idle times in seconds. */
function settle(search: IdleTimeoutSearch, timeoutS: number): number[] {
  const probes: number[] = [];
  do {
    const { idleMs } = search.nextProbe() ?? assert.fail('no probe is due');
    probes.push(idleMs / 1_000);
    if (idleMs < timeoutS * 1_000) search.passed(idleMs);
    else search.failed(idleMs);
    assert.ok((search.intervalMs ?? 0) < timeoutS * 1_000, `the interval is too long for ${timeoutS} s`);
  } while (!search.isSettled);
  return probes;
}

test('settles ten seconds below common timeouts', () => {
  const intervals = [30, 60, 90, 120, 180, 240, 300, 3_600].map((timeoutS) => {
    const search = new IdleTimeoutSearch();
    settle(search, timeoutS);
    return search.intervalMs;
  });
  assert.deepEqual(intervals, [undefined, 50_000, 80_000, 110_000, 170_000, 230_000, 290_000, 290_000]);
});

test('needs at most five probes for any timeout', () => {
  for (let timeoutS = 26; timeoutS < 400; timeoutS += 1)
    assert.ok(settle(new IdleTimeoutSearch(), timeoutS).length <= 5);
});

test('confirms its result with one probe after a reconnect, and searches again if that fails', () => {
  const search = new IdleTimeoutSearch();
  assert.deepEqual(settle(search, 120), [55, 115, 175, 145]);
  search.pathChanged();
  search.pathChanged();
  assert.equal(search.intervalMs, undefined);
  assert.deepEqual(settle(search, 120), [115]);
  search.pathChanged();
  assert.deepEqual(settle(search, 60), [115, 70, 47.5, 58.75]);
});

test('repeats a failed probe ever more rarely, and continues upwards if it passes', () => {
  const search = new IdleTimeoutSearch();
  settle(search, 120);
  assert.deepEqual(search.nextProbe(), { waitMs: 3_600_000, idleMs: 145_000 });
  settle(search, 120);
  assert.deepEqual(search.nextProbe(), { waitMs: 7_200_000, idleMs: 145_000 });
  assert.deepEqual(settle(search, 600), [145, 205, 265, 295]);
  assert.equal(search.nextProbe(), undefined);
});
