import { dirname } from 'node:path';
import { diskProblem } from '@xylem/platform';
import type { RegistrySettings } from '../../config.ts';
import { describeShortLog } from './restorable-log.ts';

const INTERVAL_MS = 2_000;

/**
 * Tracks whether the audit file is writable. It also polls the disk, because the audit log detects a failure only when
 * it writes.
 */
export class AuditHealth {
  readonly #file: string | undefined;
  readonly #isRequired: boolean;
  readonly #onChange: (problem: Error | undefined) => void;
  readonly #timer: NodeJS.Timeout;
  #shortLog: string | undefined;
  #logProblem: string | undefined;
  #problem: string | undefined;

  constructor(settings: RegistrySettings, onChange: (problem: Error | undefined) => void) {
    const { file, isDefault } = settings.audit;
    this.#file = file;
    this.#isRequired = isDefault !== true;
    this.#onChange = onChange;
    this.#timer = setInterval(() => {
      this.#check();
      void describeShortLog(settings).then((warning) => (this.#shortLog = warning));
    }, INTERVAL_MS).unref();
  }

  /** While the log makes the registry refuse logins and changes: one line with the cause and the remedy. */
  get problem(): string | undefined {
    return this.#isRequired ? this.#problem : undefined;
  }

  /** Like `problem`, for the default log, without which the registry goes on. */
  get warning(): string | undefined {
    return this.#isRequired ? undefined : this.#problem;
  }

  /** Set while the next events that a lack of space would cost are those that a restore needs. */
  get shortLog(): string | undefined {
    return this.#shortLog;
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
