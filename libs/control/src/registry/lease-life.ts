import type { Instant } from '@xylem/base';
import type { LeaseId } from '@xylem/store/types';

/** A lease of the store, and its keepalives. Whether it is still there only the store says. */
export class LeaseLife {
  readonly id: LeaseId;
  /** An unanswered keepalive holds back the next for this long. */
  readonly #heartbeatMs: number;
  #sentAt: Instant | undefined;
  #ttlMs: number;

  /** @param ttlMs 0 while that is unknown. */
  constructor(id: LeaseId, heartbeatMs: number, ttlMs: number) {
    this.id = id;
    this.#heartbeatMs = heartbeatMs;
    this.#ttlMs = ttlMs;
  }

  /** As the store granted it; 0 while that is unknown. */
  get ttlMs(): number {
    return this.#ttlMs;
  }

  /** Whether to send a keepalive now; never a second one while one is on its way. */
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
