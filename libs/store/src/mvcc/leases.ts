import type { Instant } from '@xylem/base';
import type { LeaseId } from '../types.ts';

/** Chance as an argument; every draw names its site. */
export interface Random {
  /** A number in [0, 1). */
  next(site: string): number;
}

/** A lease as it is written down: its end is not, so it gets its whole time again when a store is made from it. */
export interface LeaseGrant {
  readonly id: LeaseId;
  readonly ttlSeconds: number;
}

interface Lease extends LeaseGrant {
  expiresAt: Instant;
}

const ID_HIGH = 2 ** 31;
const ID_LOW = 2 ** 32;

/** Grants and their ends. Decides nothing about keys: the store removes those of an ended lease. */
export class Leases {
  readonly #leases = new Map<LeaseId, Lease>();
  /** No lease ends earlier. Keepalives leave it behind; the next look at it moves it on. */
  #dueAt: Instant = Infinity;

  constructor(grants: readonly LeaseGrant[], now: Instant) {
    for (const grant of grants) this.#add(grant, now);
  }

  /** Those that end first before the others. */
  list(): readonly Lease[] {
    return [...this.#leases.values()].sort((a, b) => a.expiresAt - b.expiresAt || (a.id < b.id ? -1 : 1));
  }

  has(id: LeaseId): boolean {
    return this.#leases.has(id);
  }

  expiry(id: LeaseId): Instant | undefined {
    return this.#leases.get(id)?.expiresAt;
  }

  grant(ttlSeconds: number, random: Random, now: Instant): LeaseGrant {
    for (;;) {
      const high = BigInt(Math.floor(random.next('lease.id.high') * ID_HIGH));
      const id = (high << 32n) | BigInt(Math.floor(random.next('lease.id.low') * ID_LOW));
      if (id !== 0n && !this.#leases.has(id)) return this.#add({ id, ttlSeconds }, now);
    }
  }

  /** Gives the lease its whole time again; undefined when there is no such lease. */
  keepAlive(id: LeaseId, now: Instant): LeaseGrant | undefined {
    const lease = this.#leases.get(id);
    if (lease !== undefined) lease.expiresAt = now + lease.ttlSeconds * 1_000;
    return lease;
  }

  /** False when there is no such lease. */
  end(id: LeaseId): boolean {
    return this.#leases.delete(id);
  }

  /** Leases whose time is over, in order of their ends. */
  due(now: Instant): readonly Lease[] {
    if (now < this.#dueAt) return [];
    const leases = this.list();
    this.#dueAt = leases.find(({ expiresAt }) => expiresAt > now)?.expiresAt ?? Infinity;
    return leases.filter(({ expiresAt }) => expiresAt <= now);
  }

  /** When to ask for `due` next; undefined without leases. May be early, never late. */
  nextDue(): Instant | undefined {
    return this.#leases.size === 0 ? undefined : this.#dueAt;
  }

  #add(grant: LeaseGrant, now: Instant): LeaseGrant {
    const lease = { ...grant, expiresAt: now + grant.ttlSeconds * 1_000 };
    this.#leases.set(grant.id, lease);
    this.#dueAt = Math.min(this.#dueAt, lease.expiresAt);
    return grant;
  }
}
