import assert from 'node:assert/strict';
import { test } from 'node:test';
import { describeIdleTraffic } from './idle-traffic.ts';

test('adds up the tunnels, including those that have no estimate', () => {
  const measured = { keepaliveMs: 25_000, idleBytesPerMonth: 40_000_000n };
  assert.deepEqual(describeIdleTraffic([measured, measured, {}]), ['About 120 MB a month']);
  assert.deepEqual(describeIdleTraffic([{ keepaliveMs: 110_000, metered: true }]), [
    'Not measured yet',
    'Metered, keepalive every 110 s',
  ]);
  assert.deepEqual(describeIdleTraffic([{}]), []);
});
