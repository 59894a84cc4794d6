import { dirname } from 'node:path';
import { diskProblem } from '@xylem/store';

const INTERVAL_MS = 2_000;

/**
 * Tracks whether the audit file is writable. It also polls the disk, because the audit log detects a failure only when
 * it writes.
 */
export class AuditHealth {
  readonly #file: string | undefined;
  readonly #onChange: (problem: Error | undefined) => void;
  readonly #timer: NodeJS.Timeout;
  #logProblem: string | undefined;
  #problem: string | undefined;

  constructor(file: string | undefined, onChange: (problem: Error | undefined) => void) {
    this.#file = file;
    this.#onChange = onChange;
    this.#timer = setInterval(() => this.#check(), INTERVAL_MS).unref();
  }

  /** The current problem as one line with its cause and remedy, if there is one. */
  get problem(): string | undefined {
    return this.#problem;
  }

  /** Pass this as the audit log's `onAlarm` callback. */
  readonly onAlarm = (problem: Error | undefined): void => {
    this.#logProblem = problem?.message;
    this.#check();
  };

  close(): void {
    clearInterval(this.#timer);
  }

  #check(): void {
    const disk = this.#file === undefined ? undefined : diskProblem(dirname(this.#file));
    const problem =
      disk === undefined
        ? this.#logProblem
        : `the disk that holds the audit file ${this.#file} ${disk}; free space on that disk or repair it`;
    if (problem === this.#problem) return;
    this.#problem = problem;
    this.#onChange(problem === undefined ? undefined : new Error(problem));
  }
}
