/** A seeded source of choices (Mulberry32). */
export class Random {
  #state: number;

  constructor(seed: number) {
    this.#state = seed;
  }

  /** Returns a number from 0 up to, but not including, 1. */
  next(): number {
    this.#state = (this.#state + 0x6d_2b_79_f5) | 0;
    let mixed = Math.imul(this.#state ^ (this.#state >>> 15), 1 | this.#state);
    mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed;
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32;
  }

  chance(probability: number): boolean {
    return this.next() < probability;
  }

  pick<const Item>(items: readonly Item[]): Item {
    return this.weighted(items, () => 1);
  }

  /** Picks one of the names, or returns a name that the oracle does not know if there are none. */
  pickName(names: Iterable<string>): string {
    const listed = [...names];
    return listed.length === 0 ? 'none' : this.pick(listed);
  }

  /** Returns at least one of the items, in their order. */
  some<const Item>(items: readonly Item[], probability = 0.4): Item[] {
    const certain = this.pick(items);
    return items.filter((item) => item === certain || this.chance(probability));
  }

  weighted<Item>(items: readonly Item[], weigh: (item: Item) => number): Item {
    const weights = items.map(weigh);
    let remaining = this.next() * weights.reduce((sum, weight) => sum + weight, 0);
    for (const [index, item] of items.entries()) {
      remaining -= weights[index] ?? 0;
      if (remaining < 0) return item;
    }
    throw new Error('there is nothing to choose from');
  }
}
