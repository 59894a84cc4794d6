/**
 * Window sizes, in concurrent handshakes. After the first handshake, the window is at least `min`, or `slowLinkMin` on
 * a low-bandwidth link.
 */
const WINDOW_SIZE = { slowLinkMin: 3, initial: 4, min: 8, max: 64 } as const;
/**
 * Threshold for queueing delay, which is how much longer a handshake took than the fastest one. The window grows if the
 * delay is within the threshold, and shrinks if the delay exceeds three times the threshold.
 */
const QUEUEING_MS = 100;
/**
 * The threshold is at least this fraction of the fastest handshake. A sealed lane takes several round trips to set up,
 * and their short delays add up long before the link is full. A larger fraction costs extra traffic at 64 kbit/s.
 */
const QUEUEING_RATIO = 0.15;
/**
 * If even the fastest handshake takes this long, delays are attributed to a low-bandwidth link instead of a busy CPU.
 */
const SLOW_LINK_MS = 500;
const MIN_SILENT_MS = 1_000;
const MAX_SILENT_MS = 3_000;

/**
 * Limits the concurrent handshakes when many lanes open at once. The handshakes share one link and CPU. If they queue
 * for a second, TCP retransmissions and repeated dials add more load, until all of them time out.
 */
export class HandshakeWindow {
  size: number = WINDOW_SIZE.initial;
  /** How long a handshake may take before another is tried in parallel. */
  silentMs = MIN_SILENT_MS;
  #fastestMs = Infinity;

  /** Adjusts the window size based on the duration of a successful handshake. */
  record(tookMs: number): void {
    this.#fastestMs = Math.min(this.#fastestMs, tookMs);
    this.silentMs = Math.min(MAX_SILENT_MS, Math.max(MIN_SILENT_MS, 4 * this.#fastestMs));
    const queuedMs = tookMs - this.#fastestMs;
    const thresholdMs = Math.max(QUEUEING_MS, QUEUEING_RATIO * this.#fastestMs);
    const change = queuedMs <= thresholdMs ? 2 : queuedMs > 3 * thresholdMs ? -1 : 0;
    const floor = this.#fastestMs < SLOW_LINK_MS ? WINDOW_SIZE.min : WINDOW_SIZE.slowLinkMin;
    this.size = Math.min(WINDOW_SIZE.max, Math.max(floor, this.size + change));
  }
}

/** If no handshake finishes for this long, congestion is not the cause, so all waiting handshakes are started. */
const STALLED_MS = 8_000;
/** Extra slots for peers that have no handshake in the window, so that a frozen peer does not delay the others. */
const EXTRA_PLACES = 2;

interface Handshake {
  readonly peer: string;
  readonly start: () => void;
}

/** Queues handshakes until the `HandshakeWindow` has a free slot. The callers' memory budget bounds the queue. */
export class HandshakePacer {
  #window = new HandshakeWindow();
  readonly #waiting = new Set<Handshake>();
  readonly #running = new Set<Handshake>();
  readonly #extra = new Set<Handshake>();
  #stall: NodeJS.Timeout | undefined;

  get isIdle(): boolean {
    return this.#running.size + this.#extra.size === 0;
  }

  get silentMs(): number {
    return this.#window.silentMs;
  }

  /** @param isSample Whether the result required a real handshake. Only real handshakes affect the window size. */
  async run<Result>(
    handshake: () => Promise<Result>,
    isSample: (result: Result) => boolean,
    peer = '',
  ): Promise<Result> {
    if (this.isIdle) this.#window = new HandshakeWindow();
    const turn = Promise.withResolvers<void>();
    const own = { peer, start: turn.resolve };
    if (!this.#takePlace(own, this.#window.size)) {
      this.#stall ??= setTimeout(() => this.#admit(Infinity), STALLED_MS);
      this.#waiting.add(own);
      await turn.promise;
    }
    const startedAt = performance.now();
    try {
      const result = await handshake();
      if (isSample(result)) {
        this.#window.record(performance.now() - startedAt);
        this.#stall?.refresh();
      }
      return result;
    } finally {
      this.#running.delete(own);
      this.#extra.delete(own);
      this.#admit(this.#window.size);
    }
  }

  #takePlace(handshake: Handshake, limit: number): boolean {
    const hasPlace = (): boolean => [...this.#running].some(({ peer }) => peer === handshake.peer);
    if (this.#running.size < limit) this.#running.add(handshake);
    else if (this.#extra.size < EXTRA_PLACES && !hasPlace()) this.#extra.add(handshake);
    else return false;
    return true;
  }

  #admit(limit: number): void {
    for (const handshake of this.#waiting) {
      if (!this.#takePlace(handshake, limit)) continue;
      this.#waiting.delete(handshake);
      handshake.start();
    }
    if (this.#waiting.size > 0) return;
    clearTimeout(this.#stall);
    this.#stall = undefined;
  }
}
