import type { Lane } from './lane.ts';

/** A lane without a connection for this long is closed. */
const IDLE_TIMEOUT_MS = 60_000;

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

  get size(): number {
    return this.#lanes.length;
  }

  take(): Lane | undefined {
    for (let last = this.#lanes.pop(); last !== undefined; last = this.#lanes.pop()) {
      if (last.lane.isOpen) return last.lane;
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
    this.#timer ??= setTimeout(() => this.#closeExpired(), IDLE_TIMEOUT_MS).unref();
  }

  /** Closes all idle lanes, and any that are returned later. */
  close(): void {
    this.#closed = true;
    clearTimeout(this.#timer);
    for (const { lane } of this.#lanes.splice(0)) lane.close();
  }

  #closeExpired(): void {
    const quiet = performance.now() - IDLE_TIMEOUT_MS;
    for (const { lane, since } of this.#lanes) if (since <= quiet) lane.close();
    this.#lanes = this.#lanes.filter(({ lane }) => lane.isOpen);
    this.#timer =
      this.#lanes.length === 0 ? undefined : setTimeout(() => this.#closeExpired(), IDLE_TIMEOUT_MS / 4).unref();
  }
}
