import assert from 'node:assert/strict';
import { PassThrough } from 'node:stream';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { HandshakeLimiter } from './handshake-limiter.ts';

test('A33: a ClientHello flood from one address does not delay other addresses', async () => {
  const limiter = new HandshakeLimiter(10);
  const streams = Array.from({ length: 200 }, () => new PassThrough());
  const flood = streams.map((stream) => limiter.turn(stream, '192.0.2.1:1'));
  let admitted = 0;
  for (const turn of flood) void turn.then((result) => (admitted += result === 'go' ? 1 : 0));
  assert.equal(await limiter.turn(new PassThrough(), '198.51.100.7:1'), 'go');
  // Only the burst of two, and the one at the front of the flood's queue, go first.
  assert.ok(admitted <= 3, `it waited behind ${admitted} handshakes of the flood`);
  for (const stream of streams) stream.destroy();
  const turns = await Promise.all(flood);
  assert.ok(turns.filter((turn) => turn === 'busy').length > 100);
});

test('admits a burst faster while the event loop has spare capacity', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout', 'setInterval'] });
  let nowMs = 0;
  t.mock.method(performance, 'now', () => nowMs);
  const admitted = { idle: 0, busy: 0 };
  for (const [name, load] of [
    ['idle', 0.8],
    ['busy', 0.95],
  ] as const) {
    const limiter = new HandshakeLimiter(10, () => load);
    for (let count = 0; count < 20; count += 1)
      void limiter.turn(new PassThrough(), '192.0.2.1:1').then((turn) => (admitted[name] += turn === 'go' ? 1 : 0));
  }
  while (nowMs < 560) {
    nowMs += 1;
    t.mock.timers.tick(1);
    await nextTurn();
  }
  // The limiter allows a burst of two handshakes, then eight per second.
  assert.ok(admitted.busy > 2 && admitted.busy <= 6, `${admitted.busy} handshakes without spare capacity`);
  assert.equal(admitted.idle, 20);
});

test('queues a burst that exceeds the guaranteed rate while the event loop has spare capacity', async () => {
  // The guaranteed rate serves only 42 of these within the queue timeout.
  const limiter = new HandshakeLimiter(10, () => 0);
  const turns = await Promise.all(Array.from({ length: 100 }, () => limiter.turn(new PassThrough(), '192.0.2.1:1')));
  assert.deepEqual(new Set(turns), new Set(['go']));
});

test('bounds the longer queue, and still makes room in it for another network', async () => {
  const limiter = new HandshakeLimiter(10, () => 1);
  const streams = Array.from({ length: 1_302 }, () => new PassThrough());
  const flood = streams.map((stream) => limiter.turn(stream, '192.0.2.1:1'));
  assert.equal(await limiter.turn(new PassThrough(), '198.51.100.7:1'), 'go');
  for (const stream of streams) stream.destroy();
  const rejected = (await Promise.all(flood)).filter((turn) => turn === 'busy').length;
  assert.ok(rejected > 90 && rejected < 1_250, `${rejected} were rejected`);
});
