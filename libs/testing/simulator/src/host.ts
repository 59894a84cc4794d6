import type { Clock } from '@xylem/base';
import { Cpu } from './cpu.ts';
import { KeyedRandom } from './random.ts';
import type { Scheduler } from './scheduler.ts';
import type { Trace } from './trace.ts';

/** How a host's monotonic clock differs from virtual time. */
export interface ClockSkew {
  /** Clock reading at virtual time 0. A monotonic clock's origin is arbitrary. */
  readonly offsetMs: number;
  /** Rate: 1 + drift, for example 1.0002. */
  readonly rate: number;
}

/** State shared by all hosts. */
export interface HostEnvironment {
  readonly seed: number;
  readonly scheduler: Scheduler;
  readonly trace: Trace;
}

/**
 * A simulated process with its own clock and timers. All its work goes through `run`. While it is paused, as by SIGSTOP,
 * its clock advances and work is queued in order. After a crash, work is dropped.
 */
export class Host implements Clock {
  readonly name: string;
  readonly random: KeyedRandom;
  readonly #scheduler: Scheduler;
  readonly #trace: Trace;
  readonly #clock: ClockSkew;
  #generation = 0;
  #alive = false;
  #paused = false;
  #everPaused = false;
  #resumedAt = -Infinity;
  #inbox: (() => void)[] = [];
  /** Incremented whenever the process runs, so that checkers can skip unchanged processes. */
  turns = 0;
  /** Undefined while work takes no time. */
  cpu: Cpu | undefined;

  constructor(name: string, { seed, scheduler, trace }: HostEnvironment, clock: ClockSkew) {
    this.name = name;
    this.random = new KeyedRandom(seed, name);
    this.#scheduler = scheduler;
    this.#trace = trace;
    this.#clock = clock;
  }

  get alive(): boolean {
    return this.#alive;
  }

  get paused(): boolean {
    return this.#paused;
  }

  /** Whether the process has been paused since it last started. */
  get everPaused(): boolean {
    return this.#everPaused;
  }

  /** Reports whether the process was paused at any time in the last `ms` of virtual time. */
  pausedWithin(ms: number): boolean {
    return this.#paused || this.#scheduler.now - this.#resumedAt <= ms;
  }

  /** Incremented on each start, so that callbacks from before a restart can be discarded. */
  get generation(): number {
    return this.#generation;
  }

  /** Unique ID of this run of the process. */
  get life(): string {
    return `${this.name}-${String(this.#generation)}`;
  }

  /** The process's own monotonic clock, in milliseconds. */
  now(): number {
    return this.#clock.offsetMs + this.#scheduler.now * this.#clock.rate;
  }

  start(): void {
    this.#generation += 1;
    this.#alive = true;
    this.#paused = false;
    this.#everPaused = false;
    this.#resumedAt = -Infinity;
    this.note('starts');
  }

  crash(): void {
    this.note('crashes');
    this.#alive = false;
    this.#inbox = [];
  }

  limitCpu(cores: number): void {
    this.cpu = new Cpu(this.#scheduler, cores);
  }

  pause(): void {
    this.#paused = true;
    this.#everPaused = true;
  }

  resume(): void {
    this.#paused = false;
    this.#resumedAt = this.#scheduler.now;
    const inbox = this.#inbox;
    this.#inbox = [];
    for (const work of inbox) this.run(work);
  }

  /** Runs `work` immediately. It is queued if the process is busy or paused, and dropped if the process is dead. */
  run(work: () => void): void {
    if (this.cpu === undefined) return this.#turn(work);
    const generation = this.#generation;
    this.cpu.run(() => {
      if (this.#generation === generation) this.#turn(work);
    });
  }

  #turn(work: () => void): void {
    if (!this.#alive) return;
    if (this.#paused) return void this.#inbox.push(work);
    this.turns += 1;
    work();
  }

  /** Wraps a callback so that it is dropped if the process has restarted in the meantime. */
  bind<A extends readonly unknown[]>(work: (...args: A) => void): (...args: A) => void {
    const generation = this.#generation;
    return (...args) => {
      if (this.#generation === generation) this.run(() => work(...args));
    };
  }

  /** Calls back after a delay on the process's own clock. */
  after(delayMs: number, work: () => void): void {
    this.#scheduler.after(delayMs / this.#clock.rate, this.bind(work));
  }

  at(instant: number, ring: () => void): () => void {
    let isCancelled = false;
    const wake = this.bind(() => {
      if (!isCancelled) ring();
    });
    // Fire a nanosecond late. If rounding made the timer early, nothing would be due and it would be rearmed forever.
    const timer = this.#scheduler.at((instant - this.#clock.offsetMs) / this.#clock.rate + 1e-6, wake);
    return () => {
      isCancelled = true;
      timer.cancel();
    };
  }

  /** Adds a line to the trace. */
  note(what: string): void {
    this.#trace.add(this.#scheduler.now, this.name, what);
  }

  /** Records that this process violated a guarantee. */
  fail(invariant: string, detail: string): void {
    this.#trace.fail(this.#scheduler.now, invariant, `${this.name} ${detail}`);
  }
}
