import { Queue } from '@xylem/base';
import type { Scheduler } from './scheduler.ts';

/**
 * Milliseconds of one core. A returning agent costs about 7.5 ms in all, as in the `overload` benchmark; the division
 * into steps is an estimate.
 */
export const CPU_COST_MS = { turn: 0.02, message: 0.1, clientHello: 0.3, handshake: 4, attach: 2.5 } as const;

/** An event loop with a fraction of a core. Work waits, in order, until the cost of earlier work has been paid. */
export class Cpu {
  readonly #scheduler: Scheduler;
  readonly #cores: number;
  readonly #waiting = new Queue<() => void>();
  #isRunning = false;
  #busyUntil = 0;
  /** The total of virtual time for which the loop has been or will be busy. */
  #busyMs = 0;
  #reading = { at: 0, busyMs: 0 };

  constructor(scheduler: Scheduler, cores: number) {
    this.#scheduler = scheduler;
    this.#cores = cores;
  }

  run(work: () => void): void {
    this.#waiting.push(work);
    if (!this.#isRunning) this.#runNext();
  }

  spend(costMs: number): void {
    this.#busyMs += costMs / this.#cores;
    this.#busyUntil = Math.max(this.#busyUntil, this.#scheduler.now) + costMs / this.#cores;
  }

  /** Returns the fraction of the time since the previous call for which the loop was busy. */
  readUtilization(): number {
    const [before, at] = [this.#reading, this.#scheduler.now];
    this.#reading = { at, busyMs: this.#busyMs - Math.max(0, this.#busyUntil - at) };
    return at > before.at ? (this.#reading.busyMs - before.busyMs) / (at - before.at) : 1;
  }

  #runNext(): void {
    const work = this.#waiting.shift();
    this.#isRunning = work !== undefined;
    if (work === undefined) return;
    this.spend(CPU_COST_MS.turn);
    work();
    this.#scheduler.at(this.#busyUntil, () => this.#runNext());
  }
}
