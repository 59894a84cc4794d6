/** Tests that discovery converges when sites hear different lists, and that no site hears of another's site proxy. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { checkConvergence } from './convergence.ts';
import { KeyedRandom } from './random.ts';
import { SimulatedDeployment } from './world.ts';

function createWorld(seed) {
  const leaves = { home: 2, office: 1, plain: 1 };
  const world = new SimulatedDeployment({ seed, registries: 2, proxies: 3, leaves, balancer: 'random' });
  for (const [name, site] of [
    ['h1', 'home'],
    ['h2', 'home'],
    ['o1', 'office'],
  ])
    world.addSiteProxy(name, site);
  return world;
}

const runFor = (world, ms) => world.run(world.now + ms);
const listStates = ({ discovery }) => discovery.status().entries.map(({ proxy, state }) => `${proxy} ${state}`);

function assertConverged(world, label) {
  assert.equal(world.trace.violation, undefined, label);
  assert.equal(checkConvergence(world), undefined, label);
  assert.equal(world.agents.get('plain-1').sites, undefined, label);
}

test('each site claims the root cluster and its own site proxies, whatever fails and however gossip travels', () => {
  for (let seed = 0; seed < 20; seed += 1) {
    const world = createWorld(seed);
    const random = new KeyedRandom(seed, 'site-faults');
    const pick = (items) => items[Math.floor(random.between('pick', 0, items.length))];
    Object.assign(world.gossip, { dropChance: 0.3, duplicateChance: 0.3, maxDelayMs: 8_000 });
    for (let step = 0; step < 12; step += 1) {
      const all = [world.siteProxies, world.siteProxies, world.proxies, world.agents, world.registries];
      const process = pick([...pick(all).values()]);
      if (process.host.alive) world.crash(process, random.chance('silently', 0.5));
      else process.start();
      runFor(world, random.between('wait', 0, 12_000));
    }
    world.gossip.quiet();
    // Site proxies that are down stay down.
    for (const group of [world.registries, world.proxies, world.agents])
      for (const process of group.values()) if (!process.host.alive) process.start();
    runFor(world, 300_000);
    assertConverged(world, `seed ${seed}`);
  }
});

test('a site proxy that comes and goes changes nothing for any tunnel to the root cluster', () => {
  const world = createWorld(1);
  runFor(world, 20_000);
  const describe = () =>
    [...world.agents.values()].map((agent) => [agent.discovery.status().revision, listStates(agent)]);
  const before = describe();
  const [h1, { sites }] = [world.siteProxies.get('h1'), world.agents.get('home-1')];
  world.crash(h1, true);
  runFor(world, 30_000);
  // The list's revision proves the departure, long before the entry would expire.
  assert.equal(listStates(sites)[0], 'h1 gone');
  const dials = sites.dialsMade;
  runFor(world, 30_000);
  assert.equal(sites.dialsMade, dials);
  h1.start();
  runFor(world, 5_000);
  assertConverged(world);
  assert.deepEqual(describe(), before);
});

test('tunnels to a site proxy stay open while the site is cut off from the root cluster', () => {
  const world = createWorld(2);
  runFor(world, 20_000);
  const [agent, o1] = [world.agents.get('office-1'), world.siteProxies.get('o1')];
  const [{ tunnel }] = agent.sites.discovery.status().entries;
  for (const process of [...world.proxies.values(), ...world.registries.values()]) world.crash(process, true);
  runFor(world, 600_000);
  assert.deepEqual(listStates(agent.sites), ['o1 claimed']);
  assert.equal(agent.discovery.status().claimed, 0);
  for (const process of [...world.registries.values(), ...world.proxies.values()]) process.start();
  runFor(world, 60_000);
  assertConverged(world);
  assert.equal(o1.root.status().tunnels[0].tunnel, tunnel);
});
