import { hashText } from './random.ts';

export interface TraceLine {
  /** Virtual milliseconds. */
  readonly at: number;
  readonly who: string;
  readonly what: string;
}

/** A violation of one of the guarantees in docs/internals/guarantees.md. */
export interface Violation {
  readonly invariant: string;
  readonly at: number;
  readonly detail: string;
}

/** Records a run: a running hash of its events, optionally the events themselves, and the first violation. */
export class Trace {
  readonly #lines: TraceLine[] | undefined;
  #hash = 0x811c9dc5;
  #violation: Violation | undefined;
  /** Called for each line, in order. */
  onLine: ((line: TraceLine) => void) | undefined;

  constructor(keepLines: boolean) {
    this.#lines = keepLines ? [] : undefined;
  }

  add(at: number, who: string, what: string): void {
    this.#hash = hashText(`${at.toFixed(3)}|${who}|${what}`, this.#hash);
    this.#lines?.push({ at, who, what });
    this.onLine?.({ at, who, what });
  }

  /** Records a violation. Only the first is stored, because later ones are probably its consequences. */
  fail(at: number, invariant: string, detail: string): void {
    this.#violation ??= { invariant, at, detail };
  }

  get violation(): Violation | undefined {
    return this.#violation;
  }

  /** Hash of all lines so far. Comparing it between runs verifies determinism. */
  get hash(): string {
    return this.#hash.toString(16).padStart(8, '0');
  }

  get lines(): readonly TraceLine[] {
    return this.#lines ?? [];
  }
}

/** Formats a trace line as time, process and event. */
export function formatTraceLine(line: TraceLine): string {
  return `${(line.at / 1000).toFixed(3).padStart(10)}s  ${line.who.padEnd(14)}  ${line.what}`;
}
