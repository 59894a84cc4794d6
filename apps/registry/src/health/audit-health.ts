import { dirname } from 'node:path';
import { diskProblem } from '@xylem/store';

const INTERVAL_MS = 2_000;

/** Whether the audit file can be written. The log itself only finds out with its next line, so this watches the disk too. */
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

  /** One line with the cause and the remedy. */
  get problem(): string | undefined {
    return this.#problem;
  }

  /** For the audit log's `onAlarm`. */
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
