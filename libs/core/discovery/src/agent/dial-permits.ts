import { assert } from '@xylem/base';
import type { DialId, ProxyId, Instant } from '@xylem/base';

export type DialPurpose =
  /** Connects to a specific wanted root proxy. */
  | 'seek'
  /** Connects to any root proxy. */
  | 'probe'
  /** Replaces a relayed tunnel with a direct one. */
  | 'direct';

export interface DiscoveryDial {
  readonly id: DialId;
  readonly purpose: DialPurpose;
  /** Pool entry that the dial is for. Undefined for a probe. */
  readonly entry: ProxyId | undefined;
  readonly target: ProxyId | undefined;
  readonly deadline: Instant;
}

/** Grace period after a dial's deadline. If the host has still not reported a result, the permit is reclaimed. */
const OVERDUE_GRACE_MS = 2_000;

/**
 * Limits concurrent dials. Each dial holds a permit that is released on every path, even if the host never reports a
 * result, because leaked permits would stop the agent from ever dialling again (see teleport#10368).
 */
export class DialPermits {
  readonly #maxPermits: number;
  readonly #inFlight = new Map<DialId, DiscoveryDial>();
  /** Cancelled dials. They hold their permits until they finish, but their results are ignored. */
  readonly #cancelled = new Set<DialId>();
  #issued = 0;

  constructor(maxPermits: number) {
    this.#maxPermits = maxPermits;
  }

  get total(): number {
    return this.#issued;
  }

  get inFlight(): number {
    return this.#inFlight.size;
  }

  get permitFree(): boolean {
    return this.#inFlight.size < this.#maxPermits;
  }

  start(dial: Omit<DiscoveryDial, 'id'>): DiscoveryDial {
    assert(this.permitFree, 'cannot start a dial: the limit on concurrent connection attempts has been reached');
    this.#issued += 1;
    const started: DiscoveryDial = { ...dial, id: this.#issued as DialId };
    this.#inFlight.set(started.id, started);
    return started;
  }

  get(id: DialId): DiscoveryDial | undefined {
    return this.#inFlight.get(id);
  }

  /** Marks a dial as cancelled. Returns false if it has already finished or been cancelled. */
  cancel(id: DialId): boolean {
    if (!this.#inFlight.has(id) || this.#cancelled.has(id)) return false;
    this.#cancelled.add(id);
    return true;
  }

  /** Releases a dial's permit and returns the dial, or undefined if it was cancelled or has already timed out. */
  finish(id: DialId): DiscoveryDial | undefined {
    assert(id >= 1 && id <= this.#issued, `dial ${id} was never started`);
    const dial = this.#inFlight.get(id);
    const cancelled = this.#cancelled.delete(id);
    this.#inFlight.delete(id);
    return cancelled ? undefined : dial;
  }

  /** Returns the time at which the dial's permit is reclaimed if the host has not reported a result. */
  static overdueAt(dial: DiscoveryDial): Instant {
    return dial.deadline + OVERDUE_GRACE_MS;
  }

  inOrder(): readonly DiscoveryDial[] {
    return [...this.#inFlight.values()];
  }
}
