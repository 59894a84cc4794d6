import type { Instant } from '@xylem/base';
import type { LeaseId } from '../types.ts';

/** An injected source of random numbers. Each call passes a name for its call site, for deterministic simulation. */
export interface LeaseIdSource {
  /** A number in [0, 1). */
  next(site: string): number;
}

/** The persisted form of a lease. The expiry is not stored, so a lease gets its full TTL again after a restart. */
export interface LeaseGrant {
  readonly id: LeaseId;
  readonly ttlSeconds: number;
}

interface Lease extends LeaseGrant {
  expiresAt: Instant;
}

const ID_HIGH = 2 ** 31;
const ID_LOW = 2 ** 32;

/** Tracks leases and their expiry. The store, not this class, deletes the keys of an expired lease. */
export class Leases {
  readonly #leases = new Map<LeaseId, Lease>();
  /** A lower bound on the earliest expiry. Keepalives do not update it; `due` recomputes it. */
  #dueAt: Instant = Infinity;

  constructor(grants: readonly LeaseGrant[], now: Instant) {
    for (const grant of grants) this.#add(grant, now);
  }

  /** Returns all leases in order of expiry. */
  list(): readonly Lease[] {
    return [...this.#leases.values()].sort((a, b) => a.expiresAt - b.expiresAt || (a.id < b.id ? -1 : 1));
  }

  has(id: LeaseId): boolean {
    return this.#leases.has(id);
  }

  expiry(id: LeaseId): Instant | undefined {
    return this.#leases.get(id)?.expiresAt;
  }

  grant(ttlSeconds: number, random: LeaseIdSource, now: Instant): LeaseGrant {
    for (;;) {
      const high = BigInt(Math.floor(random.next('lease.id.high') * ID_HIGH));
      const id = (high << 32n) | BigInt(Math.floor(random.next('lease.id.low') * ID_LOW));
      if (id !== 0n && !this.#leases.has(id)) return this.#add({ id, ttlSeconds }, now);
    }
  }

  /** Renews a lease for its full TTL. Returns undefined if it does not exist. */
  keepAlive(id: LeaseId, now: Instant): LeaseGrant | undefined {
    const lease = this.#leases.get(id);
    if (lease !== undefined) lease.expiresAt = now + lease.ttlSeconds * 1_000;
    return lease;
  }

  /** Removes a lease. Returns a function that puts it back, or undefined if it does not exist. */
  end(id: LeaseId): (() => void) | undefined {
    const lease = this.#leases.get(id);
    this.#leases.delete(id);
    return lease && (() => void this.#add(lease, lease.expiresAt - lease.ttlSeconds * 1_000));
  }

  /** Returns the expired leases in order of expiry. */
  due(now: Instant): readonly Lease[] {
    if (now < this.#dueAt) return [];
    const leases = this.list();
    this.#dueAt = leases.find(({ expiresAt }) => expiresAt > now)?.expiresAt ?? Infinity;
    return leases.filter(({ expiresAt }) => expiresAt <= now);
  }

  /** Returns when to call `due` next, or undefined if there are no leases. The time may be early but is never late. */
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
