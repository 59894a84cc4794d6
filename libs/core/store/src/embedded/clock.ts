import type { Instant } from '@xylem/base';

/** Interval at which the clock is sampled. */
const BEAT_MS = 100;
/** A longer gap between samples means that the process was suspended (SIGSTOP, system sleep or a debugger). */
const PAUSE_MS = 1_000;

/**
 * A monotonic clock that excludes time during which the process was suspended. Leases cannot be renewed then, so that
 * time must not count against them. Extending a lease beyond its TTL is always safe.
 */
export class PauseAwareClock {
  readonly #read: () => number;
  readonly #timer: NodeJS.Timeout;
  #last: number;
  #pausedMs = 0;

  /** `read` is a monotonic clock in milliseconds. */
  constructor(read: () => number = () => performance.now()) {
    this.#read = read;
    this.#last = read();
    this.#timer = setInterval(() => this.now(), BEAT_MS).unref();
  }

  now(): Instant {
    const real = this.#read();
    const silence = real - this.#last;
    this.#last = real;
    if (silence > PAUSE_MS) this.#pausedMs += silence - BEAT_MS;
    return real - this.#pausedMs;
  }

  stop(): void {
    clearInterval(this.#timer);
  }
}
