import { availableParallelism } from 'node:os';
import { Worker } from 'node:worker_threads';
import type { RunReport } from '@xylem/simulator';

/** A seed to run, or an injected bug to search for starting at seed 1. */
export type Job = { readonly seed: number } | { readonly planted: string; readonly seeds: number };
export type Result = Pick<RunReport, 'seed' | 'violation' | 'convergedMs'>;

/** Runs the jobs on one worker per core. Resolves with the results in job order, or rejects if a worker crashes. */
export async function inWorkers(jobs: readonly Job[]): Promise<readonly Result[]> {
  const hands = Math.min(availableParallelism(), jobs.length);
  const dealt = Array.from({ length: hands }, (_, hand) => jobs.filter((_job, index) => index % hands === hand));
  const results = await Promise.all(dealt.map(work));
  return jobs.flatMap((_, index) => results[index % hands]?.[Math.floor(index / hands)] ?? []);
}

function work(jobs: readonly Job[]): Promise<readonly Result[]> {
  return new Promise((resolve, reject) => {
    const worker = new Worker(new URL('worker.ts', import.meta.url));
    worker.once('message', (results: readonly Result[]) => {
      resolve(results);
      void worker.terminate();
    });
    worker.once('error', reject);
    worker.once('exit', (code) => reject(new Error(`a worker ended with status ${String(code)}`)));
    worker.postMessage(jobs);
  });
}
