import { hashText } from './random.ts';

export interface TraceLine {
  /** Virtual milliseconds. */
  readonly at: number;
  readonly who: string;
  readonly what: string;
}

/** A broken promise; `promise` names it as in docs/internals/guarantees.md. */
export interface Violation {
  readonly promise: string;
  readonly at: number;
  readonly detail: string;
}

/** What happened, in order: a running hash always, the lines themselves when asked for; and the first promise that broke. */
export class Trace {
  readonly #lines: TraceLine[] | undefined;
  #hash = 0x811c9dc5;
  #violation: Violation | undefined;
  /** Told each line, in order. */
  onLine: ((line: TraceLine) => void) | undefined;

  constructor(keepLines: boolean) {
    this.#lines = keepLines ? [] : undefined;
  }

  add(at: number, who: string, what: string): void {
    this.#hash = hashText(`${at.toFixed(3)}|${who}|${what}`, this.#hash);
    this.#lines?.push({ at, who, what });
    this.onLine?.({ at, who, what });
  }

  /** Only the first broken promise is kept: later ones are likely its consequences. */
  fail(at: number, promise: string, detail: string): void {
    this.#violation ??= { promise, at, detail };
  }

  get violation(): Violation | undefined {
    return this.#violation;
  }

  /** Equal for equal runs: determinism is checked by comparing it. */
  get hash(): string {
    return this.#hash.toString(16).padStart(8, '0');
  }

  get lines(): readonly TraceLine[] {
    return this.#lines ?? [];
  }
}

/** One line a person can read: time, process, event. */
export function formatTraceLine(line: TraceLine): string {
  return `${(line.at / 1000).toFixed(3).padStart(10)}s  ${line.who.padEnd(14)}  ${line.what}`;
}
