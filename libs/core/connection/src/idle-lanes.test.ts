import assert from 'node:assert/strict';
import { duplexPair } from 'node:stream';
import { test } from 'node:test';
import { IdleLanePool } from './idle-lanes.ts';
import { Lane } from './lane.ts';

test('after a burst, only the lanes that are next in turn stay open for the whole minute', (t) => {
  t.mock.timers.enable({ apis: ['setTimeout', 'Date'] });
  t.mock.method(performance, 'now', () => Date.now());
  const [pool, lanes] = [new IdleLanePool(), Array.from({ length: 30 }, () => new Lane(duplexPair()[0]))];
  for (const lane of lanes) pool.put(lane);
  const firstOpen = [19_000, 1_000, 35_000, 5_000].map((ms) => {
    t.mock.timers.tick(ms);
    return lanes.findIndex(({ isOpen }) => isOpen);
  });
  assert.deepEqual(firstOpen, [0, 26, 26, -1]);
});
