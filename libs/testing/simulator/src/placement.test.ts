import assert from 'node:assert/strict';
import { test } from 'node:test';
import { GreedyDiscovery, rankProxies, RegistryCore } from '@xylem/discovery';
import { SimulatedDeployment } from './world.ts';

const RANKED = rankProxies(
  'berlin',
  ['p1', 'p2', 'p3', 'p4', 'p5'].map((id) => ({ id, zone: 0 })),
  5,
);

function start(settings: { tunnelsPerAgent: number | undefined }, singleTunnel = false) {
  const world = new SimulatedDeployment({
    seed: 1,
    registries: 2,
    proxies: 5,
    leaves: { berlin: singleTunnel ? 1 : 2 },
    balancer: 'random',
    cores: {
      registry: (config, host) => new RegistryCore({ ...config, ...settings }, host.now()),
      leaf: (config, host) => new GreedyDiscovery({ ...config, singleTunnel }, host.random, host.now()),
    },
  });
  const expectTunnels = (proxies: readonly string[]): void => {
    world.run(world.now + 120_000);
    assert.equal(world.trace.violation, undefined);
    for (const agent of world.agents.values())
      assert.deepEqual(new Set(agent.tunnelEnds().map(({ proxy }) => proxy)), new Set(proxies));
  };
  return { world, expectTunnels };
}

test('agents follow a changed setting although gossip is lost and reordered', () => {
  const settings: Parameters<typeof start>[0] = { tunnelsPerAgent: undefined };
  const { world, expectTunnels } = start(settings);
  Object.assign(world.gossip, { dropChance: 0.2, duplicateChance: 0.2, maxDelayMs: 3_000 });
  expectTunnels(RANKED);
  for (const count of [2, 3, 1, 9, 2, undefined]) {
    settings.tunnelsPerAgent = count;
    for (const registry of world.registries.values()) {
      world.crash(registry);
      registry.start();
      world.run(world.now + 5_000);
    }
    expectTunnels(RANKED.slice(0, count));
  }
});

test('without a registry, the next root proxy stands in for a frozen one until it returns', () => {
  const { world, expectTunnels } = start({ tunnelsPerAgent: 2 });
  expectTunnels(RANKED.slice(0, 2));
  for (const registry of world.registries.values()) world.crash(registry);
  const first = world.proxies.get(RANKED[0] ?? '');
  first?.host.pause();
  expectTunnels(RANKED.slice(1, 3));
  first?.host.resume();
  expectTunnels(RANKED.slice(0, 2));
  for (const registry of world.registries.values()) registry.start();
  expectTunnels(RANKED.slice(0, 2));
});

test('an agent with a single tunnel dials only when its root proxy leaves', () => {
  const { world, expectTunnels } = start({ tunnelsPerAgent: 2 }, true);
  world.run(10_000);
  const [agent] = world.agents.values();
  const home = world.proxies.get(agent?.tunnelEnds()[0]?.proxy ?? '');
  assert.ok(agent !== undefined && home !== undefined);
  const { dialsMade } = agent;
  world.addProxy();
  expectTunnels([home.id]);
  assert.equal(agent.dialsMade, dialsMade);
  home.drain(1_000, 30_000, () => world.crash(home));
  for (const until = world.now + 40_000; world.scheduler.step(until);) assert.notEqual(agent.tunnelEnds().length, 0);
  assert.deepEqual([home.host.alive, agent.tunnelEnds().length], [false, 1]);
});
