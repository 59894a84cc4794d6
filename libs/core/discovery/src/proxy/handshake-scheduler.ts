/**
 * Decides when each TLS handshake starts, so that a root proxy admits only what it can finish. A handshake costs many
 * times as much as refusing it.
 *
 * Handshakes start on the ticks of a timer, after the work of open connections such as heartbeats. A tick that is late
 * earns no more than one that is on time, so the rates fall by themselves when the process is slow or busy.
 */
import type { Clock, Instant } from '@xylem/base';
import { HandshakeQueue } from './handshake-queue.ts';

/**
 * The rate of each class as a multiple of the agents' rate, in the order in which the classes get spare CPU time. A
 * client claims its class before it authenticates, so every class has a rate that the others cannot take.
 *
 *   lane      Carries a user's connection, for which a dial is waiting.
 *   user      gRPC from the CLI.
 *   http      Browsers, the SSH gateway and enrolment.
 *   agent     Any other gRPC.
 *   fallback  May be the WebSocket of an agent that is also waiting for a direct handshake.
 */
const RATES = { lane: 4, user: 1, http: 2, agent: 1, fallback: 0.5 } as const;
export type HandshakeClass = keyof typeof RATES;

/** The agents' rate that one core sustains without adding latency to open connections. */
const DEFAULT_HANDSHAKES_PER_SECOND = 50;
/** Fraction of a second's handshakes that may start as a burst. */
const BURST_PART = 0.2;
const TICK_MS = 3;
/** The most time that one tick counts for. */
const MAX_TICK_MS = 10;
/** A tick after this long shows that the process is slow or busy. */
const LATE_TICK_MS = 20;
const MAX_STARTS_PER_TICK = 4;
/**
 * This many arrivals before a late tick show that more connections wait in the kernel, where users cannot overtake
 * agents. Agents then get a tenth of their rate and no burst, so that the process accepts those connections sooner.
 */
const BACKLOG = { arrivals: 8, tickMs: 1 } as const;
/** One more handshake starts in a tick for each of these that the event loop's utilization is below. */
const SPARE_THRESHOLDS = [0.9, 0.85];
/** Weight of the latest tick in the moving average of the utilization. */
const LATEST_WEIGHT = 0.1;
/** A handshake is refused after this long, while its client is still there to hear the refusal. Agents wait 7.5 s. */
const MAX_WAIT_MS = 5_000;
/** Maximum length of a queue, which is about what one core completes within MAX_WAIT_MS. */
const MAX_QUEUED = 1_200;
/** How long a backlog is measured before those who cannot be reached in time are refused. */
const MEASURE_MS = 1_000;

export interface HandshakeSchedulerOptions {
  /** A fixed maximum for agents. Without it, spare CPU time raises the default rate. */
  readonly handshakesPerSecond?: number | undefined;
  /** Returns the event loop's utilization since the previous call. */
  readonly readUtilization: () => number;
}

/** The queue and the token bucket of one class. */
class ClassState {
  readonly queue = new HandshakeQueue();
  readonly burst: number;
  readonly perMs: number;
  tokens: number;
  startsLeft = MAX_STARTS_PER_TICK;
  /** The number of handshakes that can start within MAX_WAIT_MS. */
  capacity = MAX_QUEUED;
  measured: { readonly since: Instant; started: number } = { since: 0, started: 0 };

  constructor(perSecond: number) {
    this.tokens = this.burst = Math.max(1, Math.floor(perSecond * BURST_PART));
    this.perMs = Math.max(1 - BURST_PART, perSecond - this.burst) / 1_000;
  }

  startNext(): void {
    this.measured.started += 1;
    this.queue.takeNext()?.decide(true);
  }

