interface Place {
  readonly leave: () => void;
  readonly evict: () => void;
}

/**
 * Places for connections that have not yet said who they are. When all are taken, the newcomer gets the oldest place of the
 * source that holds the most. So a flood of silent connections displaces itself, and an honest client, which speaks
 * at once, is done before its turn comes, even behind the flood's own address.
 */
export class Gate {
  readonly #limit: number;
  /** By source; in each the oldest first. */
  readonly #places = new Map<string, Set<Place>>();
  #taken = 0;

  constructor(limit: number) {
    this.#limit = limit;
  }

  get taken(): number {
    return this.#taken;
  }

  /**
   * @param source What places are counted by, such as the group of an address.
   * @param evicted Called when the place goes to another one; has to close the connection.
   * @returns Gives the place back; idempotent.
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
