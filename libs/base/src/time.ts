/** Milliseconds on a monotonic clock whose zero means nothing. Never goes backwards; wall-clock jumps do not show in it. */
export type Instant = number;

/** The time of one process: the system's, or the simulator's. */
export interface Clock {
  now(): Instant;
  /** Calls `ring` at that instant, and never within this call. Returns the way to cancel. */
  at(instant: Instant, ring: () => void): () => void;
}

/**
 * Chance as an argument. Every draw names its site, so that a simulator can key draws by (seed, entity, site, counter)
 * and removing one draw leaves the others as they were.
 */
export interface Random {
  /** A number in [0, 1). */
  next(site: string): number;
}

/** The last of the instants that lie `stepMs` apart. Timers that end within one step then ring in one turn, which costs less for each. */
export function roundDown(at: Instant, stepMs: number): Instant {
  return Math.floor(at / stepMs) * stepMs;
}
