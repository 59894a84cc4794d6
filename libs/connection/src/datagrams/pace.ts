import { MOST_WAITING_BYTES } from '../side.ts';

/** Initial window, similar to TCP's (RFC 6928). */
const FIRST_BYTES = 16_384;
const LEAST_BYTES = 4_096;
/** Target queueing delay. */
const PATIENCE_MS = 50;

/**
 * Delay-based congestion control for datagrams. A reliable connection would queue them all, but a late datagram is worse
 * than a lost one. One probe at a time measures the round-trip time, and the window shrinks when that time grows.
 */
export class Pace {
  /** Bytes that may be sent while a probe is in flight. */
  #limit = FIRST_BYTES;
  #bytes = 0;
  #askedAt: number | undefined;
  /** Minimum observed round-trip time. */
  #leastMs = Infinity;

  /** Decides whether a datagram fits in the window. `ask` means that it fits and must be preceded by a probe. */
  next(bytes: number, now: number): 'drop' | 'send' | 'ask' {
    const isAsking = this.#askedAt === undefined;
    if (isAsking) {
      this.#askedAt = now;
      this.#bytes = 0;
    }
    if (this.#bytes >= this.#limit) return 'drop';
    this.#bytes += bytes;
    return isAsking ? 'ask' : 'send';
  }

  answered(now: number): void {
    if (this.#askedAt === undefined) return;
    const tookMs = Math.max(1, now - this.#askedAt);
    this.#askedAt = undefined;
    this.#leastMs = Math.min(tookMs, this.#leastMs);
    const room = Math.min(2, (this.#leastMs + PATIENCE_MS) / tookMs);
    // High delay at the minimum window means that the path has changed, so reset the baseline.
    if (room < 1 && this.#limit === LEAST_BYTES) this.#leastMs = tookMs;
    if (room < 1 || this.#bytes >= this.#limit / 2)
      this.#limit = Math.min(MOST_WAITING_BYTES, Math.max(LEAST_BYTES, this.#limit * room));
  }
}
