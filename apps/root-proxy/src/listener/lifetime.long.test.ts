import assert from 'node:assert/strict';
import { afterEach, beforeEach, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { eventually } from '@xylem/testkit/eventually';
import { alwaysFirstBackend } from '../testing/balancer.ts';
import { claimedBy, connectThrough, World } from '../testing/world.ts';

/** Tests connection lifetimes, using certificates that are valid for only a few seconds. */

let world: World;

beforeEach(async () => {
  world = await World.create();
  await world.echoNode('web');
});
afterEach(() => world.close());

test('direct and relayed tunnels, peer connections and registry sessions outlive the certificates that opened them', async () => {
  world.balancer.policy = alwaysFirstBackend;
  world.credentials.ttlMs = 15_000;
  const overrides = { lifetime: { graceMs: 500 } };
  const [p1, p2] = [await world.proxy('p1', { overrides }), await world.proxy('p2', { overrides })];
  await world.agent('berlin', 'a1');
  const end = Date.now() + world.credentials.ttlMs;
  await eventually('both are claimed', () => claimedBy(p1, 'a1') && claimedBy(p2, 'a1'));
  await eventually('the claims are recorded', () =>
    [p1, p2].every((p) => (p.status().root.tunnels[0]?.token ?? 0n) > 0n),
  );
  const tokens = [p1, p2].map((proxy) => proxy.status().root.tunnels[0]?.token);
  assert.ok(
    [p1, p2].some(({ log }) => log.some(({ event, via }) => event === 'tunnel.attached' && via !== undefined)),
    'one of the tunnels is relayed',
  );
  const users = await Promise.all([p1, p2].map(async (proxy) => (await connectThrough(proxy, 'web.berlin:80')).client));
  for (const word of ['before', 'after']) {
    for (const user of users) user.say(word);
    for (const user of users) await user.waitToReceive(word);
    await sleep(Math.max(0, end + 2_000 - Date.now()));
  }
  assert.deepEqual(
    [p1, p2].map((proxy) => proxy.status().root.tunnels[0]?.token),
    tokens,
  );
  for (const { log } of [p1, p2]) {
    const lost = log.filter(
      ({ event }) => event === 'tunnel.closed' || event === 'peer.lost' || event === 'registry.lost',
    );
    assert.deepEqual(lost, []);
  }
});

test('a CONNECT connection is reset after its access token has expired and the grace period has passed', async () => {
  const p1 = await world.proxy('p1', { overrides: { lifetime: { graceMs: 500 } } });
  await world.agent('berlin', 'a1');
  await eventually('p1 is claimed', () => claimedBy(p1, 'a1'));
  const began = Date.now();
  const { client, head } = await connectThrough(p1, 'web.berlin:80', world.login('ada', 3_000));
  assert.match(head, /^HTTP\/1\.1 200 /);
  await new Promise((resolve) => void client.socket.once('close', resolve));
  const tookMs = Date.now() - began;
  // Token times have one-second precision.
  assert.ok(tookMs >= 2_500, `reset after ${tookMs} ms, before the token had expired`);
  const closed = await eventually('the log line', () => p1.log.find(({ event }) => event === 'connection.closed'));
  assert.equal(closed['kind'], 'reset');
});
