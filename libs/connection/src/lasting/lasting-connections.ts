import type { Side } from '../side.ts';
import type { Instant } from '@xylem/base';
import { LastingSide } from './lasting-side.ts';
import type { Ledger } from './ledger.ts';

/** A connection without a lane waits so long for its user. */
export const APART_MS = 120_000;
/** Connections of one owner without a lane: as many as a user may have open at a root proxy. Then the oldest is given up. */
const MOST_APART = 2_000;
/** After a reset by the node: its last words may have been lost with the lane. */
const LAST_WORDS_MS = 15_000;
/** Connections that are over and wait for that, the oldest goes first. */
const MOST_LAST_WORDS = 256;
const SWEEP_MS = 5_000;

interface Lasting {
  /** The only one that may go on with it. */
  readonly owner: string;
  readonly side: LastingSide;
  /** While it waits: when it is given up. */
  until: Instant;
}

export interface TakenOver {
  readonly side: LastingSide;
  /** By the agent's end. */
  readonly receivedBytes: number;
}

export interface LastingOptions {
  /** Default: performance.now */
  readonly now?: () => Instant;
  readonly ledger?: () => Ledger;
}

/** The agent's ends of all connections, by the signed dial that began each. */
export class LastingConnections {
  readonly #all = new Map<string, Lasting>();
  readonly #waiting = new Map<string, Lasting>();
  /** The same by owner, the oldest first. */
  readonly #waitingOf = new Map<string, Set<string>>();
  readonly #lastWords = new Set<string>();
  readonly #now: () => Instant;
  readonly #ledger: (() => Ledger) | undefined;
  #timer: NodeJS.Timeout | undefined;

  constructor({ now = () => performance.now(), ledger }: LastingOptions = {}) {
    this.#now = now;
    this.#ledger = ledger;
  }

  has(id: string): boolean {
    return this.#all.has(id);
  }

  /** @param id Of none that there is. */
  begin(id: string, owner: string, lane: Side): LastingSide {
    const side = new LastingSide(lane, () => this.#wait(id, lasting, APART_MS), this.#ledger?.());
    const lasting: Lasting = { owner, side, until: 0 };
    this.#all.set(id, lasting);
    return side;
  }

  /** Takes the connection from its present lane, for its owner. `old`: a later attempt was here before. */
  takeOver(id: string, owner: string, attempt: number): TakenOver | 'old' | 'unknown' {
    const lasting = this.#all.get(id);
    if (lasting === undefined || lasting.owner !== owner) return 'unknown';
    const { side } = lasting;
    const receivedBytes = side.takeOver(attempt);
    if (receivedBytes === undefined) return 'old';
    // One that was reset is not carried again: the user only hears of the reset.
    if (!side.isReset) this.#waitNoMore(id, owner);
    return { side, receivedBytes };
  }

  /** Both directions have ended, or the node or the agent has reset it. */
  over(id: string): void {
    const lasting = this.#all.get(id);
    if (lasting?.side.isReset !== true) return this.#forget(id);
    this.#lastWords.add(id);
    const [oldest = id] = this.#lastWords;
    if (this.#lastWords.size > MOST_LAST_WORDS) this.#forget(oldest);
    this.#wait(id, lasting, LAST_WORDS_MS);
  }

  /** Gives up the connections whose users have not come back in time. */
  sweep(): void {
    for (const [id, { until }] of this.#waiting) {
      if (until <= this.#now()) this.#giveUp(id, `none was found for ${APART_MS / 1_000} s`);
    }
    this.#timer = this.#waiting.size === 0 ? undefined : setTimeout(() => this.sweep(), SWEEP_MS).unref();
  }

  /** Gives up all connections, of which none has a lane any more. */
  close(detail: string): void {
    clearTimeout(this.#timer);
    for (const [id, { side }] of this.#all) {
      this.#forget(id);
      side.giveUp('shutdown', detail);
    }
  }

  #wait(id: string, lasting: Lasting, ms: number): void {
    if (this.#all.get(id) !== lasting) return;
    lasting.until = this.#now() + ms;
    this.#waiting.set(id, lasting);
    const own = this.#waitingOf.get(lasting.owner) ?? new Set();
    this.#waitingOf.set(lasting.owner, own.add(id));
    const [oldest = id] = own;
    if (own.size > MOST_APART) this.#giveUp(oldest, `${MOST_APART} newer ones wait for the same user`);
    this.#timer ??= setTimeout(() => this.sweep(), SWEEP_MS).unref();
  }

  #giveUp(id: string, why: string): void {
    const side = this.#all.get(id)?.side;
    this.#forget(id);
    side?.giveUp('timeout', `the way to the user was lost, and ${why}`);
  }

  #waitNoMore(id: string, owner: string): void {
    this.#waiting.delete(id);
    const own = this.#waitingOf.get(owner);
    if (own?.delete(id) === true && own.size === 0) this.#waitingOf.delete(owner);
  }

  #forget(id: string): void {
    const lasting = this.#all.get(id);
    if (lasting === undefined) return;
    lasting.side.close();
    this.#all.delete(id);
    this.#waitNoMore(id, lasting.owner);
    this.#lastWords.delete(id);
  }
}
