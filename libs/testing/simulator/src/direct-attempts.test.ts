/** Tests how soon agents replace relayed tunnels with direct ones, and how many dials they spend on it. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { BalancerPolicy } from './balancer.ts';
import { SimulatedDeployment } from './world.ts';

const SITES = 10;
const MINUTE_MS = 60_000;

function createWorld(balancer: BalancerPolicy, proxies: number, sites = SITES): SimulatedDeployment {
  const leaves = Object.fromEntries(Array.from({ length: sites }, (_, index) => [`site${String(index)}`, 1]));
  const world = new SimulatedDeployment({ seed: 1, registries: 1, proxies, leaves, balancer });
  world.quiet = true;
  return world;
}

function countRelayed(world: SimulatedDeployment): number {
  const entries = [...world.agents.values()].flatMap(({ discovery }) => discovery?.status().entries ?? []);
  return entries.filter(({ via }) => via !== undefined).length;
}

function countDirectAttempts(world: SimulatedDeployment): number {
  return [...world.agents.values()].reduce((sum, { directAttemptsMade }) => sum + directAttemptsMade, 0);
}

for (const balancer of ['round-robin', 'random'] as const) {
  test(`quick attempts make tunnels direct within two minutes behind ${balancer}, and the agents stop dialling`, () => {
    const world = createWorld(balancer, 3);
    world.run(29_000);
    assert.ok(countRelayed(world) >= SITES / 2);
    assert.equal(
      countDirectAttempts(world),
      0,
      'direct attempts must not compete with agents that are still connecting',
    );
    world.run(2 * MINUTE_MS);
    // All 15 quick attempts miss for one tunnel in 440, which then waits for a slow attempt.
    assert.ok(countRelayed(world) <= 1);
    for (let minute = 3; countRelayed(world) > 0 && minute <= 60; minute += 1) world.run(minute * MINUTE_MS);
    assert.equal(countRelayed(world), 0);
    const directAttempts = countDirectAttempts(world);
    world.run(world.scheduler.now + 3 * MINUTE_MS);
    assert.equal(countDirectAttempts(world), directAttempts);
    assert.equal(world.trace.violation, undefined);
  });
}

for (const [balancer, mostPerSite] of [
  // This load balancer always picks the same root proxy, which an agent detects after eight tunnels.
  ['first', 10],
  // This load balancer alternates between two of the four root proxies, so the fast retries stop only when the budget
  // of 20 per tunnel is spent.
  ['round-robin-2', 55],
] as const) {
  test(`quick attempts end behind ${balancer}, which never picks some root proxies`, () => {
    const world = createWorld(balancer, 4, 3);
    world.run(5 * MINUTE_MS);
    const early = countDirectAttempts(world);
    assert.ok(countRelayed(world) > 0);
    assert.ok(early <= 3 * mostPerSite, `${String(early)} direct attempts in five minutes`);
    world.run(15 * MINUTE_MS);
    const late = countDirectAttempts(world) - early;
    assert.ok(late <= 3 * 10, `${String(late)} direct attempts in the next ten minutes`);
  });
}

test('an agent makes no quick attempts while handshakes wait in a queue', () => {
  const world = createWorld('round-robin', 3);
  world.run(10_000);
  for (const proxy of world.liveProxies())
    proxy.admit = (_claimed, _network, decide) => proxy.host.after(1_500, () => decide(true));
  world.run(85_000);
  assert.ok(countRelayed(world) > 0);
  assert.ok(countDirectAttempts(world) <= SITES, `${String(countDirectAttempts(world))} direct attempts`);
});
