import type { AgentSealedLane } from './sealed-lane.ts';

type SealedLaneHandle = Pick<AgentSealedLane, 'closed' | 'drain' | 'retire'>;

/** The sealed lanes of one tunnel. At the limit, a new lane replaces the one that has been idle the longest. */
export class SealedLaneSet implements Iterable<SealedLaneHandle> {
  readonly #limit: number;
  readonly #all = new Set<SealedLaneHandle>();
  /** Idle lanes, starting with the one that has been idle the longest. */
  readonly #idle = new Set<SealedLaneHandle>();

  constructor(limit: number) {
    this.#limit = limit;
  }

  get size(): number {
    return this.#all.size;
  }

  get hasRoom(): boolean {
    return this.#all.size < this.#limit || this.#idle.size > 0;
  }

  [Symbol.iterator](): Iterator<SealedLaneHandle> {
    return this.#all.values();
  }

  /** Adds a lane, which is removed when it closes. It cannot be evicted before its first connection has ended. */
  add(lane: SealedLaneHandle): void {
    if (this.#all.size >= this.#limit) this.evictIdle();
    this.#all.add(lane);
    void lane.closed.then(() => {
      this.#all.delete(lane);
      this.#idle.delete(lane);
    });
  }

  /** Closes the lane that has been idle the longest, if there is one. */
  evictIdle(): void {
    const [oldest] = this.#idle;
    if (oldest === undefined) return;
    this.#idle.delete(oldest);
    oldest.retire();
  }

  evictIdleWhile(isNeeded: () => boolean): void {
    while (this.#idle.size > 0 && isNeeded()) this.evictIdle();
  }

  setIdle(lane: SealedLaneHandle, isIdle: boolean): void {
    this.#idle.delete(lane);
    if (isIdle && this.#all.has(lane)) this.#idle.add(lane);
  }
}
