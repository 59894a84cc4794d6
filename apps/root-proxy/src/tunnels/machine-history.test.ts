import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MachineHistory } from './machine-history.ts';
import type { ObservedTunnel } from './machine-history.ts';

const MINUTE_MS = 60_000;
const START_MS = 1_000 * MINUTE_MS;

function tunnelOf(leaf: string, roundTripMs?: number): ObservedTunnel {
  const hello = { leaf, agent: 'a1', software: '1.0.0', host: undefined } as ObservedTunnel['hello'];
  return { hello, peer: { address: '192.0.2.1:1' }, roundTripMs };
}

test('sums the traffic and averages the latency of each minute, and keeps one hour', () => {
  let nowMs = START_MS;
  const history = new MachineHistory(() => nowMs);
  history.observe(tunnelOf('berlin', 10));
  history.observe(tunnelOf('berlin', 20));
  history.addTraffic(tunnelOf('berlin'), 1, 2);
  history.addTraffic(tunnelOf('berlin'), 10, 20);
  nowMs += 59 * MINUTE_MS;
  history.addTraffic(tunnelOf('berlin'), 5, 0);
  const last = { timeMs: BigInt(nowMs), upBytes: 5n, downBytes: 0n, roundTripMs: undefined };
  const first = { timeMs: BigInt(START_MS), upBytes: 11n, downBytes: 22n, roundTripMs: 15 };
  assert.deepEqual(history.read('berlin', 'a1').samples, [first, last]);
  nowMs += MINUTE_MS;
  assert.deepEqual(history.read('berlin', 'a1').samples, [last]);
  history.addTraffic(tunnelOf('berlin'), 7, 0);
  assert.deepEqual(history.read('berlin', 'a1').samples, [last, { ...last, timeMs: BigInt(nowMs), upBytes: 7n }]);
});

test('keeps recording after the clock is set back', () => {
  let nowMs = START_MS;
  const history = new MachineHistory(() => nowMs);
  history.addTraffic(tunnelOf('berlin'), 1, 0);
  nowMs -= 120 * MINUTE_MS;
  history.addTraffic(tunnelOf('berlin'), 2, 0);
  const [sample, ...others] = history.read('berlin', 'a1').samples;
  assert.deepEqual([sample?.timeMs, sample?.upBytes, others], [BigInt(nowMs), 2n, []]);
});

test('forgets the agent that was seen least recently once it knows 20,000', () => {
  const history = new MachineHistory();
  for (let index = 0; index < 20_000; index += 1) history.observe(tunnelOf(`leaf-${index}`));
  history.observe(tunnelOf('leaf-0'));
  history.observe(tunnelOf('new'));
  const versions = ['leaf-0', 'leaf-1', 'leaf-2', 'new'].map((leaf) => history.read(leaf, 'a1').software);
  assert.deepEqual(versions, ['1.0.0', '', '1.0.0', '1.0.0']);
});

test('a share has no history', () => {
  const history = new MachineHistory(() => START_MS);
  history.observe(tunnelOf('xylem-share-ffffffffffffffffffffffffffffffff', 10));
  history.addTraffic(tunnelOf('xylem-share-ffffffffffffffffffffffffffffffff'), 1, 2);
  assert.deepEqual(history.read('xylem-share-ffffffffffffffffffffffffffffffff', 'a1'), history.read('unknown', 'a1'));
});
