interface Slot {
  readonly release: () => void;
  readonly evict: () => void;
}

/**
 * Limits the number of unauthenticated connections. At the limit, a new connection evicts the oldest connection of the
 * source that holds the most slots.
 *
 * During a flood of idle connections, the flood's own connections are therefore the ones evicted. A legitimate client
 * that shares the flood's address still gets through, because it authenticates before its connection becomes the
 * oldest.
 */
export class PreAuthLimiter {
  readonly #limit: number;
  /** Slots by source, oldest first. */
  readonly #slots = new Map<string, Set<Slot>>();
  #used = 0;

  constructor(limit: number) {
    this.#limit = limit;
  }

  get used(): number {
    return this.#used;
  }

  /**
   * Acquires a slot, evicting another connection if none is free.
   *
   * @param source The key that slots are counted by, such as an address prefix.
   * @param evicted Called if this connection is evicted. It must close the connection.
   * @returns An idempotent function that releases the slot.
   */
  acquire(source: string, evicted: () => void): () => void {
    const slots = this.#slots.get(source) ?? new Set();
    const release = (): void => {
      if (!slots.delete(slot)) return;
      this.#used -= 1;
      if (slots.size === 0) this.#slots.delete(source);
    };
    const slot: Slot = {
      release,
      evict: () => {
        release();
        evicted();
      },
    };
    if (this.#used >= this.#limit) this.#evictOne();
    slots.add(slot);
    this.#slots.set(source, slots);
    this.#used += 1;
    return release;
  }

  #evictOne(): void {
    let largest: ReadonlySet<Slot> = new Set();
    for (const slots of this.#slots.values()) if (slots.size > largest.size) largest = slots;
    const [oldest] = largest;
    oldest?.evict();
  }
}
