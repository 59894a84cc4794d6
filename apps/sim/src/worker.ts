import { parentPort } from 'node:worker_threads';
import { detectPlantedBug, simulate } from '@xylem/simulator';
import { PLANTED_RESUMPTION_BUGS, detectPlantedResumptionBug } from './resumption/planted.ts';
import { simulateResumption } from './resumption/run.ts';
import type { SimJob, SimJobResult } from './workers.ts';

/** One in this many seeds is run twice to check that the simulation is deterministic. */
const DETERMINISM_CHECK_INTERVAL = 20;

parentPort?.on('message', (jobs: readonly SimJob[]) => void runAll(jobs));

async function runAll(jobs: readonly SimJob[]): Promise<void> {
  const results: SimJobResult[] = [];
  for (const job of jobs) results.push(await ('planted' in job ? detect(job.planted, job.seeds) : run(job)));
  parentPort?.postMessage(results);
}

async function detect(name: string, seeds: number): Promise<SimJobResult> {
  const found =
    name in PLANTED_RESUMPTION_BUGS ? await detectPlantedResumptionBug(name, seeds) : detectPlantedBug(name, seeds);
  return { ...found, convergedMs: undefined };
}

async function run(job: { readonly seed: number }): Promise<SimJobResult> {
  const { seed, violation, convergedMs, hash } = simulate(job);
  const resumption = await simulateResumption(job);
  const differs =
    seed % DETERMINISM_CHECK_INTERVAL === 0 &&
    (simulate(job).hash !== hash || (await simulateResumption(job)).hash !== resumption.hash);
  const detail = 'two runs of the same seed produced different traces';
  const first = violation ?? resumption.violation;
  return { seed, violation: differs ? { invariant: 'determinism', at: 0, detail } : first, convergedMs };
}
