/** The rows of the benchmark, and how one side of a row is timed. */
import { mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { errorMessage } from '@xylem/base';

/** Does a task once, timing it through the trial, and rejects unless the result is right. */
export type Attempt = (trial: Trial) => Promise<unknown>;

/** A task, done through Xylem and in the way that people would do it without Xylem. */
export interface PathRow {
  readonly name: string;
  readonly xylem: Attempt;
  /** Rows that have the same object share its samples. */
  readonly peer: { readonly name: string; readonly attempt: Attempt };
  /** Whether the task may take longer in a larger deployment. Only such rows run at every size. */
  readonly grows?: boolean;
  /** Whether each side first runs untimed, because its first run also connects a program that keeps running. */
  readonly warmsUp?: boolean;
  /** The most runs of a quick task. */
  readonly runs?: number;
}

export interface Outcome {
  readonly samplesMs: readonly number[];
  /** Set if the task did not finish. */
  readonly end?: 'over' | 'failed';
}

export const DEADLINE_MS = 25_000;
/** A task is repeated until its runs have taken this long. */
const REPEAT_MS = 500;
const MAX_RUNS = 9;

export class Trial {
  /** An empty directory, which is removed afterwards. */
  readonly directory: string;
  /** Disposed of when the trial ends. */
  readonly cleanup = new AsyncDisposableStack();
  readonly samplesMs: number[] = [];
  isOver = false;

  constructor(parent: string) {
    this.directory = mkdtempSync(join(parent, 'trial-'));
    this.cleanup.defer(() => rmSync(this.directory, { recursive: true, force: true }));
  }

  /** Adds the duration of `work` as a sample. */
  async time<Result>(work: (signal: AbortSignal) => Promise<Result>): Promise<Result> {
    const startedAt = performance.now();
    const result = await this.limit(work);
    this.samplesMs.push(performance.now() - startedAt);
    return result;
  }

  /** Rejects if `work` passes the deadline. */
  async limit<Result>(work: (signal: AbortSignal) => Promise<Result>): Promise<Result> {
    const [controller, deadline] = [new AbortController(), Promise.withResolvers<never>()];
    const timer = setTimeout(() => {
      this.isOver = true;
      deadline.reject(new Error(`not finished after ${DEADLINE_MS / 1_000} s`));
      controller.abort();
    }, DEADLINE_MS);
    return Promise.race([deadline.promise, work(controller.signal)]).finally(() => clearTimeout(timer));
  }
}

/** Runs an attempt, and repeats a quick one. A failure is printed and returned, so that the benchmark goes on. */
export async function runAttempt(parent: string, attempt: Attempt, runs = MAX_RUNS): Promise<Outcome> {
  const samplesMs: number[] = [];
  for (let [run, spentMs] = [0, 0]; run < runs && spentMs < REPEAT_MS; run += 1) {
    const startedAt = performance.now();
    const trial = new Trial(parent);
    try {
      await using _cleanup = trial.cleanup;
      await attempt(trial);
    } catch (error) {
      console.error(errorMessage(error).slice(0, 2_000));
      return { samplesMs: [DEADLINE_MS], end: trial.isOver ? 'over' : 'failed' };
    }
    samplesMs.push(...trial.samplesMs);
    // The first run may have started a fixture.
    spentMs += run === 0 ? samplesMs.reduce((sum, ms) => sum + ms, 0) : performance.now() - startedAt;
  }
  return { samplesMs };
}

/** Defers a fixture until a row needs it, so that `--only` starts no more than it must. */
export function lazily<Value>(create: () => Promise<Value>): () => Promise<Value> {
  let created: Promise<Value> | undefined;
  return () => (created ??= create());
}
