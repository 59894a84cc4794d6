import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Fault } from './faults.ts';
import { simulate } from './run.ts';

/** Fixed bugs, each with the faults that triggered it. */
const REGRESSIONS: readonly { readonly name: string; readonly seed: number; readonly faults: readonly Fault[] }[] = [
  {
    name: 'a root proxy that is rejected as a duplicate still relies on its lease',
    seed: 3198,
    faults: [
      { kind: 'proxy-zombie', at: 2055.4, forMs: 13603.7, victim: 0.9402, other: 0.0441 },
      { kind: 'connection-cut', at: 23627.3, forMs: 64.4, victim: 0.0949, other: 0.5898 },
    ],
  },
  {
    name: 'a root proxy relies on a lease that has expired',
    seed: 80,
    faults: [
      { kind: 'gossip-chaos', at: 25173.9, forMs: 4167.6, victim: 0.0992, other: 0.9787 },
      { kind: 'store-compaction', at: 29744.8, forMs: 460.9, victim: 0.6652, other: 0.5079 },
      { kind: 'registry-pause', at: 31160.6, forMs: 1078.5, victim: 0.8358, other: 0.361 },
      { kind: 'store-compaction', at: 43538.6, forMs: 1206.3, victim: 0.9116, other: 0.4558 },
      { kind: 'gossip-chaos', at: 43868.4, forMs: 104.6, victim: 0.4852, other: 0.3425 },
      { kind: 'registry-crash', at: 43991.9, forMs: 6084.9, victim: 0.1278, other: 0.0049 },
      { kind: 'connection-cut', at: 44770.4, forMs: 4621.2, victim: 0.6536, other: 0.0554 },
    ],
  },
  {
    name: 'a standby agent never learns that the root proxy registered and keeps dialling it',
    seed: 9142,
    faults: [
      { kind: 'proxy-zombie', at: 40152.2, forMs: 54.1, victim: 0.7039, other: 0.2518 },
      { kind: 'proxy-vanish', at: 56555.5, forMs: 70.5, victim: 0.798, other: 0.8301 },
    ],
  },
  {
    name: 'a restored session key is left behind',
    seed: 2220,
    faults: [
      { kind: 'proxy-pause', at: 26163.2, forMs: 6863.3, victim: 0.5482, other: 0.6197 },
      { kind: 'proxy-vanish', at: 29326.3, forMs: 77.4, victim: 0.4103, other: 0.016 },
      { kind: 'store-watch-lag', at: 33812.4, forMs: 2346.6, victim: 0.8134, other: 0.6437 },
      { kind: 'store-restore', at: 37502.9, forMs: 72.3, victim: 0.6553, other: 0.4894 },
    ],
  },
  {
    name: 'a watch from before a store restore closes the new watch',
    seed: 2275,
    faults: [
      { kind: 'proxy-added', at: 2886.3, forMs: 86.9, victim: 0.0939, other: 0.3196 },
      { kind: 'proxy-added', at: 16377.5, forMs: 63.7, victim: 0.7882, other: 0.9673 },
      { kind: 'store-watch-lag', at: 31970.1, forMs: 120.1, victim: 0.6611, other: 0.2196 },
      { kind: 'store-restore', at: 32031.2, forMs: 62.3, victim: 0.3763, other: 0.4015 },
      { kind: 'proxy-added', at: 32090.9, forMs: 78.5, victim: 0.4531, other: 0.9777 },
    ],
  },
];

for (const { name, seed, faults } of REGRESSIONS) {
  test(`regression: ${name}`, () => {
    assert.equal(simulate({ seed, faults }).violation, undefined);
  });
}

test('regression: an agent keeps dialling a dead root proxy that it met before it registered', () => {
  const faults: readonly Fault[] = [
    { kind: 'proxy-vanish', at: 5381.7, forMs: 20139.2, victim: 0.5101, other: 0.3188 },
    { kind: 'registry-pause', at: 12161.2, forMs: 24986.6, victim: 0.2597, other: 0.5037 },
    { kind: 'agent-clone', at: 15056.2, forMs: 14890.7, victim: 0.4633, other: 0.6817 },
    { kind: 'proxy-zombie', at: 16191.9, forMs: 1563.5, victim: 0.996, other: 0.259 },
    { kind: 'store-unknown', at: 18169.5, forMs: 1018.4, victim: 0.0414, other: 0.0228 },
    { kind: 'registry-pause', at: 24172.2, forMs: 76.4, victim: 0.3621, other: 0.2931 },
    { kind: 'store-leader-change', at: 25802.4, forMs: 560.0, victim: 0.7438, other: 0.3025 },
    { kind: 'proxy-vanish', at: 39066.8, forMs: 675.2, victim: 0.1463, other: 0.0731 },
    { kind: 'proxy-drain', at: 41849.3, forMs: 2907.1, victim: 0.0835, other: 0.7099 },
  ];
  const { violation, convergedMs } = simulate({ seed: 30458, faults });
  assert.equal(violation, undefined);
  assert.ok(convergedMs !== undefined && convergedMs <= 30_000, `converged after ${String(convergedMs)} ms`);
});
