import { Heap } from '@xylem/base';
import { draw } from './random.ts';

/** Cancels a scheduled event; harmless once it has run. */
export interface Scheduled {
  cancel(): void;
}

interface Entry {
  readonly at: number;
  readonly tie: number;
  readonly sequence: number;
  run: (() => void) | undefined;
}

/**
 * Runs events in virtual time, measured in fractional milliseconds. Simultaneous events run in an order drawn from the
 * seed, because real schedulers do not guarantee one.
 */
export class Scheduler {
  readonly #seed: number;
  readonly #heap = new Heap(before);
  #now = 0;
  #sequence = 0;
  #steps = 0;

  constructor(seed: number) {
    this.#seed = seed;
  }

  get now(): number {
    return this.#now;
  }

  /** Events run so far. */
  get steps(): number {
    return this.#steps;
  }

  at(time: number, run: () => void): Scheduled {
    const sequence = this.#sequence;
    this.#sequence += 1;
    const entry: Entry = {
      at: Math.max(time, this.#now),
      tie: draw(this.#seed, 'scheduler', 'tie', sequence),
      sequence,
      run,
    };
    this.#heap.push(entry);
    return { cancel: () => void (entry.run = undefined) };
  }

  after(delayMs: number, run: () => void): Scheduled {
    return this.at(this.#now + delayMs, run);
  }

  /** Runs the next event that is due by `until`. If there is none, advances the clock to `until` and returns false. */
  step(until: number): boolean {
    for (;;) {
      const top = this.#heap.first;
      if (top === undefined || top.at > until) {
        this.#now = Math.max(this.#now, until);
        return false;
      }
      this.#heap.pop();
      if (top.run === undefined) continue;
      this.#now = top.at;
      this.#steps += 1;
      top.run();
      return true;
    }
  }
}

function before(one: Entry, other: Entry): boolean {
  if (one.at !== other.at) return one.at < other.at;
  if (one.tie !== other.tie) return one.tie < other.tie;
  return one.sequence < other.sequence;
}
