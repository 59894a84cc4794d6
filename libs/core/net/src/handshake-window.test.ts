import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { HandshakePacer, HandshakeWindow } from './handshake-window.ts';

test('the window grows on a distant link, and shrinks again when handshakes queue', () => {
  const window = new HandshakeWindow();
  for (let count = 0; count < 100; count += 1) window.record(600);
  assert.equal(window.size, 64);
  for (let count = 0; count < 100; count += 1) window.record(1_200);
  assert.equal(window.size, 3);
});

test('the window tolerates more queueing in a set-up that takes several round trips', () => {
  const window = new HandshakeWindow();
  for (const tookMs of [1_500, 1_700, 2_000]) window.record(tookMs);
  assert.equal(window.size, 8);
});

test('a handshake is repeated later on a slow link, but not because another one stalled', () => {
  const window = new HandshakeWindow();
  window.record(600);
  assert.equal(window.silentMs, 2_400);
  for (const tookMs of [5, 1_005]) window.record(tookMs);
  assert.equal(window.silentMs, 1_000);
});

test('handshakes wait for a place, until one ends or all of them have stalled', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const pacer = new HandshakePacer();
  const started: (() => void)[] = [];
  const runs = Array.from({ length: 20 }, () =>
    pacer.run(
      () => new Promise<void>((resolve) => started.push(resolve)),
      () => false,
    ),
  );
  assert.equal(started.length, 4);
  started[0]();
  await turn();
  assert.equal(started.length, 5);
  t.mock.timers.tick(8_000);
  await turn();
  assert.equal(started.length, 20);
  for (const finish of started) finish();
  await Promise.all(runs);
  assert.ok(pacer.isIdle);
});

test('a frozen peer that fills the window does not delay another peer', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const pacer = new HandshakePacer();
  const run = (peer: string, handshake: () => Promise<unknown>) => void pacer.run(handshake, () => false, peer);
  let finished = 0;
  for (let count = 0; count < 20; count += 1) run('frozen', () => new Promise(() => undefined));
  for (let count = 0; count < 20; count += 1) run('healthy', async () => (finished += 1));
  assert.equal(finished, 2);
  await turn();
  assert.equal(finished, 20);
});
