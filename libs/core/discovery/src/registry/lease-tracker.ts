import type { Instant } from '@xylem/base';
import type { LeaseId } from '@xylem/store/types';

/** Tracks the keepalives of a store lease. Only the store decides whether the lease has expired. */
export class LeaseTracker {
  readonly id: LeaseId;
  /** How long an unanswered keepalive delays the next one. */
  readonly #heartbeatMs: number;
  #sentAt: Instant | undefined;
  #ttlMs: number;

  /** @param ttlMs The granted TTL, or 0 if it is unknown. */
  constructor(id: LeaseId, heartbeatMs: number, ttlMs: number) {
    this.id = id;
    this.#heartbeatMs = heartbeatMs;
    this.#ttlMs = ttlMs;
  }

  /** TTL that the store granted, or 0 if it is unknown. */
  get ttlMs(): number {
    return this.#ttlMs;
  }

  /** Reports whether to send a keepalive: none is in flight, or the last one is overdue. */
  shouldSend(now: Instant): boolean {
    return this.#sentAt === undefined || now - this.#sentAt >= this.#heartbeatMs;
  }

  sent(now: Instant): void {
    this.#sentAt = now;
  }

  acknowledged(sentAt: Instant, ttlMs: number): void {
    if (this.#sentAt !== undefined && sentAt >= this.#sentAt) this.#sentAt = undefined;
    this.#ttlMs = ttlMs;
  }
}
