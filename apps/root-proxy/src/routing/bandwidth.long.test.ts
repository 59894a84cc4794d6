/**
 * Tests bandwidth limits on real connections. Only minimum durations are asserted, because CPU load can slow a
 * transfer.
 */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { afterEach, beforeEach, test } from 'node:test';
import { eventually } from '@xylem/testkit/eventually';
import { expectMetrics, scrape } from '../testing/scrape.ts';
import { claimedBy, connectThrough, World } from '../testing/world.ts';
import type { WorldProxy } from '../testing/world.ts';

const MIB = 1_048_576;
const DIALS = { dialsPerSecond: 1_000, dialBurst: 1_000, connections: 1_000 };

let world: World;

beforeEach(async () => {
  world = await World.create();
});
afterEach(() => world.close());

async function proxyWith(limit: 'perUser' | 'perLeaf', bytesPerSecond: number): Promise<WorldProxy> {
  const limits = { perUser: DIALS, perLeaf: DIALS, [limit]: { ...DIALS, bytesPerSecond } };
  const proxy = await world.proxy('p1', { limits });
  await world.agent('berlin', 'a1');
  await eventually('p1 is claimed', () => claimedBy(proxy, 'a1'));
  return proxy;
}

for (const [limit, by] of [
  ['perUser', 'user'],
  ['perLeaf', 'leaf'],
] as const) {
  test(`limits.${limit}.bytesPerSecond slows an echo, which survives the loss of its tunnel intact`, async () => {
    await world.echoNode('web');
    const proxy = await proxyWith(limit, 2 * MIB);
    const { client, head } = await connectThrough(proxy, 'web.berlin:80');
    const sent = randomBytes(4 * MIB);
    const startedAt = performance.now();
    client.socket.end(sent);
    await expectMetrics(proxy.ports.ops, { [`xylem_held_back_seconds_total{by="${by}"}`]: 'positive' });
    world.balancer.closeAllFor();
    const heard = await client.closes(40_000);
    const tookMs = performance.now() - startedAt;
    assert.ok(sent.equals(Buffer.from(heard.slice(head.length), 'latin1')), 'every byte came back in order');
    // The limit applies to 8 MiB (both directions combined), minus the 2 MiB burst and the last read in each direction.
    assert.ok(tookMs > 2_500, `took ${tookMs} ms`);
    await expectMetrics(proxy.ports.ops, { xylem_tunnels_opened_total: 2 });
  });
}

test('a rate-limited download applies backpressure to the node instead of buffering', async () => {
  let written = 0;
  await world.node('web', (socket) => {
    const write = (): void => {
      do written += MIB;
      while (socket.write(Buffer.alloc(MIB)));
    };
    socket.on('drain', write);
    write();
  });
  const proxy = await proxyWith('perUser', MIB / 4);
  const startedAt = performance.now();
  const { client } = await connectThrough(proxy, 'web.berlin:80');
  await eventually('1 MiB has arrived', () => client.socket.bytesRead > MIB, { intervalMs: 10 });
  const forwarded = (await scrape(proxy.ports.ops)).get('xylem_carried_bytes_total{direction="down"}') ?? Infinity;
  const allowed = ((performance.now() - startedAt) / 1_000 + 1) * (MIB / 4) + MIB / 2;
  assert.ok(forwarded <= allowed, `${forwarded} bytes were forwarded, ${allowed} allowed`);
  assert.ok(written < 64 * MIB, `the node wrote ${written} bytes`);
  client.socket.resetAndDestroy();
});

test('short connections in a loop do not escape the limit', async () => {
  await world.node('web', (socket) => socket.end(Buffer.alloc(100_000, 'x')).resume());
  const proxy = await proxyWith('perUser', 200_000);
  const startedAt = performance.now();
  for (let count = 0; count < 8; count += 1) await (await connectThrough(proxy, 'web.berlin:80')).client.closes(20_000);
  // The limit applies to the 700,000 bytes sent before the last connection, minus the burst.
  assert.ok(performance.now() - startedAt > 2_000);
});
