import { FairTurns } from './fair-turns.ts';
import type { TurnLimits } from './fair-turns.ts';
import type { Gate } from './gate.ts';

/** Reads that are handed on together. */
const QUANTUM_BYTES = 262_144;
/** A turn takes a slow core two to three milliseconds, the longest that a keystroke has to wait behind copies. */
export const READS: TurnLimits = { quantum: QUANTUM_BYTES, perTurn: 4 * QUANTUM_BYTES };
/** A dial, a call or a request costs a core up to a millisecond. */
export const STARTS: TurnLimits = { quantum: 1, perTurn: 4 };

/**
 * Shares the turns of the event loop among groups: leaf clusters, callers, networks. Without it a turn lasts as long as there is something to do, and
 * those who want most decide how long everybody else waits.
 */
export class Pacer {
  /** Total time that gates waited for their turn. */
  heldBackMs = 0;
  readonly #turns: FairTurns;
  /** Set while the next turn is to be begun. */
  #turn: NodeJS.Immediate | undefined;

  constructor(limits: TurnLimits) {
    this.#turns = new FairTurns(limits);
  }

  /** Makes the gate of one direction of a connection. A closed gate stops the reads of its socket, so that back-pressure reaches the sender. */
  gate(group: string, go: () => void): Gate {
    let heldAt: number | undefined;
    const flow = this.#turns.open(group, () => {
      if (heldAt !== undefined) this.heldBackMs += performance.now() - heldAt;
      heldAt = undefined;
      go();
    });
    return {
      passed: (amount) => {
        this.#wake();
        if (this.#turns.spend(flow, amount)) return true;
        heldAt ??= performance.now();
        return false;
      },
      close: () => this.#turns.close(flow),
    };
  }

  /** Calls `start` now or in a later turn, once. */
  begin(group: string, start: () => void): void {
    const go = (): void => {
      gate.close();
      start();
    };
    const gate = this.gate(group, go);
    if (gate.passed(1)) go();
  }

  /** Resolves when the group may begin one more. */
  turn(group: string): Promise<void> {
    return new Promise((resolve) => this.begin(group, resolve));
  }

  #begin(): void {
    this.#turn = undefined;
    for (const flow of this.#turns.turn()) if (!flow.isClosed) flow.go();
    if (this.#turns.waiting > 0) this.#wake();
  }

  #wake(): void {
    if (this.#turn === undefined) this.#turn = setImmediate(() => this.#begin());
  }
}
