/**
 * Finds the short way through a load balancer that spreads connections over distant regions, by repeating a slow
 * handshake in parallel. See docs/internals/decisions/regions.md.
 */

export interface HedgePlan {
  /** How long after one attempt the next one starts. */
  readonly delayMs: number;
  /** The most attempts, including the first. */
  readonly attempts: number;
}

/** A single handshake may have gone through another region, so it is no measure of the short path. */
const SAMPLES = { min: 2, max: 4 } as const;
/** Before the first measurements, the link may be too slow for many handshakes. */
const ATTEMPTS = { unmeasured: 4, measured: 8 } as const;
const MIN_MARGIN_MS = 5;
/** Limit on the additional attempts of the whole process, because a burst slows down near handshakes too. */
const MAX_HEDGES = 16;

let hedgeCount = 0;

/** The durations of the latest hedged handshakes with one destination. */
export class HandshakeTimes {
  #samples: readonly number[] = [];

  /** The time that a handshake takes on the short path, once that is known. */
  get fastestMs(): number | undefined {
    return this.#samples.length < SAMPLES.min ? undefined : Math.min(...this.#samples);
  }

  record(handshakeMs: number): void {
    this.#samples = [...this.#samples, handshakeMs].slice(-SAMPLES.max);
  }

  clear(): void {
    this.#samples = [];
  }
}

/**
 * Returns when to repeat a handshake, or undefined if a later attempt could not finish first.
 *
 * @param nextRegionMs The round-trip time between regions, or 0 if there is only one. A detour adds twice as much to a
 *   handshake.
 */
export function planHedge(nextRegionMs: number, fastestMs: number | undefined): HedgePlan | undefined {
  const delayMs = 1.25 * (fastestMs ?? 0) + Math.max(MIN_MARGIN_MS, nextRegionMs / 8);
  if (delayMs >= 2 * nextRegionMs) return undefined;
  return { delayMs, attempts: fastestMs === undefined ? ATTEMPTS.unmeasured : ATTEMPTS.measured };
}

/** Reports whether a connection is known to have made no detour, judging by its handshake. */
export function isShortPath(nextRegionMs: number, fastestMs: number | undefined, handshakeMs: number): boolean {
  return nextRegionMs === 0 || (fastestMs !== undefined && handshakeMs < fastestMs + nextRegionMs);
}

/**
 * Calls `open` as planned, resolves with the first connection and aborts the other attempts. Rejects with the first
 * attempt's error if all fail. No attempt starts after a failure: the server is down or busy, or an earlier attempt has
 * already presented the single-use ticket.
 */
export function hedge<Opened extends { destroy(): unknown }>(
  plan: HedgePlan | undefined,
  open: (signal: AbortSignal) => Promise<Opened>,
  signal: AbortSignal,
): Promise<Opened> {
  if (plan === undefined) return open(signal);
  const { promise, resolve, reject } = Promise.withResolvers<Opened>();
  const won = new AbortController();
  const attempts: Promise<void>[] = [];
  const succeeded = (opened: Opened): void => {
    if (won.signal.aborted) return void opened.destroy();
    clearInterval(timer);
    won.abort();
    resolve(opened);
  };
  const start = (): Promise<void> => {
    const attempt = open(AbortSignal.any([signal, won.signal])).then(succeeded);
    attempts.push(attempt);
    return attempt.catch(() => {
      clearInterval(timer);
      Promise.any(attempts).catch(({ errors }: AggregateError) => reject(errors[0]));
    });
  };
  const timer = setInterval(() => {
    if (attempts.length >= plan.attempts) return clearInterval(timer);
    if (hedgeCount >= MAX_HEDGES) return;
    hedgeCount += 1;
    void start().then(() => (hedgeCount -= 1));
  }, plan.delayMs);
  void start();
  return promise;
}
