import type { Clock, Random } from '@xylem/base';
import { ResumableClientEndpoint, ResumableConnections, ResumableEndpoint, ResumeScheduler } from '@xylem/connection';
import type { Endpoint, ResumeFailure, ResumePath, ResumeResult } from '@xylem/connection';
import { KeyedRandom, Scheduler, Trace } from '@xylem/simulator';
import { SimulatedAgent } from './agent.ts';
import { SimulatedLane, join } from './lane.ts';
import { Program } from './program.ts';
import type { ProgramHost } from './program.ts';

/** The production classes, which a planted bug replaces. */
export interface ResumptionCores {
  readonly Scheduler: typeof ResumeScheduler;
  readonly Connections: typeof ResumableConnections;
}

export interface ResumptionWorldOptions {
  readonly seed: number;
  readonly keepTrace: boolean;
  readonly cores: Partial<ResumptionCores>;
  /** The root proxy's CPU time for one attempt. It serves the attempts of all clients in turn. */
  readonly attemptMs: number;
  /** One-way delay between a client and the agent. */
  readonly delayMs: number;
  readonly isOldAgent: boolean;
}

export interface SimulatedConnection {
  readonly user: Program;
  readonly node: Program;
  readonly endpoint: ResumableClientEndpoint;
  /** The user's end of the latest lane. */
  lane: SimulatedLane;
}

/** As in the client. An attempt that is given up still costs the root proxy its time. */
const ATTEMPT_TIMEOUT_MS = 6_000;
const ACK_DELAY_MS = 1_000;
const SWEEP_MS = 5_000;
/** Enough for the longest chain of promises that one event starts. */
const MICROTASK_TURNS = 8;
const NO_ROUTE: ResumeFailure = { kind: 'retryable', detail: 'no route' };

/** Clients with many connections to one agent, and the route between them. */
export class ResumptionWorld implements Clock, ProgramHost {
  readonly scheduler: Scheduler;
  readonly trace: Trace;
  readonly agent: SimulatedAgent;
  readonly connections: SimulatedConnection[] = [];
  isRouteUp = true;
  /** The share of the agent's answers that are lost. */
  answerLoss = 0;
  attempts = 0;
  readonly #options: ResumptionWorldOptions;
  readonly #random: KeyedRandom;
  readonly #clients: ResumeScheduler[] = [];
  #lanes: (readonly [user: SimulatedLane, agent: SimulatedLane])[] = [];
  #proxyFreeAt = 0;

  constructor(options: ResumptionWorldOptions) {
    const { seed, keepTrace, cores, isOldAgent } = options;
    const { Connections = ResumableConnections } = cores;
    this.#options = options;
    this.#random = new KeyedRandom(seed, 'route');
    this.scheduler = new Scheduler(seed);
    this.trace = new Trace(keepTrace);
    this.agent = new SimulatedAgent(() => new Connections({ now: () => this.now() }), !isOldAgent);
    this.#sweep();
  }

  now(): number {
    return this.scheduler.now;
  }

  at(instant: number, callback: () => void): () => void {
    const scheduled = this.scheduler.at(instant, callback);
    return () => scheduled.cancel();
  }

  violate(invariant: string, detail: string): void {
    this.trace.fail(this.now(), invariant, detail);
  }

  acknowledgeSoon(acknowledge: () => void): void {
    this.scheduler.after(ACK_DELAY_MS, acknowledge);
  }

  /** Runs for `ms`, or until `isDone` or a violation. It never yields to the real event loop. */
  async run(ms: number, isDone: () => boolean = () => false): Promise<void> {
    const until = this.now() + ms;
    while (this.trace.violation === undefined && !isDone() && this.scheduler.step(until)) {
      for (let turn = 0; turn < MICROTASK_TURNS; turn += 1) await Promise.resolve();
    }
  }

