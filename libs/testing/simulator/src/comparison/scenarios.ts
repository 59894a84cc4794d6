/** The scenarios in which greedy discovery is compared with simpler agents. Each has one agent, and no users. */
import type { AgentProcess } from '../agent-process.ts';
import type { BalancerPolicy } from '../balancer.ts';
import { PRODUCTION_CORES } from '../cores.ts';
import type { CoreFactories } from '../cores.ts';
import { SimulatedDeployment } from '../world.ts';
import { GROW_ONLY, NAIVE, SimpleAgent } from './simple-agent.ts';

export const AGENT_KINDS = ['naive', 'grow-only', 'greedy'] as const;
export type AgentKind = (typeof AGENT_KINDS)[number];

const CORES: Readonly<Record<AgentKind, CoreFactories['leaf']>> = {
  naive: (config, host) => new SimpleAgent(NAIVE, config, host.random, host.now()),
  'grow-only': (config, host) => new SimpleAgent(GROW_ONLY, config, host.random, host.now()),
  greedy: PRODUCTION_CORES.leaf,
};

export const COLD_START = { proxies: 10, limitMs: 120_000 } as const;
export const ROTATION = { proxies: 5, replaced: 2 } as const;
/** Time for the root proxies to register, and then for the agent to claim them. */
const START_MS = 2_000;
const POLL_MS = 10;
/** Replacements start about when the leases of the killed root proxies expire, so that the changes interleave. */
const RESTART_MS = 8_000;
const REPLACEMENT_INTERVAL_MS = 1_000;
const MAX_GOSSIP_DELAY_MS = 5_000;
const MINUTE_MS = 60_000;

export interface ColdStart {
  /** Time until the agent held every claim, or Infinity if it did not within the limit. */
  readonly ms: number;
  readonly dials: number;
  readonly relayed: number;
}

export interface RotationOutcome {
  /** Running root proxies at which the agent holds no claim. */
  readonly unclaimed: readonly string[];
  /** Dead root proxies that the agent still tries to reach. */
  readonly soughtInVain: readonly string[];
  /** Dials in the last minute, without the attempts to replace relayed tunnels. */
  readonly dials: number;
}

/** An agent starts, and has to find the root proxies of a running root cluster. Gossip is reliable. */
export function simulateColdStart(kind: AgentKind, balancer: BalancerPolicy, seed: number): ColdStart {
  const { world, agent } = start(kind, balancer, COLD_START.proxies, seed);
  const isComplete = (): boolean => agent.discovery?.status().claimed === COLD_START.proxies;
  let ms = 0;
  for (let turns = 0; ms < COLD_START.limitMs; ms += POLL_MS) {
    if (turns !== agent.host.turns && isComplete()) break;
    turns = agent.host.turns;
    world.run(world.now + POLL_MS);
  }
  const relayed = agent.discovery?.status().entries.filter(({ via }) => via !== undefined).length ?? 0;
  return { ms: isComplete() ? ms : Infinity, dials: agent.dialsMade, relayed };
}

/**
 * Root proxies are killed and replaced behind a fair load balancer, while gossip is reordered. Once every change has
 * been announced, nothing more is sent. The agent has a minute to settle, and is observed for another.
 */
export function simulateRotation(kind: AgentKind, seed: number): RotationOutcome {
  const { world, agent } = start(kind, 'round-robin', ROTATION.proxies, seed);
  const runFor = (ms: number): void => world.run(world.now + ms);
  const countDials = (): number => agent.dialsMade - agent.directAttemptsMade;
  runFor(START_MS);
  world.gossip.maxDelayMs = MAX_GOSSIP_DELAY_MS;
  for (const proxy of world.liveProxies().slice(0, ROTATION.replaced)) world.crash(proxy);
  runFor(RESTART_MS);
  for (let count = 0; count < ROTATION.replaced; count += 1) {
    runFor(REPLACEMENT_INTERVAL_MS);
    world.addProxy();
  }
  runFor(REPLACEMENT_INTERVAL_MS);
  world.gossip.dropChance = 1;
  runFor(MINUTE_MS);
  const dialsBefore = countDials();
  runFor(MINUTE_MS);
  const live = world.liveProxies().map(({ id }) => id);
  const known = agent.discovery?.status().entries.filter(({ state }) => state !== 'gone') ?? [];
  return {
    unclaimed: live.filter((id) => !known.some(({ proxy, state }) => proxy === id && state === 'claimed')),
    soughtInVain: known.map(({ proxy }) => proxy).filter((proxy) => !live.includes(proxy)),
    dials: countDials() - dialsBefore,
  };
}

function start(
  kind: AgentKind,
  balancer: BalancerPolicy,
  proxies: number,
  seed: number,
): { world: SimulatedDeployment; agent: AgentProcess } {
  const cores = { leaf: CORES[kind] };
  const world = new SimulatedDeployment({ seed, registries: 1, proxies, leaves: {}, balancer, cores });
  world.quiet = true;
  world.run(START_MS);
  return { world, agent: world.addAgent('berlin', 'berlin-1') };
}
