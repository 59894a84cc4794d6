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
/** Places beyond the window for peers that have none in it, so that a frozen peer does not delay the others. */
const EXTRA_PLACES = 2;

interface Handshake {
  readonly peer: string;
  readonly start: () => void;
}

/** Makes handshakes wait for a place in a window. The callers' memory budget bounds the queue. */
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

  /** @param isSample Reports whether the result took a handshake, so that its duration says something about the link. */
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
