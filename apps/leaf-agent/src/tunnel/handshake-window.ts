const MIN_OPENING = 8;
const MAX_OPENING = 64;
/** The window grows while a handshake takes at most this much longer than the fastest, and shrinks at three times that. */
const QUEUEING_MS = 100;
const MIN_SILENT_MS = 1_000;
const MAX_SILENT_MS = 3_000;

/**
 * Limits the concurrent handshakes in one burst of lanes. They share a link and a CPU. Once they queue for a second, TCP
 * retransmits them and dials repeat them, so that the burst would time out as a whole.
 */
export class HandshakeWindow {
  size = MIN_OPENING;
  /** How long a handshake may take before another is tried in parallel. */
  silentMs = MIN_SILENT_MS;
  #fastestMs = Infinity;

  /** Takes the duration of a successful handshake into account. */
  record(tookMs: number): void {
    this.#fastestMs = Math.min(this.#fastestMs, tookMs);
    this.silentMs = Math.min(MAX_SILENT_MS, Math.max(MIN_SILENT_MS, 4 * this.#fastestMs));
    const queuedMs = tookMs - this.#fastestMs;
    if (queuedMs <= QUEUEING_MS) this.size = Math.min(MAX_OPENING, this.size + 2);
    else if (queuedMs > 3 * QUEUEING_MS) this.size = Math.max(MIN_OPENING, this.size - 1);
  }
}
