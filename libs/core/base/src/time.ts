/** Milliseconds on a monotonic clock with an arbitrary origin. Unaffected by wall-clock changes. */
export type Instant = number;

/** The longest delay that `setTimeout` accepts, about 24.8 days. A longer one overflows and fires at once. */
export const MAX_TIMER_MS = 2 ** 31 - 1;

/** A monotonic clock, either real or simulated. */
export interface Clock {
  now(): Instant;
  /** Schedules a callback for the instant and returns a cancel function. Never calls it synchronously. */
  at(instant: Instant, callback: () => void): () => void;
}

/**
 * An injectable source of random numbers. Each call passes a name for its call site. The simulator derives each number
 * from (seed, entity, call site, counter), so removing one call does not change the results of the others.
 */
export interface Random {
  /** A number in [0, 1). */
  next(site: string): number;
}

/** Rounds an instant down to a multiple of `stepMs`, so that nearby timers fire together, which saves CPU time. */
export function roundDown(at: Instant, stepMs: number): Instant {
  return Math.floor(at / stepMs) * stepMs;
}

/** Shortens an RFC 3339 time in UTC to whole seconds. */
export function truncateToSeconds(time: string): string {
  return time.replace(/\.\d+Z$/, 'Z');
}
