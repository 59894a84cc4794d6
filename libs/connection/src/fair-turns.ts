export interface TurnLimits {
  /** What a flow gets when it is its turn, in the unit of what is shared. At least 1. */
  readonly quantum: number;
  /** What is handed out in one turn, to the nearest quantum. At least one quantum. */
  readonly perTurn: number;
}

interface Group {
  readonly key: string;
  /** Flows that wait, the first in front. */
  readonly line: Set<Flow>;
  flows: number;
}

/** One that takes its share as it comes. It is charged afterwards, because the size of a read is known only then. */
export interface Flow {
  readonly group: Group;
  /** Called when the flow may go on. */
  readonly go: () => void;
  /** Below 0 the flow has had more than it was given. */
  credit: number;
  isClosed: boolean;
}

/**
 * Shares the work of one turn of an event loop: groups take turns, and so do the flows of a group, with a quantum each time
 * (deficit round robin: M. Shreedhar and G. Varghese, 1995). A group of which no flow has waited comes before those that always have
 * (flow queueing of fq_codel, RFC 8290, 4.2): a flow that asks for little hardly waits, however many ask for all there is. No flow waits
 * while there is something left.
 */
export class FairTurns {
  readonly #limits: TurnLimits;
  readonly #groups = new Map<string, Group>();
  /** Groups with waiting flows, in two rounds: those of which none had waited before, and the others. */
  readonly #fresh = new Set<Group>();
  readonly #busy = new Set<Group>();
  #left: number;
  #waiting = 0;

  constructor(limits: TurnLimits) {
    if (!(limits.quantum >= 1)) throw new RangeError(`quantum ${limits.quantum} is less than 1`);
    if (!(limits.perTurn >= limits.quantum)) throw new RangeError(`perTurn ${limits.perTurn} is less than quantum`);
    this.#limits = limits;
    this.#left = limits.perTurn;
  }

  /** Flows that wait. */
  get waiting(): number {
    return this.#waiting;
  }

  open(key: string, go: () => void): Flow {
    const group = this.#groups.get(key) ?? { key, line: new Set(), flows: 0 };
    this.#groups.set(key, group);
    group.flows += 1;
    return { group, go, credit: 0, isClosed: false };
  }

  /** Charges the flow. Returns whether it may go on in this turn; if not, `turn` will return it. True for a flow that is closed. */
  spend(flow: Flow, amount: number): boolean {
    if (flow.isClosed) return true;
    flow.credit -= amount;
    const { group } = flow;
    // What was read before it was held back, and is passed on now.
    if (group.line.has(flow)) return false;
    while (flow.credit < 0 && this.#left > 0) this.#give(flow);
    if (flow.credit >= 0) return true;
    if (group.line.size === 0 && !this.#busy.has(group)) this.#fresh.add(group);
    group.line.add(flow);
    this.#waiting += 1;
    return false;
  }

  /** A turn of the event loop begins. Returns the flows that may go on in it, in order. */
  turn(): readonly Flow[] {
    this.#left = this.#limits.perTurn;
    const served = new Map<Group, Flow[]>();
    const named: Flow[] = [];
    while (this.#left > 0 && this.#waiting > 0) {
      const group = this.#nextGroup();
      const already = served.get(group) ?? [];
      const waiting = first(group.line);
      // Where no other flow of the group waits, its turn is for those served before: few get as much as many.
      const flow = waiting ?? already.shift();
      // A group stays for one round after its line has become empty: coming and going is no way to be always fresh.
      if (flow === undefined) continue;
      this.#busy.add(group);
      this.#give(flow);
      if (waiting !== undefined) {
        group.line.delete(flow);
        if (flow.credit < 0) {
          group.line.add(flow);
          continue;
        }
        this.#waiting -= 1;
        named.push(flow);
      }
      served.set(group, [...already, flow]);
    }
    return named;
  }

  /** Idempotent. */
  close(flow: Flow): void {
    if (flow.isClosed) return;
    flow.isClosed = true;
    const { group } = flow;
    if (group.line.delete(flow)) this.#waiting -= 1;
    group.flows -= 1;
    if (group.flows > 0) return;
    this.#groups.delete(group.key);
    this.#fresh.delete(group);
    this.#busy.delete(group);
  }

  /** Takes it out of its round. There is one while a flow waits. */
  #nextGroup(): Group {
    const round = this.#fresh.size > 0 ? this.#fresh : this.#busy;
    const group = first(round);
    if (group === undefined) throw new Error('assertion failed: a flow waits in no group');
    round.delete(group);
    return group;
  }

  #give(flow: Flow): void {
    flow.credit += this.#limits.quantum;
    this.#left -= this.#limits.quantum;
  }
}

function first<T>(set: ReadonlySet<T>): T | undefined {
  for (const item of set) return item;
  return undefined;
}
