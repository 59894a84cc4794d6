import { readFileSync, writeFileSync } from 'node:fs';
import { formatTraceLine, PLANTED_BUGS, simulate } from '@xylem/simulator';
import { COMPARISON_PAGE, describeBothAgents, renderTables, replaceTables } from './comparison.ts';
import type { SimConfig } from './config.ts';
import { PLANTED_RESUMPTION_BUGS } from './resumption/planted.ts';
import { simulateResumption } from './resumption/run.ts';
import { runFleetInWorker, runInWorkers } from './workers.ts';

/** Every injected bug must be detected within this many seeds. */
const PLANTED_SEEDS = 2_000;
const SHOWN_SEEDS = 10;

/** Runs one seed. Returns false if an invariant is violated. */
export async function runOne(config: SimConfig): Promise<boolean> {
  const hasConverged = runDiscovery(config);
  const hasResumed = await runResumption(config);
  console.log(describeBothAgents(config.seed));
  return hasResumed && hasConverged;
}

/** Prints the comparison of discovery protocols and writes it into its page. */
export function runComparison(): boolean {
  const tables = renderTables();
  console.log(tables.join('\n\n'));
  writeFileSync(COMPARISON_PAGE, replaceTables(readFileSync(COMPARISON_PAGE, 'utf8'), tables));
  return true;
}

async function runResumption({ seed, trace: keepTrace }: SimConfig): Promise<boolean> {
  const { summary, violation, trace } = await simulateResumption({ seed, keepTrace });
  for (const line of trace) console.log(formatTraceLine(line));
  console.log(`seed ${String(seed)}: ${summary}`);
  if (violation === undefined) console.log('all connections survived');
  else console.log(`VIOLATED ${violation.invariant} at ${formatSeconds(violation.at)}: ${violation.detail}`);
  return violation === undefined;
}

function runDiscovery({ seed, trace: keepTrace }: SimConfig): boolean {
  const { balancer, faults, violation, convergedMs, trace } = simulate({ seed, keepTrace });
  for (const line of trace) console.log(formatTraceLine(line));
  console.log(`seed ${String(seed)}: ${balancer} balancer, ${String(faults.length)} faults`);
  for (const { kind, at, forMs } of faults) console.log(`  ${formatSeconds(at)}  ${kind} (${forMs.toFixed(0)} ms)`);
  if (violation === undefined)
    console.log(`all invariants held; converged ${formatSeconds(convergedMs)} after healing`);
  else console.log(`VIOLATED ${violation.invariant} at ${formatSeconds(violation.at)}: ${violation.detail}`);
  return violation === undefined;
}

/** Runs many seeds in parallel. Returns false if an invariant is violated. */
export async function runMany({ seed: first, seeds }: SimConfig): Promise<boolean> {
  const started = performance.now();
  const runs = await runInWorkers(Array.from({ length: seeds }, (_, index) => ({ seed: first + index })));
  const failed = runs.filter(({ violation }) => violation !== undefined);
  const slowest = Math.max(...runs.map(({ convergedMs = 0 }) => convergedMs));
  const took = `in ${formatSeconds(performance.now() - started)}`;
  console.log(`${String(seeds)} seeds, ${String(failed.length)} violated an invariant, ${took}`);
  console.log(`slowest convergence after healing: ${formatSeconds(slowest)} of virtual time`);
  for (const { seed, violation } of failed.slice(0, SHOWN_SEEDS))
    console.log(`  ${violation?.invariant ?? ''}: npm run sim -- --seed ${String(seed)} --trace`);
  return failed.length === 0;
}

/** Injects each known bug in turn. Returns false if the simulation fails to detect one. */
export async function runPlantedBugs(): Promise<boolean> {
  const names = Object.keys({ ...PLANTED_BUGS, ...PLANTED_RESUMPTION_BUGS });
  const runs = await runInWorkers(names.map((planted) => ({ planted, seeds: PLANTED_SEEDS })));
  for (const [index, { seed, violation }] of runs.entries())
    console.log(`${(violation?.invariant ?? 'MISSED').padEnd(8)}seed ${String(seed).padEnd(6)}${names[index] ?? ''}`);
  return runs.every(({ violation }) => violation !== undefined);
}

/** Replaces root proxies under a large fleet. Returns false if a site became unreachable or the fleet did not settle. */
export async function runFleet({ seed, proxies, tunnelsPerAgent }: SimConfig, sites: number): Promise<boolean> {
  console.log(`seed ${seed}: ${proxies} root proxies, ${tunnelsPerAgent} for each agent`);
  for await (const step of runFleetInWorker({ seed, sites, proxies, tunnelsPerAgent })) {
    const settled = step.settledMs === undefined ? 'NOT SETTLED' : `settled within ${step.settledMs / 1_000} s`;
    const load = `${step.fewestTunnels} to ${step.mostTunnels} tunnels and at most ${step.mostClaimsSeen} claims`;
    console.log(`${step.name}: ${settled}; ${load} per root proxy`);
    console.log(`  ${step.dials} dials, of which ${step.searches} asked all peers`);
    if (step.unreachable > 0) console.log(`VIOLATED: ${step.unreachable} sites were unreachable`);
    if (step.unreachable > 0 || step.settledMs === undefined) return false;
  }
  console.log('every site stayed reachable');
  return true;
}

function formatSeconds(ms = 0): string {
  return `${(ms / 1_000).toFixed(2)} s`;
}
