import type { Instant, Random } from './time.ts';

/** Lower and upper bound of the backoff ceiling, in milliseconds. */
export interface BackoffLimits {
  readonly minMs: number;
  readonly maxMs: number;
}

/**
 * Returns a random delay in [0, ceiling], where the ceiling doubles with each attempt. Full jitter spreads simultaneous
 * retries most evenly (AWS Architecture Blog, "Exponential Backoff And Jitter").
 */
export function fullJitterMs(attempts: number, limits: BackoffLimits, random: Random, site: string): number {
  const ceiling = Math.min(limits.maxMs, limits.minMs * 2 ** Math.min(attempts, 30));
  return Math.floor(random.next(site) * (ceiling + 1));
}

/** Returns a uniformly random delay in [low, high) milliseconds. */
export function randomDelayMs(low: number, high: number, random: Random, site: string): number {
  return Math.floor(low + random.next(site) * (high - low));
}

/** Returns the earlier of two instants, ignoring any that is undefined. */
export function earliest(a: Instant | undefined, b: Instant | undefined): Instant | undefined {
  if (a === undefined) return b;
  return b === undefined || a < b ? a : b;
}