  /** Starts the handshakes that the tokens allow, and refuses those that will not be reached in time. */
  serve(now: Instant): void {
    const { queue } = this;
    while (now - (queue.oldest?.arrivedAt ?? now) >= MAX_WAIT_MS) queue.remove(queue.oldest)?.decide(false);
    for (; queue.size > 0 && this.tokens >= 1 && this.startsLeft > 0; this.startsLeft -= 1) {
      this.tokens -= 1;
      this.startNext();
    }
    const elapsedMs = now - this.measured.since;
    if (elapsedMs >= MEASURE_MS) {
      const reachable = (this.measured.started * MAX_WAIT_MS) / elapsedMs;
      // Move only halfway, and keep the burst, so that one slow second does not empty the queue.
      this.capacity = Math.min(
        MAX_QUEUED,
        Math.max(this.burst, (Math.min(this.capacity, queue.size) + reachable) / 2, reachable),
      );
      this.measured = { since: now, started: 0 };
    }
    while (queue.size > this.capacity) queue.takeLast()?.decide(false);
  }
}

export class HandshakeScheduler {
  readonly #clock: Clock;
  readonly #options: HandshakeSchedulerOptions;
  readonly #classes: Readonly<Record<HandshakeClass, ClassState>>;
  #utilization = 1;
  /** The number of requests since the previous tick. */
  #arrivals = 0;
  #isTickScheduled = false;

  constructor(clock: Clock, options: HandshakeSchedulerOptions) {
    this.#clock = clock;
    this.#options = options;
    const { handshakesPerSecond = DEFAULT_HANDSHAKES_PER_SECOND } = options;
    const entries = Object.entries(RATES).map(([name, rate]) => [name, new ClassState(rate * handshakesPerSecond)]);
    this.#classes = Object.fromEntries(entries) as Record<HandshakeClass, ClassState>;
  }

  /** Calls `decide` once, now or within MAX_WAIT_MS, unless the returned function withdraws the request first. */
  request(claimed: HandshakeClass, network: string, decide: (isAdmitted: boolean) => void): () => void {
    const now = this.#clock.now();
    this.#arrivals += 1;
    const isOrdinary = claimed === 'fallback' && this.#classes.agent.queue.size === 0;
    const state = this.#classes[isOrdinary ? 'http' : claimed];
    if (state.queue.size === 0) {
      const isFixed = this.#options.handshakesPerSecond !== undefined;
      state.capacity = Math.min(MAX_QUEUED, isFixed ? state.burst + state.perMs * MAX_WAIT_MS : Infinity);
      state.measured = { since: now, started: 0 };
    }
    const handshake = { network, arrivedAt: now, decide };
    state.queue.add(handshake);
    state.serve(now);
    this.#scheduleTick(now);
    return () => void state.queue.remove(handshake);
  }

  #scheduleTick(now: Instant): void {
    if (this.#isTickScheduled) return;
    this.#isTickScheduled = true;
    this.#clock.at(now + TICK_MS, () => this.#tick(now));
  }

  #tick(previous: Instant): void {
    this.#isTickScheduled = false;
    const [now, classes] = [this.#clock.now(), Object.values(this.#classes)];
    const isLate = now - previous > LATE_TICK_MS;
    const hasBacklog = isLate && this.#arrivals >= BACKLOG.arrivals;
    this.#arrivals = 0;
    for (const state of classes) {
      const yields = hasBacklog && (state === this.#classes.agent || state === this.#classes.fallback);
      const countedMs = yields ? BACKLOG.tickMs : Math.min(now - previous, MAX_TICK_MS);
      state.tokens = Math.min(state.burst, state.tokens + state.perMs * countedMs);
      state.startsLeft = yields ? Number(state.tokens === state.burst) : MAX_STARTS_PER_TICK;
      state.serve(now);
    }
    if (this.#options.handshakesPerSecond === undefined) {
      const measured = this.#options.readUtilization();
      // A process that was denied the CPU while it waited for I/O has measured that time as idle.
      this.#utilization += ((isLate ? 1 : measured) - this.#utilization) * LATEST_WEIGHT;
      for (const threshold of SPARE_THRESHOLDS)
        if (this.#utilization < threshold) classes.find(({ queue }) => queue.size > 0)?.startNext();
    }
    if (classes.some(({ queue, tokens, burst }) => queue.size > 0 || tokens < burst)) this.#scheduleTick(now);
    else this.#utilization = 1;
  }
}
