/** A signed-in user, or all anonymous visitors of one publication. */
export interface Principal {
  readonly name: string;
  readonly isAnonymous: boolean;
}

/** The place of one dial, and then of its connection. */
export interface Share {
  /** Lets another principal take the place of an anonymous visitor. `close` receives the reason. */
  allowEviction(close: (detail: string) => void): void;
  /** Closes the oldest visitor of the publication that has the most, which may be the holder of this place. */
  shedLoad(): void;
  /** Idempotent. */
  release(): void;
}

/** The function that closes each visitor, oldest first. */
type Visitors = Map<Share, (detail: string) => void>;

interface Holder {
  count: number;
  /** By group. The key `undefined` has the visitors of all groups. */
  readonly evictable: Map<string | undefined, Visitors>;
}

/** Connections beyond the memory budget. The first user gets half of them, the next half of the rest, and so on. */
const RESERVED_CONNECTIONS = 64;
/** A sealed connection takes as much as this many visitors. */
const VISITORS_PER_USER = 2;
const EVICTED = 'the connection was closed to make room for others, because its publication has the most connections';

/**
 * Decides who still gets a connection when a resource has run out. Until then anyone may use all of it. Signed-in users
 * have a reserve and are never evicted, and the publication with the most visitors makes room for those who have fewer.
 */
export class FairShares {
  readonly #holders = new Map<string, Holder>();
  #reserved = 0;

  /** @param group Names a part of the resource that has a limit of its own, such as a site. Empty if unknown. */
  take({ name, isAnonymous }: Principal, group = '', onRelease?: () => void): Share {
    const holder: Holder = this.#holders.get(name) ?? { count: 0, evictable: new Map() };
    this.#holders.set(name, holder);
    holder.count += 1;
    let isHeld = true;
    const share: Share = {
      allowEviction: (close) => {
        if (!isAnonymous || !isHeld) return;
        for (const key of [undefined, group])
          holder.evictable.set(key, (holder.evictable.get(key) ?? new Map()).set(share, close));
      },
      shedLoad: () => evictOldest(this.#findLargestCrowd(undefined), 1),
      release: () => {
        if (!isHeld) return;
        isHeld = false;
        for (const visitors of holder.evictable.values()) visitors.delete(share);
        holder.count -= 1;
        if (holder.count === 0) this.#holders.delete(name);
        onRelease?.();
      },
    };
    return share;
  }

  /** Returns undefined if the principal is anonymous, or has at least as many connections as the reserve has left. */
  takeFromReserve(principal: Principal): Share | undefined {
    if (principal.isAnonymous || this.#count(principal) >= RESERVED_CONNECTIONS - this.#reserved) return undefined;
    this.#reserved += 1;
    return this.take(principal, '', () => (this.#reserved -= 1));
  }

  /** Closes visitors of the publication that has the most, if it then still has more. Returns whether it did. */
  evictFor(principal: Principal, group?: string): boolean {
    const evict = this.planEviction(principal, group);
    evict?.();
    return evict !== undefined;
  }

  /** Like `evictFor`, but returns a function that closes the visitors, or undefined if none would be closed. */
  planEviction(principal: Principal, group?: string): (() => void) | undefined {
    const needed = principal.isAnonymous ? 1 : VISITORS_PER_USER;
    const largest = this.#findLargestCrowd(group);
    return largest.size - needed > this.#count(principal) ? () => evictOldest(largest, needed) : undefined;
  }

  #findLargestCrowd(group: string | undefined): Visitors {
    let largest: Visitors = new Map();
    for (const { evictable } of this.#holders.values())
      for (const visitors of [evictable.get(group), evictable.get('')])
        if (visitors !== undefined && visitors.size > largest.size) largest = visitors;
    return largest;
  }

  #count({ name }: Principal): number {
    return this.#holders.get(name)?.count ?? 0;
  }
}

function evictOldest(visitors: Visitors, count: number): void {
  for (const [share, close] of [...visitors].slice(0, count)) {
    share.release();
    close(EVICTED);
  }
}
