/** Simulates many connections that lose their lanes together or are handed over, and checks guarantees R1 to R4. */
import { KeyedRandom } from '@xylem/simulator';
import type { TraceLine, Violation } from '@xylem/simulator';
import { ResumptionWorld } from './world.ts';
import type { ResumptionCores, ResumptionWorldOptions, SimulatedConnection } from './world.ts';

export interface ResumptionRunOptions {
  readonly seed: number;
  readonly keepTrace?: boolean;
  readonly cores?: Partial<ResumptionCores>;
}

export interface ResumptionReport {
  readonly summary: string;
  readonly violation: Violation | undefined;
  readonly hash: string;
  readonly trace: readonly TraceLine[];
}

const FAULTS = ['outage', 'partial-cut', 'unnoticed-cut', 'handover'] as const;
type Fault = (typeof FAULTS)[number];

/** Shorter than the two minutes for which a connection can be resumed, with room for the recovery. */
const MAX_OUTAGE_MS = 90_000;
/** R2: what a busy connection may wait for the next probe. */
const PROBE_MS = 2_000;
/** R3: attempts of one client while there is no route. At first, a whole window may be on its way. */
const PROBES_PER_SECOND = 5;
const PROBE_BURST = 70;
/** R4: an idle connection's turn takes at most this long, apart from five times its attempt. */
const IDLE_TURN_MS = 150;

/** Runs one seed, which fully determines the run. */
export async function simulateResumption({
  seed,
  keepTrace = false,
  cores = {},
}: ResumptionRunOptions): Promise<ResumptionReport> {
  const random = new KeyedRandom(seed, 'resumption');
  const options: ResumptionWorldOptions = {
    seed,
    keepTrace,
    cores,
    attemptMs: random.pick('cost', [2, 10, 40]),
    delayMs: random.pick('delay', [1, 20, 100]),
    isOldAgent: random.chance('old', 0.15),
  };
  const clients = random.pick('clients', [1, 1, 3, 12]);
  const world = new ResumptionWorld(options);
  const most = random.pick('size', [30, 200, 600]) / clients;
  for (let count = 0; count < clients; count += 1) world.addClient(random.integer('connections', 1, Math.ceil(most)));
  const run = new ResumptionRun(world, options, clients, random);
  const kinds = FAULTS.filter((fault) => fault !== 'handover' || !options.isOldAgent);
  const faults = Array.from({ length: random.integer('faults', 1, 4) }, () => random.pick('fault', kinds));
  for (const fault of faults) await run.inject(fault);
  await run.converge();
  const { violation, hash, lines } = world.trace;
  const report = { violation, hash, trace: [...lines] };
  world.close();
  const agent = options.isOldAgent ? ' to an agent without standby channels' : '';
  return {
    ...report,
    summary: `${world.connections.length} connections of ${clients} clients${agent}: ${faults.join(', ')}`,
  };
}

class ResumptionRun {
  readonly #world: ResumptionWorld;
  readonly #options: ResumptionWorldOptions;
  readonly #clients: number;
  readonly #random: KeyedRandom;

  constructor(world: ResumptionWorld, options: ResumptionWorldOptions, clients: number, random: KeyedRandom) {
    this.#world = world;
    this.#options = options;
    this.#clients = clients;
    this.#random = random;
  }

  async inject(fault: Fault): Promise<void> {
    const [world, random] = [this.#world, this.#random];
    this.#sendSome();
    await world.run(random.between('before', 0, 3 * this.#options.delayMs));
    world.trace.add(world.now(), 'fault', fault);
    if (fault === 'handover') world.agent.park();
    world.cutLanes(fault === 'partial-cut' ? 0.3 : 1, fault === 'unnoticed-cut' ? 60_000 : 0);
    if (fault === 'outage') await this.#withoutRoute(random.between('outage', 0, MAX_OUTAGE_MS));
    if (fault === 'handover') await this.#withoutRoute(random.between('gap', 300, 5_000));
    if (fault === 'handover') world.agent.collect();
    if (random.chance('lossy', 0.3)) {
      // The next fault, or the end, finds the recovery unfinished.
      world.answerLoss = 0.3;
      await world.run(random.between('lossy-for', 0, 3_000));
      world.answerLoss = 0;
      if (fault !== 'outage') return;
    }
    await this.#checkRecovery();
    // Two outages with no time to recover between them would be one that is too long.
    const restMs = fault === 'outage' ? this.#allowedMs(world.connections.length) : 0;
    await world.run(restMs + random.pick('after', [0, 2_000, 130_000]));
  }

  /** R4: every connection gets a lane again. R1: all data has then arrived. */
  async converge(): Promise<void> {
    const world = this.#world;
    await this.#checkRecovery();
    const { attemptMs, delayMs } = this.#options;
    await world.run(10_000 + world.connections.length * (IDLE_TURN_MS + 5 * (this.#clients * attemptMs + 2 * delayMs)));
    const without = world.connections.filter(({ lane }) => !lane.isOpen).length;
    if (without > 0) world.violate('R4', `${without} connections never got a lane again`);
    for (const { user, node } of world.connections) for (const program of [user, node]) program.send(1);
    await world.run(10 * delayMs);
    if (!world.connections.every(isDelivered)) world.violate('R1', 'data was sent but never arrived');
  }

  /** R3: attempts do not grow with the number of connections. */
  async #withoutRoute(ms: number): Promise<void> {
    const world = this.#world;
    const before = world.attempts;
    world.isRouteUp = false;
    await world.run(ms / 2);
    this.#sendSome();
    await world.run(ms / 2);
    world.isRouteUp = true;
    const [made, allowed] = [world.attempts - before, this.#clients * (PROBE_BURST + (PROBES_PER_SECOND * ms) / 1_000)];
    if (made > allowed) world.violate('R3', `${made} attempts in an outage of ${Math.round(ms)} ms`);
  }

  /** R2: pending data arrives within a time that does not depend on the number of idle connections. */
  async #checkRecovery(): Promise<void> {
    const world = this.#world;
    const { isOldAgent } = this.#options;
    this.#sendSome();
    const waiting = world.connections.filter((connection) => !isDelivered(connection));
    // An older agent does not say which connections have data.
    const needed = world.connections.filter(({ endpoint }) => isOldAgent || endpoint.hasUndelivered).length;
    const allowedMs = this.#allowedMs(needed + waiting.length);
    await world.run(allowedMs, () => waiting.every(isDelivered));
    const late = waiting.filter((connection) => !isDelivered(connection)).length;
    if (late > 0)
      world.violate('R2', `${late} of ${waiting.length} busy connections waited over ${Math.round(allowedMs)} ms`);
  }

  /** Returns the time for resuming so many connections. Each client may resume a few idle ones as well. */
  #allowedMs(connections: number): number {
    const { attemptMs, delayMs } = this.#options;
    return PROBE_MS + (connections + 20 * this.#clients) * (attemptMs + delayMs / 8) + 30 * delayMs;
  }

  #sendSome(): void {
    const random = this.#random;
    for (const [index, { user, node }] of this.#world.connections.entries()) {
      if (!random.chance('busy', 0.03)) continue;
      random.pick('sender', [user, node]).send(random.integer('bytes', 1, 300));
      if (random.chance('half-close', 0.1)) (index % 2 === 0 ? user : node).end();
    }
  }
}

function isDelivered({ user, node }: SimulatedConnection): boolean {
  const hasData = user.receivedBytes === node.sentBytes && node.receivedBytes === user.sentBytes;
  return hasData && user.hasReceivedEnd === node.hasSentEnd && node.hasReceivedEnd === user.hasSentEnd;
}
