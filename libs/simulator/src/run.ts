import { BALANCER_POLICIES } from './balancer.ts';
import type { BalancerPolicy } from './balancer.ts';
import { Chaos } from './chaos.ts';
import { Checkers } from './checkers.ts';
import { notConverged, patience } from './convergence.ts';
import type { CoreMakers } from './cores.ts';
import { planFaults } from './faults.ts';
import type { Fault } from './faults.ts';
import { KeyedRandom } from './random.ts';
import type { TraceLine, Violation } from './trace.ts';
import { World } from './world.ts';
import type { WorldOptions } from './world.ts';

/** Faults strike until here, virtual milliseconds. */
const CHAOS_MS = 60_000;
const LOOK_EVERY_MS = 250;
/** After healing everything is as promised within this (L9 for restored stores). */
const CONVERGE_MS = 30_000;
/** What agents believe that nobody vouches for any more expires. */
const PATIENCE_MS = 180_000;
/** L2 is watched for this long once all is claimed. */
const QUIET_MS = 60_000;
const UNNOTICED_MS = 30_000;
/** One jittered probe a minute. */
const QUIET_DIALS = 1;
/** A claim that moves to another tunnel is recorded anew within this. */
const REPLACED_MS = 1_000;

export interface RunOptions {
  readonly seed: number;
  readonly keepTrace?: boolean;
  /** In place of the seed's own. */
  readonly faults?: readonly Fault[];
  /** In place of the product's: planted bugs. */
  readonly cores?: Partial<CoreMakers>;
}

export interface RunReport {
  readonly seed: number;
  readonly balancer: BalancerPolicy;
  readonly faults: readonly Fault[];
  readonly violation: Violation | undefined;
  /** Virtual milliseconds from healing until all was as promised. */
  readonly convergedMs: number | undefined;
  readonly steps: number;
  readonly hash: string;
  readonly trace: readonly TraceLine[];
}

/** The deployment that a seed stands for. */
function worldOf({ seed, keepTrace = false, cores = {} }: RunOptions): WorldOptions {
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

/** One seed from start to verdict. Pure: the same options give the same report. */
export function simulate(options: RunOptions): RunReport {
  const { seed } = options;
  const shape = worldOf(options);
  const world = new World(shape);
  const faults = options.faults ?? planFaults(seed, CHAOS_MS);
  const convergedMs = new Run(world, faults).verdict();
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
  readonly #world: World;
  readonly #chaos: Chaos;
  readonly #checkers: Checkers;

  constructor(world: World, faults: readonly Fault[]) {
    this.#world = world;
    this.#chaos = new Chaos(world, faults);
    this.#checkers = new Checkers(world);
  }

  /** Faults, healing, a quiet minute. Returns how long it took to be whole again, undefined when it took too long. */
  verdict(): number | undefined {
    try {
      this.#advance(CHAOS_MS);
      this.#chaos.heal();
      const convergedMs = this.#converge();
      if (!this.#isBroken) this.#watchQuiet();
      return convergedMs;
    } catch (error) {
      const detail = error instanceof Error ? `${error.message} ${error.stack ?? ''}` : String(error);
      this.#world.fail('no assertion fails', detail);
      return undefined;
    }
  }

  get #isBroken(): boolean {
    return this.#world.trace.violation !== undefined;
  }

  /** Runs on until then, or to the first broken promise. */
  #advance(until: number): void {
    for (let at = this.#world.now; at < until && !this.#isBroken;) {
      at = Math.min(at + LOOK_EVERY_MS, until);
      while (!this.#isBroken && this.#world.scheduler.step(at)) this.#checkers.afterStep();
      this.#checkers.look(this.#chaos.calm);
    }
  }

  #converge(): number | undefined {
    const world = this.#world;
    const from = world.now;
    let due = from + CONVERGE_MS;
    for (;;) {
      this.#advance(world.now + LOOK_EVERY_MS);
      if (this.#isBroken) return undefined;
      const reason = notConverged(world);
      if (reason === undefined) return world.now - from;
      if (world.now >= due && patience(world) !== undefined)
        due = Math.min(world.now + CONVERGE_MS, from + CONVERGE_MS + PATIENCE_MS);
      if (world.now > due) world.fail('L1', `${reason}, ${(world.now - from).toFixed(0)} ms after everything healed`);
    }
  }

  /** L2: nothing to do means nothing is dialled. L4: users of every claimed tunnel are served. */
  #watchQuiet(): void {
    const world = this.#world;
    // An unused tunnel that was lost in silence is noticed only now.
    this.#advance(world.now + UNNOTICED_MS);
    const before = new Map([...world.agents.values()].map((agent) => [agent, agent.dialsMade]));
    const lives = world.liveProxies().map((proxy) => ({ proxy, life: proxy.root?.status().incarnation }));
    for (const { proxy } of lives) proxy.dialNodes();
    this.#advance(world.now + QUIET_MS);
    for (const { proxy, life } of lives)
      if (proxy.root?.status().incarnation !== life)
        proxy.host.fail('S3', 'lost its registration while all is well, and registered anew');
    for (const [{ host, dialsMade }, dials] of before) {
      if (dialsMade - dials > QUIET_DIALS)
        host.fail('L2', `dialled ${String(dialsMade - dials)} times in a quiet minute`);
    }
    // A relayed tunnel that is just being replaced by a direct one is recorded anew.
    const until = world.now + REPLACED_MS;
    while (!this.#isBroken && notConverged(world) !== undefined && world.now < until)
      this.#advance(world.now + LOOK_EVERY_MS);
    const reason = notConverged(world);
    if (reason !== undefined) world.fail('L1', `lost again in a quiet minute: ${reason}`);
    for (const { host, unserved } of world.liveProxies())
      if (unserved.length > 0)
        host.fail('L4', `has users who were not served while all is well: ${unserved.join(', ')}`);
  }
}
