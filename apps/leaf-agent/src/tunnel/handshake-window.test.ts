import assert from 'node:assert/strict';
import { test } from 'node:test';
import { HandshakeWindow } from './handshake-window.ts';

test('the window grows on a distant link, and shrinks again when handshakes queue', () => {
  const window = new HandshakeWindow();
  const initial = window.size;
  for (let count = 0; count < 100; count += 1) window.record(600);
  assert.equal(window.size, 64);
  for (let count = 0; count < 100; count += 1) window.record(1_200);
  assert.equal(window.size, initial);
});

test('a handshake is repeated later on a slow link, but not because another one stalled', () => {
  const window = new HandshakeWindow();
  window.record(600);
  assert.equal(window.silentMs, 2_400);
  for (const tookMs of [5, 1_005]) window.record(tookMs);
  assert.equal(window.silentMs, 1_000);
});
