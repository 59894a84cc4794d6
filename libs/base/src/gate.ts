interface Place {
  readonly leave: () => void;
  readonly evict: () => void;
}

/**
 * Limits the number of unauthenticated connections. At the limit, a new connection evicts the oldest one of the source
 * that holds the most slots. A flood of idle connections therefore evicts itself, while a legitimate client
 * authenticates before it becomes the oldest, even if it shares the flood's address.
 */
export class Gate {
  readonly #limit: number;
  /** Slots by source, oldest first. */
  readonly #places = new Map<string, Set<Place>>();
  #taken = 0;

  constructor(limit: number) {
    this.#limit = limit;
  }

  get taken(): number {
    return this.#taken;
  }

  /**
   * Acquires a slot, evicting another connection if none is free.
   *
   * @param source The key that slots are counted by, such as an address prefix.
   * @param evicted Called if this connection is evicted. It must close the connection.
   * @returns An idempotent function that releases the slot.
   */
  enter(source: string, evicted: () => void): () => void {
    const places = this.#places.get(source) ?? new Set();
    const leave = (): void => {
      if (!places.delete(place)) return;
      this.#taken -= 1;
      if (places.size === 0) this.#places.delete(source);
    };
    const place: Place = {
      leave,
      evict: () => {
        leave();
        evicted();
      },
    };
    if (this.#taken >= this.#limit) this.#evictOne();
    places.add(place);
    this.#places.set(source, places);
    this.#taken += 1;
    return leave;
  }

  #evictOne(): void {
    let largest: ReadonlySet<Place> = new Set();
    for (const places of this.#places.values()) if (places.size > largest.size) largest = places;
    const [oldest] = largest;
    oldest?.evict();
  }
}
