import type { Instant } from './time.ts';

/** How often one key may have something. */
export interface RateLimits {
  /** Permits that come back per second; more than 0. */
  readonly perSecond: number;
  /** Permits of a key that was idle; at least 1. */
  readonly burst: number;
}

/** An answer to who asks for one more. */
export type QuotaAnswer =
  /** `waitMs`: until its turn; 0 unless the asker offered to wait. */
  | { readonly kind: 'granted'; readonly waitMs: number }
  /** `retryAfterMs`: when there is one again, should nobody else take it; 0 where that depends on others. */
  | { readonly kind: 'refused'; readonly retryAfterMs: number };

const MS_PER_SECOND = 1_000;
const GRANTED: QuotaAnswer = { kind: 'granted', waitMs: 0 };

interface Bucket {
  permits: number;
  at: Instant;
}

/**
 * A token bucket for every key. Keys come from outside, so their number is bounded: a key that has all its permits again is as
 * good as forgotten, and when none is, newcomers share one bucket until there is room. So a flood of names fills no
 * memory, and does not make anybody forget who was refused.
 */
export class RateQuota {
  readonly #limits: RateLimits;
  readonly #maxKeys: number;
  /** Least recently used first. */
  readonly #buckets = new Map<string, Bucket>();
  readonly #shared: Bucket;

  constructor(limits: RateLimits, maxKeys: number) {
    if (!(limits.perSecond > 0)) throw new RangeError(`perSecond ${limits.perSecond} is not more than 0`);
    if (!(limits.burst >= 1)) throw new RangeError(`burst ${limits.burst} is less than 1`);
    this.#limits = limits;
    this.#maxKeys = maxKeys;
    this.#shared = { permits: limits.burst, at: 0 };
  }

  /** Keys that are remembered. */
  get size(): number {
    return this.#buckets.size;
  }

  /**
   * Takes one permit of the key. `now` never goes backwards.
   *
   * @param maxWaitMs Grants a permit that comes back within this time, too.
   */
  take(key: string, now: Instant, maxWaitMs = 0): QuotaAnswer {
    const bucket = this.#bucketOf(key, now);
    this.#refill(bucket, now);
    const waitMs = Math.max(0, Math.ceil(((1 - bucket.permits) / this.#limits.perSecond) * MS_PER_SECOND));
    if (waitMs > maxWaitMs) return { kind: 'refused', retryAfterMs: waitMs - maxWaitMs };
    bucket.permits -= 1;
    return waitMs === 0 ? GRANTED : { kind: 'granted', waitMs };
  }

  #bucketOf(key: string, now: Instant): Bucket {
    const known = this.#buckets.get(key);
    if (known !== undefined) {
      this.#buckets.delete(key);
      this.#buckets.set(key, known);
      return known;
    }
    if (this.#buckets.size >= this.#maxKeys && !this.#forgetIdlest(now)) return this.#shared;
    const fresh = { permits: this.#limits.burst, at: now };
    this.#buckets.set(key, fresh);
    return fresh;
  }

  /** False while the key unused for longest has not all its permits back. */
  #forgetIdlest(now: Instant): boolean {
    const idlest = this.#buckets.entries().next().value;
    if (idlest === undefined) return false;
    const [key, bucket] = idlest;
    this.#refill(bucket, now);
    return bucket.permits >= this.#limits.burst && this.#buckets.delete(key);
  }

  #refill(bucket: Bucket, now: Instant): void {
    const { perSecond, burst } = this.#limits;
    bucket.permits = Math.min(burst, bucket.permits + ((now - bucket.at) / MS_PER_SECOND) * perSecond);
    bucket.at = now;
  }
}

/** How many a key may have at once. Keys without any are forgotten, so their number is bounded by what is held. */
export class CountQuota {
  readonly #max: number;
  readonly #held = new Map<string, number>();

  constructor(max: number) {
    if (!Number.isSafeInteger(max) || max < 1) throw new RangeError(`max ${max} is not an integer of at least 1`);
    this.#max = max;
  }

  held(key: string): number {
    return this.#held.get(key) ?? 0;
  }

  /** One more; whoever is granted it gives it back with `leave`, once. */
  enter(key: string): QuotaAnswer {
    const held = this.held(key);
    if (held >= this.#max) return { kind: 'refused', retryAfterMs: 0 };
    this.#held.set(key, held + 1);
    return GRANTED;
  }

  /** Throws when the key has none: somebody gave back twice. */
  leave(key: string): void {
    const held = this.held(key);
    if (held === 0) throw new Error(`assertion failed: ${key} gave back more than it had`);
    if (held === 1) this.#held.delete(key);
    else this.#held.set(key, held - 1);
  }
}
