import { FairQueue } from './fair-queue.ts';
import type { TickBudget } from './fair-queue.ts';
import type { ReadThrottle } from './read-throttle.ts';

/** Size of one batch of forwarded reads. */
const QUANTUM_BYTES = 262_144;
/**
 * Scheduling budget for reads. Using a tick's whole budget takes 2 to 3 ms on a slow core, which bounds the latency
 * that bulk transfers add to other connections.
 */
export const READ_BUDGET: TickBudget = { quantum: QUANTUM_BYTES, perTick: 4 * QUANTUM_BYTES };
/** Budget for starting dials, calls and requests, each of which costs up to 1 ms of CPU time. */
export const START_BUDGET: TickBudget = { quantum: 1, perTick: 4 };

/**
 * Shares event loop time fairly among groups, such as leaf clusters, callers or client networks. Without it, a tick
 * would last as long as there is work, and the heaviest users would determine everyone's latency.
 */
export class FairScheduler {
  /** Total time that throttles spent waiting for credit. */
  heldBackMs = 0;
  readonly #queue: FairQueue;
  /** Set while the next tick is scheduled. */
  #nextTick: NodeJS.Immediate | undefined;

  constructor(limits: TickBudget) {
    this.#queue = new FairQueue(limits);
  }

  /** Creates the throttle for one direction of a connection. Pausing its reads applies backpressure to the sender. */
  throttle(group: string, go: () => void): ReadThrottle {
    let heldAt: number | undefined;
    const flow = this.#queue.open(group, () => {
      if (heldAt !== undefined) this.heldBackMs += performance.now() - heldAt;
      heldAt = undefined;
      go();
    });
    return {
      passed: (amount) => {
        this.#wake();
        if (this.#queue.spend(flow, amount)) return true;
        heldAt ??= performance.now();
        return false;
      },
      close: () => this.#queue.close(flow),
    };
  }

  /** Calls `start` once, either immediately or in a later tick. If `signal` aborts first, `start` leaves the queue. */
  begin(group: string, start: () => void, signal?: AbortSignal): void {
    if (signal?.aborted === true) return;
    const go = (): void => {
      throttle.close();
      start();
    };
    const throttle = this.throttle(group, go);
    if (throttle.passed(1)) go();
    else signal?.addEventListener('abort', () => throttle.close());
  }

  /** Resolves when the group may start another operation. */
  turn(group: string): Promise<void> {
    return new Promise((resolve) => this.begin(group, resolve));
  }

  #begin(): void {
    this.#nextTick = undefined;
    for (const flow of this.#queue.tick()) if (!flow.isClosed) flow.resume();
    if (this.#queue.waiting > 0) this.#wake();
  }

  #wake(): void {
    if (this.#nextTick === undefined) this.#nextTick = setImmediate(() => this.#begin());
  }
}