  addClient(connections: number): void {
    const { seed, cores } = this.#options;
    const owner = `client${this.#clients.length + 1}`;
    const random: Random = new KeyedRandom(seed, owner);
    const client = new (cores.Scheduler ?? ResumeScheduler)(this, random);
    this.#clients.push(client);
    for (let count = 0; count < connections; count += 1) this.#open(client, owner);
  }

  /** Cuts a share of the lanes. The agent may notice much later than the clients. */
  cutLanes(share: number, agentNoticeMs: number): void {
    this.#lanes = this.#lanes.filter(([user, agent]) => {
      if (!this.#random.chance('cut', share)) return true;
      user.cut(this.#random.between('notice', 0, 50));
      agent.cut(agentNoticeMs);
      return false;
    });
  }

  close(): void {
    for (const client of this.#clients) client.close('cancelled', 'the simulation is over');
    this.agent.close();
  }

  #open(client: ResumeScheduler, owner: string): void {
    const name = `${owner}/${this.connections.length}`;
    const nonce = Buffer.alloc(16, 0);
    nonce.writeUInt32BE(this.connections.length);
    const [near, far] = this.#openLane();
    const path: ResumePath = {
      connection: nonce,
      route: 'agent',
      group: 'node',
      resume: (request) =>
        this.#attempt(
          name,
          (lane) => this.agent.resume(nonce, owner, request, lane),
          (lane) => (connection.lane = lane),
        ),
      openStandby: (channel) => this.#openStandby(owner, channel),
    };
    const [user, node] = [new Program(`user ${name}`, this), new Program(`node ${name}`, this)];
    const connection: SimulatedConnection = {
      user,
      node,
      endpoint: new ResumableClientEndpoint(near, path, client),
      lane: near,
    };
    this.connections.push(connection);
    this.agent.begin(nonce, owner, far, node);
    user.attach(connection.endpoint);
  }

  async #openStandby(owner: string, channel: Endpoint): Promise<ResumeFailure | undefined> {
    const result = await this.#attempt(`${owner}/standby`, (lane) => this.agent.openStandby(owner, lane));
    if (result.kind !== 'connected') return result;
    join(channel, new ResumableEndpoint(result.lane));
    return undefined;
  }

  #attempt(
    name: string,
    serve: (lane: SimulatedLane) => number | ResumeFailure,
    onConnected?: (lane: SimulatedLane) => void,
  ): Promise<ResumeResult> {
    const { attemptMs, delayMs } = this.#options;
    const { promise, resolve } = Promise.withResolvers<ResumeResult>();
    let isOver = false;
    const finish = (result: ResumeResult): void => {
      if (!isOver) this.trace.add(this.now(), name, result.kind === 'connected' ? 'connected' : result.detail);
      isOver = true;
      resolve(result);
    };
    const answer = (): void => {
      if (!this.isRouteUp || !this.agent.isRunning) return void this.scheduler.after(delayMs, () => finish(NO_ROUTE));
      const [near, far] = this.#openLane();
      const served = serve(far);
      this.scheduler.after(delayMs, () => {
        if (typeof served !== 'number') return finish(served);
        if (isOver || this.#random.chance('answer', this.answerLoss)) {
          far.cut(delayMs);
          return finish({ kind: 'retryable', detail: 'the answer was lost' });
        }
        onConnected?.(near);
        finish({ kind: 'connected', lane: near, receivedBytes: served });
      });
    };
    this.attempts += 1;
    this.#proxyFreeAt = Math.max(this.#proxyFreeAt, this.now()) + attemptMs;
    this.scheduler.at(this.#proxyFreeAt + delayMs, answer);
    this.scheduler.after(ATTEMPT_TIMEOUT_MS, () => finish({ kind: 'retryable', detail: 'timed out' }));
    return promise;
  }

  #openLane(): readonly [SimulatedLane, SimulatedLane] {
    const lane = SimulatedLane.pair(this.scheduler, this.#options.delayMs);
    this.#lanes.push(lane);
    return lane;
  }

  #sweep(): void {
    this.agent.sweep();
    this.scheduler.after(SWEEP_MS, () => this.#sweep());
  }
}
