export interface TickBudget {
  /** Credit that a flow receives per round, in the unit of the shared resource. At least 1. */
  readonly quantum: number;
  /** Total credit per event loop tick, rounded to a whole quantum. At least one quantum. */
  readonly perTick: number;
}

interface Group {
  readonly key: string;
  /** Waiting flows, in FIFO order. */
  readonly queue: Set<ScheduledFlow>;
  flows: number;
}

/** A consumer of the shared resource. A flow is charged after each read, because the size is not known beforehand. */
export interface ScheduledFlow {
  readonly group: Group;
  /** Called when the flow may resume. */
  readonly resume: () => void;
  /** Remaining credit. It is negative if the flow has used more than its share. */
  credit: number;
  isClosed: boolean;
}

/**
 * Divides the work of each event loop tick fairly among groups, and among the flows of each group, by deficit round
 * robin (M. Shreedhar and G. Varghese, 1995). Newly backlogged groups are served before continuously backlogged ones,
 * as in fq_codel (RFC 8290, 4.2), so light flows see little delay however many bulk flows there are. No flow waits
 * while the tick has credit left.
 */
export class FairQueue {
  readonly #limits: TickBudget;
  readonly #groups = new Map<string, Group>();
  /** Groups with waiting flows, in two queues: newly backlogged and continuously backlogged. */
  readonly #fresh = new Set<Group>();
  readonly #busy = new Set<Group>();
  #left: number;
  #waiting = 0;

  constructor(limits: TickBudget) {
    if (!(limits.quantum >= 1)) throw new RangeError(`quantum ${limits.quantum} is less than 1`);
    if (!(limits.perTick >= limits.quantum)) throw new RangeError(`perTick ${limits.perTick} is less than quantum`);
    this.#limits = limits;
    this.#left = limits.perTick;
  }

  get waiting(): number {
    return this.#waiting;
  }

  open(key: string, go: () => void): ScheduledFlow {
    const group = this.#groups.get(key) ?? { key, queue: new Set(), flows: 0 };
    this.#groups.set(key, group);
    group.flows += 1;
    return { group, resume: go, credit: 0, isClosed: false };
  }

  /**
   * Charges the flow. Returns true if the flow may continue or is closed. Otherwise the flow must wait until it appears
   * in the result of `tick`.
   */
  spend(flow: ScheduledFlow, amount: number): boolean {
    if (flow.isClosed) return true;
    flow.credit -= amount;
    const { group } = flow;
    // The flow is already waiting; this charge is for data that it read before it was paused.
    if (group.queue.has(flow)) return false;
    while (flow.credit < 0 && this.#left > 0) this.#give(flow);
    if (flow.credit >= 0) return true;
    if (group.queue.size === 0 && !this.#busy.has(group)) this.#fresh.add(group);
    group.queue.add(flow);
    this.#waiting += 1;
    return false;
  }

  /** Starts a new event loop tick and returns the flows that may resume, in order. */
  tick(): readonly ScheduledFlow[] {
    this.#left = this.#limits.perTick;
    const served = new Map<Group, ScheduledFlow[]>();
    const named: ScheduledFlow[] = [];
    while (this.#left > 0 && this.#waiting > 0) {
      const group = this.#nextGroup();
      const already = served.get(group) ?? [];
      const waiting = first(group.queue);
      // If the group has no waiting flow, give the credit to a flow that was already served in this tick, so that
      // groups with few flows still get an equal share.
      const flow = waiting ?? already.shift();
      // An emptied group stays queued for one more round, so that it cannot regain priority by briefly going idle.
      if (flow === undefined) continue;
      this.#busy.add(group);
      this.#give(flow);
      if (waiting !== undefined) {
        group.queue.delete(flow);
        if (flow.credit < 0) {
          group.queue.add(flow);
          continue;
        }
        this.#waiting -= 1;
        named.push(flow);
      }
      served.set(group, [...already, flow]);
    }
    return named;
  }

  /** Removes a flow. Closing it again has no effect. */
  close(flow: ScheduledFlow): void {
    if (flow.isClosed) return;
    flow.isClosed = true;
    const { group } = flow;
    if (group.queue.delete(flow)) this.#waiting -= 1;
    group.flows -= 1;
    if (group.flows > 0) return;
    this.#groups.delete(group.key);
    this.#fresh.delete(group);
    this.#busy.delete(group);
  }

  /** Dequeues the next group. Must be called only while a flow is waiting. */
  #nextGroup(): Group {
    const round = this.#fresh.size > 0 ? this.#fresh : this.#busy;
    const group = first(round);
    if (group === undefined)
      throw new Error("assertion failed: a throttled connection is missing from the bandwidth scheduler's queue");
    round.delete(group);
    return group;
  }

  #give(flow: ScheduledFlow): void {
    flow.credit += this.#limits.quantum;
    this.#left -= this.#limits.quantum;
  }
}

function first<T>(set: ReadonlySet<T>): T | undefined {
  for (const item of set) return item;
  return undefined;
}
