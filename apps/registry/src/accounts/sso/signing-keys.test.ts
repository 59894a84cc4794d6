import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { CachedFetch } from './signing-keys.ts';

/** Returns a cache whose value is the number of fetches so far. */
function openCache(t: TestContext, cooldownMs: number) {
  const world = { nowMs: 0, fetches: 0, isDown: false };
  t.mock.method(performance, 'now', () => world.nowMs);
  const cache = new CachedFetch(async () => {
    world.fetches += 1;
    if (world.isDown) throw new Error('down');
    return world.fetches;
  }, cooldownMs);
  return { world, cache };
}

test('callers share a fetch, and without a cooldown a failure is retried at once', async (t) => {
  const { world, cache } = openCache(t, 0);
  assert.deepEqual(await Promise.all([cache.get(), cache.get({ maxAgeMs: 0 })]), [1, 1]);
  Object.assign(world, { nowMs: 599_999, isDown: true });
  assert.equal(await cache.get(), 1);
  world.nowMs += 1;
  await assert.rejects(cache.get(), /down/);
  world.isDown = false;
  assert.equal(await cache.get(), 3);
});

test('a failure is repeated during the cooldown, and a stale value serves only within its limit', async (t) => {
  const { world, cache } = openCache(t, 10);
  await cache.get();
  Object.assign(world, { nowMs: 50, isDown: true });
  assert.equal(await cache.get({ maxAgeMs: 0, maxStaleMs: 51 }), 1);
  world.isDown = false;
  await assert.rejects(cache.get({ maxAgeMs: 0, maxStaleMs: 50 }), /down/);
  world.nowMs += 10;
  assert.equal(await cache.get({ maxAgeMs: 0 }), 3);
});
