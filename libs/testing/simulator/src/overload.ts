/** Checks guarantee L16: all agents return together to a root proxy with a fraction of a core, while users connect. */
import { HandshakeScheduler } from '@xylem/discovery';
import type { CoreFactories } from './cores.ts';
import type { ProxyProcess } from './proxy-process.ts';
import type { Violation } from './trace.ts';
import { SimulatedDeployment } from './world.ts';

const CORES = 0.1;
const FLEETS = { small: 400, large: 1_200 } as const;
const AGENT_COST_MS = 7.5;
/** The fraction of a fleet whose return is timed. The rest may still be backing off when the root proxy is idle. */
const MOST = 0.9;
const MAX_BACKOFF_MS = 30_000;
/** Allows for the differences between seeds. */
const TOLERANCE = 0.9;
const USER = { intervalMs: 1_000, timeoutMs: 10_000 } as const;

interface Storm {
  /** The rate at which agents returned, until MOST had. */
  readonly perSecond: number;
  readonly violation: Violation | undefined;
}

/** Checks that each storm ends, and that agents return no more slowly in the larger one. */
export function checkOverload(seed: number, cores: Partial<CoreFactories> = {}): Violation | undefined {
  const small = simulateStorm(seed, FLEETS.small, cores);
  if (small.violation !== undefined) return small.violation;
  const large = simulateStorm(seed, FLEETS.large, cores);
  if (large.violation !== undefined || large.perSecond >= TOLERANCE * small.perSecond) return large.violation;
  const detail = `more load cut the agents that return each second from ${small.perSecond.toFixed(1)} to ${large.perSecond.toFixed(1)}`;
  return { invariant: 'L16', at: 0, detail };
}

function simulateStorm(seed: number, agents: number, cores: Partial<CoreFactories>): Storm {
  const world = new SimulatedDeployment({
    seed,
    registries: 1,
    proxies: 0,
    leaves: {},
    balancer: 'round-robin',
    cores: {
      handshakes: (host) => new HandshakeScheduler(host, { readUtilization: () => host.cpu?.readUtilization() ?? 0 }),
      ...cores,
    },
  });
  world.quiet = true;
  const proxy = world.addProxy();
  world.run(2_000);
  for (let index = 0; index < agents; index += 1) world.addAgent(`site${index}`, `a${index}`);
  const countBack = (): number => proxy.tunnelEnds().filter(({ granted, end }) => granted && !end.peerClosed).length;
  while (countBack() < agents) world.run(world.now + 1_000);
  world.run(world.now + 1_000);

  for (const { host } of [proxy, ...world.registries.values()]) host.limitCpu(CORES);
  for (const connection of world.network.connections()) if (connection.ends[1].host === proxy.host) connection.cut();
  proxy.registryLost = () => proxy.host.fail('L16', 'lost its registry session');
  const [startedAt, allowedMs] = [world.now, (2 * agents * AGENT_COST_MS) / CORES];
  let [back, perSecond] = [0, 0];
  while (back < agents && world.trace.violation === undefined) {
    connectUser(world, proxy);
    world.run(world.now + USER.intervalMs);
    back = countBack();
    const elapsedMs = world.now - startedAt;
    if (back >= MOST * agents) perSecond ||= (1_000 * back) / elapsedMs;
    if (elapsedMs > allowedMs + (back >= MOST * agents ? MAX_BACKOFF_MS : 0))
      world.fail('L16', `only ${back} of ${agents} agents are back after ${Math.round(elapsedMs / 1_000)} s`);
  }
  return { perSecond, violation: world.trace.violation };
}

function connectUser(world: SimulatedDeployment, proxy: ProxyProcess): void {
  let isServed = false;
  proxy.host.run(() => proxy.admit('user', 'user', (isAdmitted) => (isServed = isAdmitted)));
  world.scheduler.after(USER.timeoutMs, () => {
    if (!isServed) proxy.host.fail('L16', 'did not serve a user');
  });
}
