import assert from 'node:assert/strict';
import { test } from 'node:test';
import { simulateFleet } from './run.ts';

test('every site stays reachable while a tenth of the root proxies are replaced', () => {
  const steps = [...simulateFleet({ seed: 1, sites: 300, proxies: 20, tunnelsPerAgent: 3 })];
  assert.deepEqual(
    steps.map(({ unreachable }) => unreachable),
    [0, 0, 0],
  );
  assert.deepEqual(
    steps.map(({ dials, searches }) => [dials > 200, searches]),
    [
      [true, 0],
      [true, 0],
      [true, 0],
    ],
  );
  for (const { name, settledMs, fewestTunnels, mostTunnels, mostClaimsSeen } of steps) {
    assert.notEqual(settledMs, undefined, name);
    assert.ok(fewestTunnels > 20 && mostTunnels < 70, `${name}: ${fewestTunnels} to ${mostTunnels} tunnels`);
    assert.equal(mostClaimsSeen, mostTunnels);
  }
});

test('with one tunnel each, sites survive a move but not a crash', () => {
  const [connected, moved, crashed] = simulateFleet({ seed: 1, sites: 100, proxies: 10, tunnelsPerAgent: 1 });
  assert.deepEqual([connected?.unreachable, moved?.unreachable], [0, 0]);
  assert.ok(moved.dials >= 100 && moved.searches < moved.dials);
  assert.ok(crashed?.settledMs !== undefined && crashed.unreachable > 0);
});
