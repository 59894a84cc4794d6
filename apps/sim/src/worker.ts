import { parentPort } from 'node:worker_threads';
import { catchBug, simulate } from '@xylem/simulator';
import type { Job, Result } from './workers.ts';

/** One in this many seeds is run twice to check that the simulation is deterministic. */
const TWICE_EVERY = 20;

parentPort?.on('message', (jobs: readonly Job[]) => parentPort?.postMessage(jobs.map(run)));

function run(job: Job): Result {
  if ('planted' in job) return { ...catchBug(job.planted, job.seeds), convergedMs: undefined };
  const { seed, violation, convergedMs, hash } = simulate(job);
  const differs = seed % TWICE_EVERY === 0 && simulate(job).hash !== hash;
  const detail = 'two runs of one seed differ';
  return { seed, violation: differs ? { promise: 'determinism', at: 0, detail } : violation, convergedMs };
}
