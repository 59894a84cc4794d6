/** The smallest window. It keeps a short link busy while the receiver delays its acknowledgement. */
const MIN_WINDOW_BYTES = 2 * 1_048_576;
/**
 * The window as a multiple of the bandwidth-delay product. The margin lets the window grow when the window itself is
 * what limits the rate.
 */
const GAIN = 3;

/**
 * Estimates how much unacknowledged data a connection needs in order to use its route fully, from the shortest round
 * trip and the recent delivery rate, like BBR. Anything beyond that only waits in socket buffers, while the sender must
 * keep a copy.
 */
export class SendWindow {
  #bytes = MIN_WINDOW_BYTES;
  #minRoundTripMs = Infinity;
  /** Start of the current measurement, which lasts at least one round trip, and the bytes acknowledged since. */
  #since: number | undefined;
  #ackedBytes = 0;

  get bytes(): number {
    return this.#bytes;
  }

  /** Records an acknowledgement of `bytes` more bytes, the last of which were sent at `sentAt`. */
  acknowledged(bytes: number, sentAt: number, now: number): void {
    this.#minRoundTripMs = Math.min(this.#minRoundTripMs, now - sentAt);
    this.#since ??= sentAt;
    this.#ackedBytes += bytes;
    const elapsedMs = now - this.#since;
    if (elapsedMs <= 0 || elapsedMs < this.#minRoundTripMs) return;
    const needed = (GAIN * this.#ackedBytes * this.#minRoundTripMs) / elapsedMs;
    // The window shrinks gradually, so that one late acknowledgement does not slow the transfer.
    this.#bytes = Math.max(MIN_WINDOW_BYTES, needed, 0.75 * this.#bytes);
    this.#since = now;
    this.#ackedBytes = 0;
  }
}
