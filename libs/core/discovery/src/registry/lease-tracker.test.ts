import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LeaseTracker } from './lease-tracker.ts';

const HEARTBEAT_MS = 2_500;

test('allows one keepalive in flight until it is overdue', () => {
  const life = new LeaseTracker(1n, HEARTBEAT_MS, 10_000);
  assert.ok(life.shouldSend(0));
  life.sent(0);
  assert.equal(life.shouldSend(2_499), false);
  assert.ok(life.shouldSend(2_500));
  life.sent(2_500);
  life.acknowledged(0, 10_000);
  assert.equal(life.shouldSend(2_600), false, 'that was the answer to the first');
  life.acknowledged(2_500, 10_000);
  assert.ok(life.shouldSend(2_600));
});
