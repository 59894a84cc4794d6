import { BALANCER_POLICIES } from './balancer.ts';
import type { BalancerPolicy } from './balancer.ts';
import { Chaos } from './chaos.ts';
import { Checkers } from './checkers.ts';
import { checkConvergence, findConvergenceDelay } from './convergence.ts';
import type { CoreFactories } from './cores.ts';
import { planFaults } from './faults.ts';
import type { Fault } from './faults.ts';
import { KeyedRandom } from './random.ts';
import type { TraceLine, Violation } from './trace.ts';
import { SimulatedDeployment } from './world.ts';
import type { WorldOptions } from './world.ts';

/** Length of the fault injection phase, in virtual milliseconds. */
const CHAOS_MS = 60_000;
const POLL_INTERVAL_MS = 250;
/** Time allowed for convergence after healing (guarantee L9 for restored stores). */
const CONVERGE_MS = 30_000;
/** Extra time allowed for agents' unconfirmed membership information to expire. */
const EXTRA_CONVERGE_MS = 180_000;
/** How long guarantee L2 is observed after convergence. */
const QUIET_MS = 60_000;
const UNNOTICED_MS = 30_000;
/** Dials allowed per agent while idle: one jittered probe per minute. */
const QUIET_DIALS = 1;
/** Attempts to replace relayed tunnels allowed per agent while idle: one per second. */
const QUIET_DIRECT_ATTEMPTS = 60;
/** Time allowed for recording a claim again after it moves to another tunnel. */
const REPLACED_MS = 1_000;

export interface RunOptions {
  readonly seed: number;
  readonly keepTrace?: boolean;
  /** Overrides the faults that the seed would generate. */
  readonly faults?: readonly Fault[];
  /** Overrides production state machines, to plant bugs. */
  readonly cores?: Partial<CoreFactories>;
}

export interface RunReport {
  readonly seed: number;
  readonly balancer: BalancerPolicy;
  readonly faults: readonly Fault[];
  readonly violation: Violation | undefined;
  /** Virtual milliseconds from healing to convergence. */
  readonly convergedMs: number | undefined;
  readonly steps: number;
  readonly hash: string;
  readonly trace: readonly TraceLine[];
}

/** Generates the deployment for a seed. */
function generateWorld({ seed, keepTrace = false, cores = {} }: RunOptions): WorldOptions {
  const random = new KeyedRandom(seed, 'options');
  const balancer = random.pick('balancer', BALANCER_POLICIES);
  const leaves = ['berlin', 'tokyo'].slice(0, random.integer('leaves', 1, 2));
  return {
    seed,
    registries: random.integer('registries', 1, 3),
    proxies: random.integer('proxies', 1, 5),
    leaves: Object.fromEntries(leaves.map((leaf) => [leaf, random.integer(leaf, 1, 3)])),
    balancer,
    drift: random.between('drift', 0, 2e-4),
    keepTrace,
    cores,
  };
}

/** Simulates one seed. The same options always produce the same report. */
export function simulate(options: RunOptions): RunReport {
  const { seed } = options;
  const shape = generateWorld(options);
  const world = new SimulatedDeployment(shape);
  const faults = options.faults ?? planFaults(seed, CHAOS_MS);
  const convergedMs = new Run(world, faults).run();
  const { violation, hash, lines } = world.trace;
  const { balancer } = shape;
  const { steps } = world.scheduler;
  return {
    seed,
    balancer,
    faults,
    violation,
    convergedMs,
    steps,
    hash,
    trace: lines,
  };
}

class Run {
  readonly #world: SimulatedDeployment;
  readonly #chaos: Chaos;
  readonly #checkers: Checkers;

  constructor(world: SimulatedDeployment, faults: readonly Fault[]) {
    this.#world = world;
    this.#chaos = new Chaos(world, faults);
    this.#checkers = new Checkers(world);
  }

  /** Runs the fault, healing and idle phases. Returns the convergence time, or undefined if there was no convergence. */
  run(): number | undefined {
    try {
      this.#advance(CHAOS_MS);
      this.#chaos.heal();
      const convergedMs = this.#converge();
      if (!this.#isBroken) this.#watchQuiet();
      return convergedMs;
    } catch (error) {
      const detail = error instanceof Error ? `${error.message} ${error.stack ?? ''}` : String(error);
      this.#world.fail('assertion', detail);
      return undefined;
    }
  }

  get #isBroken(): boolean {
    return this.#world.trace.violation !== undefined;
  }

  /** Runs until the given time or the first violation. */
  #advance(until: number): void {
    for (let at = this.#world.now; at < until && !this.#isBroken;) {
      at = Math.min(at + POLL_INTERVAL_MS, until);
      while (!this.#isBroken && this.#world.scheduler.step(at)) this.#checkers.afterStep();
      this.#checkers.poll(this.#chaos.calm);
    }
  }

  #converge(): number | undefined {
    const world = this.#world;
    const from = world.now;
    let due = from + CONVERGE_MS;
    for (;;) {
      this.#advance(world.now + POLL_INTERVAL_MS);
      if (this.#isBroken) return undefined;
      const reason = checkConvergence(world);
      if (reason === undefined) return world.now - from;
      if (world.now >= due && findConvergenceDelay(world) !== undefined)
        due = Math.min(world.now + CONVERGE_MS, from + CONVERGE_MS + EXTRA_CONVERGE_MS);
      if (world.now > due) world.fail('L1', `${reason}, ${(world.now - from).toFixed(0)} ms after everything healed`);
    }
  }

  /** Checks that idle agents do not dial (L2) and that every claimed tunnel serves users (L4). */
  #watchQuiet(): void {
    const world = this.#world;
    // Allow time for detecting idle tunnels that were lost without a reset.
    this.#advance(world.now + UNNOTICED_MS);
    const before = [...world.agents.values()].map(
      (agent) => [agent, agent.dialsMade, agent.directAttemptsMade] as const,
    );
    const incarnations = world.liveProxies().map((proxy) => ({ proxy, life: proxy.root?.status().incarnation }));
    for (const { proxy } of incarnations) proxy.dialNodes();
    this.#advance(world.now + QUIET_MS);
    for (const { proxy, life: earlier } of incarnations)
      if (proxy.root?.status().incarnation !== earlier)
        proxy.host.fail('S3', 'registered again although no fault was active');
    for (const [{ host, dialsMade, directAttemptsMade }, dialsBefore, directAttemptsBefore] of before) {
      const directAttempts = directAttemptsMade - directAttemptsBefore;
      const probes = dialsMade - dialsBefore - directAttempts;
      if (probes > QUIET_DIALS || directAttempts > QUIET_DIRECT_ATTEMPTS)
        host.fail(
          'L2',
          `made ${String(probes)} probes and ${String(directAttempts)} direct attempts in an idle minute`,
        );
    }
    // A relayed tunnel may just have been replaced by a direct one, so allow time for its claim to be recorded.
    const until = world.now + REPLACED_MS;
    while (!this.#isBroken && checkConvergence(world) !== undefined && world.now < until)
      this.#advance(world.now + POLL_INTERVAL_MS);
    const reason = checkConvergence(world);
    if (reason !== undefined) world.fail('L1', `diverged again during an idle minute: ${reason}`);
    for (const { host, unserved } of world.liveProxies())
      if (unserved.length > 0)
        host.fail('L4', `has unserved dials although no fault was active: ${unserved.join(', ')}`);
  }
}
