import { MAX_BUFFERED_BYTES } from '../endpoint.ts';

/** Initial window, similar to TCP's (RFC 6928). */
const INITIAL_WINDOW_BYTES = 16_384;
const MIN_WINDOW_BYTES = 4_096;
const TARGET_DELAY_MS = 50;

/**
 * Delay-based congestion control for datagrams. Without it, the underlying reliable connection would queue every
 * datagram, and UDP applications handle loss better than delay. One probe at a time measures the round-trip time, and
 * the window shrinks when the round-trip time grows.
 */
export class CongestionWindow {
  /** Bytes that may be sent while a probe is in flight. */
  #limit = INITIAL_WINDOW_BYTES;
  #bytes = 0;
  #probeSentAt: number | undefined;
  /** Minimum observed round-trip time. */
  #minRttMs = Infinity;

  /** Decides whether a datagram fits in the window. Returns `ask` if it fits but a probe must be sent first. */
  next(bytes: number, now: number): 'drop' | 'send' | 'ask' {
    const needsProbe = this.#probeSentAt === undefined;
    if (needsProbe) {
      this.#probeSentAt = now;
      this.#bytes = 0;
    }
    if (this.#bytes >= this.#limit) return 'drop';
    this.#bytes += bytes;
    return needsProbe ? 'ask' : 'send';
  }

  answered(now: number): void {
    if (this.#probeSentAt === undefined) return;
    const tookMs = Math.max(1, now - this.#probeSentAt);
    this.#probeSentAt = undefined;
    this.#minRttMs = Math.min(tookMs, this.#minRttMs);
    const room = Math.min(2, (this.#minRttMs + TARGET_DELAY_MS) / tookMs);
    // High delay at the minimum window means that the path has changed, so reset the baseline.
    if (room < 1 && this.#limit === MIN_WINDOW_BYTES) this.#minRttMs = tookMs;
    if (room < 1 || this.#bytes >= this.#limit / 2)
      this.#limit = Math.min(MAX_BUFFERED_BYTES, Math.max(MIN_WINDOW_BYTES, this.#limit * room));
  }
}
