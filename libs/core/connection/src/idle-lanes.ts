import type { Lane } from './lane.ts';

const IDLE_TIMEOUT_MS = 60_000;
/**
 * Number of idle lanes that are kept for the full timeout. The rest close sooner, because each lane holds over 100 KiB
 * of TLS buffers at both ends.
 */
const RESERVE_LANES = 4;
const SURPLUS_TIMEOUT_MS = 20_000;
/** The number of lanes that stay open for a web app's next page, and for how long. */
const WARM = { lanes: 48, ms: 120_000 } as const;
const SWEEP_INTERVAL_MS = 5_000;

interface Idle {
  readonly lane: Lane;
  readonly since: number;
}

/** A pool of idle lanes to one root proxy. Lanes are reused in LIFO order, so that surplus ones time out. */
export class IdleLanePool {
  /** A stack: the last element is used next. */
  #lanes: Idle[] = [];
  #timer: NodeJS.Timeout | undefined;
  #closed = false;
  #isWarm = (): boolean => false;

  get size(): number {
    return this.#lanes.length;
  }

  /** Returns the next open lane, and closes those before it that `isUsable` rejects. */
  take(isUsable: (lane: Lane) => boolean = () => true): Lane | undefined {
    for (let last = this.#lanes.pop(); last !== undefined; last = this.#lanes.pop()) {
      if (last.lane.isOpen && isUsable(last.lane)) return last.lane;
      last.lane.close();
    }
    return undefined;
  }

  /** Returns a lane to the pool. If `first` is true, it is reused before the others. */
  put(lane: Lane, first = true): void {
    lane.idle();
    if (!lane.isOpen) return;
    if (this.#closed) return lane.close();
    const idle = { lane, since: performance.now() };
    if (first) this.#lanes.push(idle);
    else this.#lanes.unshift(idle);
    this.#timer ??= setTimeout(() => this.#closeExpired(), SURPLUS_TIMEOUT_MS).unref();
  }

  /** Keeps more lanes, and for longer, during the next two minutes and while `isAffordable` holds. */
  keepWarm(isAffordable: () => boolean): void {
    const until = performance.now() + WARM.ms;
    this.#isWarm = () => performance.now() < until && isAffordable();
  }

  /** Closes all idle lanes, and any that are returned later. */
  close(): void {
    this.#closed = true;
    clearTimeout(this.#timer);
    for (const { lane } of this.#lanes.splice(0)) lane.close();
  }

  #closeExpired(): void {
    const open = this.#lanes.filter(({ lane }) => lane.isOpen);
    for (const [index, { lane, since }] of open.entries()) {
      const timeoutMs = index < open.length - RESERVE_LANES ? SURPLUS_TIMEOUT_MS : IDLE_TIMEOUT_MS;
      const isWarm = index >= open.length - WARM.lanes && this.#isWarm();
      if (performance.now() - since >= (isWarm ? WARM.ms : timeoutMs)) lane.close();
    }
    this.#lanes = this.#lanes.filter(({ lane }) => lane.isOpen);
    this.#timer =
      this.#lanes.length === 0 ? undefined : setTimeout(() => this.#closeExpired(), SWEEP_INTERVAL_MS).unref();
  }
}
