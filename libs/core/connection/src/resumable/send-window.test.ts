import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { EndpointListener } from '../endpoint.ts';
import { ResumableEndpoint } from './resumable-endpoint.ts';
import { SendWindow } from './send-window.ts';

const MIB = 1_048_576;

/** Sends a full window per round over a link with the given rate and round trip. Returns the window of each round. */
function simulate(bytesPerMs: number, roundTripMs: number): number[] {
  const window = new SendWindow();
  let now = 0;
  return Array.from({ length: 12 }, () => {
    const { bytes } = window;
    // The first byte meets no queue.
    window.acknowledged(1, now, now + roundTripMs);
    const sentAt = now;
    now += Math.max(roundTripMs, bytes / bytesPerMs) + 0.001;
    window.acknowledged(bytes, sentAt, now);
    return bytes;
  });
}

test('on a long, fast link the window grows past the bandwidth-delay product', () => {
  const window = simulate(100_000, 80).at(-1) ?? 0;
  assert.ok(window > 100_000 * 80, `${window}`);
});

test('on a short link the window stays small, although data queues up', () => {
  assert.deepEqual(new Set(simulate(100_000, 1)), new Set([2 * MIB]));
});

test('the window applies only while connections compete for memory, and never to a paused endpoint', () => {
  const nothing = (): void => undefined;
  const lane = { start: nothing, write: () => true, end: nothing, reset: nothing, pause: nothing, resume: nothing };
  const chunk = Buffer.alloc(500_000);
  const fill = (endpoint: ResumableEndpoint): number => {
    let chunks = 1;
    while (endpoint.write([chunk], chunk.length)) chunks += 1;
    return chunks;
  };
  const [first, second] = [new ResumableEndpoint(lane), new ResumableEndpoint(lane)];
  let drains = 0;
  const drained = (): void => void (drains += 1);
  const listener: EndpointListener = {
    read: nothing,
    ended: nothing,
    drained,
    flushed: nothing,
    confirmed: nothing,
    lost: nothing,
  };
  second.start(listener);
  assert.deepEqual([fill(first), fill(second)], [17, 5]);
  // A paused endpoint cannot receive acknowledgements. It must keep sending, and keep its data for a resume.
  second.pause();
  assert.equal(drains, 1);
  assert.equal(second.write([chunk], chunk.length), true);
  let retransmitted = 0;
  second.attach({ ...lane, write: (_pieces, bytes) => (retransmitted += bytes) > 0 }, 0);
  assert.equal(retransmitted, 6 * chunk.length);
});
