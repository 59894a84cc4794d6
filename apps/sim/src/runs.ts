import { formatTraceLine, PLANTED_BUGS, simulate } from '@xylem/simulator';
import type { SimConfig } from './config.ts';
import { inWorkers } from './workers.ts';

/** Every injected bug must be detected within this many seeds. */
const PLANTED_SEEDS = 2_000;
const SHOWN_SEEDS = 10;

/** Runs one seed. Returns false if an invariant is violated. */
export function runOne({ seed, trace: keepTrace }: SimConfig): boolean {
  const { balancer, faults, violation, convergedMs, trace } = simulate({ seed, keepTrace });
  for (const line of trace) console.log(formatTraceLine(line));
  console.log(`seed ${String(seed)}: ${balancer} balancer, ${String(faults.length)} faults`);
  for (const { kind, at, forMs } of faults) console.log(`  ${inSeconds(at)}  ${kind} (${forMs.toFixed(0)} ms)`);
  if (violation === undefined) console.log(`every promise kept; whole again ${inSeconds(convergedMs)} after healing`);
  else console.log(`BROKEN ${violation.promise} at ${inSeconds(violation.at)}: ${violation.detail}`);
  return violation === undefined;
}

/** Runs many seeds in parallel. Returns false if an invariant is violated. */
export async function runMany({ seed: first, seeds }: SimConfig): Promise<boolean> {
  const started = performance.now();
  const runs = await inWorkers(Array.from({ length: seeds }, (_, index) => ({ seed: first + index })));
  const broken = runs.filter(({ violation }) => violation !== undefined);
  const slowest = Math.max(...runs.map(({ convergedMs = 0 }) => convergedMs));
  const took = `in ${inSeconds(performance.now() - started)}`;
  console.log(`${String(seeds)} seeds, ${String(broken.length)} broke a promise, ${took}`);
  console.log(`whole again at most ${inSeconds(slowest)} of virtual time after healing`);
  for (const { seed, violation } of broken.slice(0, SHOWN_SEEDS))
    console.log(`  ${violation?.promise ?? ''}: npm run sim -- --seed ${String(seed)} --trace`);
  return broken.length === 0;
}

/** Injects each known bug in turn. Returns false if the simulation fails to detect one. */
export async function plantAll(): Promise<boolean> {
  const names = Object.keys(PLANTED_BUGS);
  const runs = await inWorkers(names.map((planted) => ({ planted, seeds: PLANTED_SEEDS })));
  for (const [index, { seed, violation }] of runs.entries())
    console.log(`${(violation?.promise ?? 'MISSED').padEnd(8)}seed ${String(seed).padEnd(6)}${names[index] ?? ''}`);
  return runs.every(({ violation }) => violation !== undefined);
}

function inSeconds(ms = 0): string {
  return `${(ms / 1_000).toFixed(2)} s`;
}
