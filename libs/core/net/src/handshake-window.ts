/** The window starts at `initial`. Only a thin link takes it below `min`. */
const OPENING = { thin: 3, initial: 4, min: 8, max: 64 } as const;
/** The window grows while a handshake takes at most this much longer than the fastest, and shrinks at three times that. */
const QUEUEING_MS = 100;
/** Queueing counts as a thin link if even the fastest handshake takes this long. Otherwise the CPU is busy. */
const THIN_MS = 500;
const MIN_SILENT_MS = 1_000;
const MAX_SILENT_MS = 3_000;

/**
 * Limits the concurrent handshakes in one burst of lanes. They share a link and a CPU. Once they queue for a second, TCP
 * retransmits them and dials repeat them, so that the burst would time out as a whole.
 */
export class HandshakeWindow {
  size: number = OPENING.initial;
  /** How long a handshake may take before another is tried in parallel. */
  silentMs = MIN_SILENT_MS;
  #fastestMs = Infinity;

  /** Takes the duration of a successful handshake into account. */
  record(tookMs: number): void {
    this.#fastestMs = Math.min(this.#fastestMs, tookMs);
    this.silentMs = Math.min(MAX_SILENT_MS, Math.max(MIN_SILENT_MS, 4 * this.#fastestMs));
    const queuedMs = tookMs - this.#fastestMs;
    const change = queuedMs <= QUEUEING_MS ? 2 : queuedMs > 3 * QUEUEING_MS ? -1 : 0;
    const floor = this.#fastestMs < THIN_MS ? OPENING.min : OPENING.thin;
    this.size = Math.min(OPENING.max, Math.max(floor, this.size + change));
  }
}

/** If no handshake finishes for this long, the link is not what they wait for. */
const STALLED_MS = 8_000;

/** Makes handshakes wait for a place in a window. The callers' memory budget bounds the queue. */
export class HandshakePacer {
  #window = new HandshakeWindow();
  readonly #waiting: (() => void)[] = [];
  #running = 0;
  #stall: NodeJS.Timeout | undefined;

  get isIdle(): boolean {
    return this.#running === 0;
  }

  get silentMs(): number {
    return this.#window.silentMs;
  }

  /** @param isSample Reports whether the result took a handshake, so that its duration says something about the link. */
  async run<Result>(handshake: () => Promise<Result>, isSample: (result: Result) => boolean): Promise<Result> {
    if (this.isIdle) this.#window = new HandshakeWindow();
    if (this.#running < this.#window.size) this.#running += 1;
    else {
      this.#stall ??= setTimeout(() => this.#admit(Infinity), STALLED_MS);
      await new Promise<void>((resolve) => this.#waiting.push(resolve));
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
      this.#running -= 1;
      this.#admit(this.#window.size);
    }
  }

  #admit(limit: number): void {
    for (const start of this.#waiting.splice(0, limit - this.#running)) {
      this.#running += 1;
      start();
    }
    if (this.#waiting.length > 0) return;
    clearTimeout(this.#stall);
    this.#stall = undefined;
  }
}
