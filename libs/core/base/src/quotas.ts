import type { Instant } from './time.ts';

export interface RateLimits {
  /** Refill rate in permits per second. Must be positive. */
  readonly perSecond: number;
  /** Bucket capacity. Must be at least 1. */
  readonly burst: number;
}

export type QuotaResult =
  /** `waitMs` is the delay before the permit may be used. It is 0 unless the caller passed `maxWaitMs`. */
  | { readonly kind: 'granted'; readonly waitMs: number }
  /** `retryAfterMs` is the minimum delay before a retry can succeed, or 0 if that delay is unknown. */
  | { readonly kind: 'refused'; readonly retryAfterMs: number };

const MS_PER_SECOND = 1_000;
const GRANTED: QuotaResult = { kind: 'granted', waitMs: 0 };

interface Bucket {
  permits: number;
  at: Instant;
}

/**
 * A rate limiter with one token bucket per key.
 *
 * Keys are untrusted, so the number of buckets is bounded. A bucket that has refilled completely may be evicted. If no
 * bucket can be evicted, new keys share one overflow bucket. A flood of keys can therefore neither exhaust memory nor
 * reset the limit of a throttled key.
 */
export class RateQuota {
  readonly #limits: RateLimits;
  readonly #maxKeys: number;
  /** Least recently used first. */
  readonly #buckets = new Map<string, Bucket>();
  readonly #shared: Bucket;

  constructor(limits: RateLimits, maxKeys: number) {
    if (!(limits.perSecond > 0)) throw new RangeError(`perSecond must be greater than 0, got ${limits.perSecond}`);
    if (!(limits.burst >= 1)) throw new RangeError(`burst ${limits.burst} is less than 1`);
    this.#limits = limits;
    this.#maxKeys = maxKeys;
    this.#shared = { permits: limits.burst, at: 0 };
  }

  get size(): number {
    return this.#buckets.size;
  }

  /**
   * Takes one permit for the key. `now` must never decrease.
   *
   * @param maxWaitMs Also grants a permit that becomes available within this time.
   */
  take(key: string, now: Instant, maxWaitMs = 0): QuotaResult {
    const bucket = this.#getBucket(key, now);
    this.#refill(bucket, now);
    const waitMs = Math.max(0, Math.ceil(((1 - bucket.permits) / this.#limits.perSecond) * MS_PER_SECOND));
    if (waitMs > maxWaitMs) return { kind: 'refused', retryAfterMs: waitMs - maxWaitMs };
    bucket.permits -= 1;
    return waitMs === 0 ? GRANTED : { kind: 'granted', waitMs };
  }

  /** Puts a permit back in the bucket, for an attempt that should not count against the limit. */
  refund(key: string): void {
    const bucket = this.#buckets.get(key) ?? this.#shared;
    bucket.permits = Math.min(this.#limits.burst, bucket.permits + 1);
  }

  #getBucket(key: string, now: Instant): Bucket {
    const known = this.#buckets.get(key);
    if (known !== undefined) {
      this.#buckets.delete(key);
      this.#buckets.set(key, known);
      return known;
    }
    if (this.#buckets.size >= this.#maxKeys && !this.#evictOldest(now)) return this.#shared;
    const fresh = { permits: this.#limits.burst, at: now };
    this.#buckets.set(key, fresh);
    return fresh;
  }

  /** Evicts the least recently used bucket if it has refilled completely. Returns whether a bucket was evicted. */
  #evictOldest(now: Instant): boolean {
    const oldest = this.#buckets.entries().next().value;
    if (oldest === undefined) return false;
    const [key, bucket] = oldest;
    this.#refill(bucket, now);
    return bucket.permits >= this.#limits.burst && this.#buckets.delete(key);
  }

  #refill(bucket: Bucket, now: Instant): void {
    const { perSecond, burst } = this.#limits;
    bucket.permits = Math.min(burst, bucket.permits + ((now - bucket.at) / MS_PER_SECOND) * perSecond);
    bucket.at = now;
  }
}

/** Limits the permits that each key may hold concurrently. Only keys that hold a permit use memory. */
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

  /** Acquires permits, such as one for each byte. If they are granted, the caller must release them exactly once. */
  acquire(key: string, count = 1): QuotaResult {
    const held = this.held(key);
    if (held + count > this.#max) return { kind: 'refused', retryAfterMs: 0 };
    this.#held.set(key, held + count);
    return GRANTED;
  }

  /** Releases permits. Throws if the key holds fewer, which indicates a double release. */
  release(key: string, count = 1): void {
    const held = this.held(key);
    if (held < count)
      throw new Error(`assertion failed: ${key} released more of its concurrency quota than it had acquired`);
    if (held === count) this.#held.delete(key);
    else this.#held.set(key, held - count);
  }
}
