import type { Clock } from '@xylem/base';
import { KeyedRandom } from './random.ts';
import type { Scheduler } from './scheduler.ts';
import type { Trace } from './trace.ts';

/** How a host's monotonic clock differs from virtual time. */
export interface ClockShape {
  /** Reading at virtual time 0; a monotonic clock's zero means nothing. */
  readonly offsetMs: number;
  /** Rate: 1 + drift, for example 1.0002. */
  readonly rate: number;
}

/** What all hosts share. */
export interface Surroundings {
  readonly seed: number;
  readonly scheduler: Scheduler;
  readonly trace: Trace;
}

/**
 * One simulated process: its clock, its timers, its pauses and deaths. Work arrives through `run`; a paused process finds
 * it all, in order, when it resumes (SIGSTOP: the clock goes on, nothing is handled); a dead one loses it.
 */
export class Host implements Clock {
  readonly name: string;
  readonly random: KeyedRandom;
  readonly #scheduler: Scheduler;
  readonly #trace: Trace;
  readonly #clock: ClockShape;
  #generation = 0;
  #alive = false;
  #paused = false;
  #everPaused = false;
  #resumedAt = -Infinity;
  #inbox: (() => void)[] = [];
  /** Rises whenever the process does some work: checkers look again then. */
  turns = 0;

  constructor(name: string, { seed, scheduler, trace }: Surroundings, clock: ClockShape) {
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

  /** In this life. */
  get everPaused(): boolean {
    return this.#everPaused;
  }

  /** Whether it was stopped at any moment of the last `ms`, in virtual time. */
  pausedWithin(ms: number): boolean {
    return this.#paused || this.#scheduler.now - this.#resumedAt <= ms;
  }

  /** Rises with every start, so that what an earlier life left behind cannot reach a later one. */
  get generation(): number {
    return this.#generation;
  }

  /** This start of the process, among all processes. */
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

  /** Handles `work` now, after the pause, or never. */
  run(work: () => void): void {
    if (!this.#alive) return;
    if (this.#paused) return void this.#inbox.push(work);
    this.turns += 1;
    work();
  }

  /** Wraps work for later so that it only runs in this life of the process. */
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
    // A nanosecond late, never early: a rounding error early finds nothing due, and would wake us again for ever.
    const timer = this.#scheduler.at((instant - this.#clock.offsetMs) / this.#clock.rate + 1e-6, wake);
    return () => {
      isCancelled = true;
      timer.cancel();
    };
  }

  /** Writes down what the process does. */
  note(what: string): void {
    this.#trace.add(this.#scheduler.now, this.name, what);
  }

  /** The process did what breaks a promise. */
  fail(promise: string, detail: string): void {
    this.#trace.fail(this.#scheduler.now, promise, `${this.name} ${detail}`);
  }
}
