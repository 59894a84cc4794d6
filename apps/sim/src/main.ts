/**
 * `npm run sim` runs the deterministic fault simulation, either for one seed with a trace or for many seeds in
 * parallel. It exits with 0 if all invariants hold, 1 if one is violated, and 2 on a usage error.
 */
import { readSimConfig } from './config.ts';
import type { SimConfig } from './config.ts';
import { runComparison, runFleet, runPlantedBugs, runMany, runOne } from './runs.ts';

async function run(config: SimConfig): Promise<boolean> {
  if (config.sites !== undefined) return runFleet(config, config.sites);
  if (config.planted) return runPlantedBugs();
  if (config.compare) return runComparison();
  return config.seeds === 1 ? runOne(config) : runMany(config);
}

const outcome = readSimConfig({ argv: process.argv.slice(2), env: {} });
if (outcome.kind === 'loaded') {
  process.exitCode = (await run(outcome.config)) ? 0 : 1;
} else if (outcome.kind === 'shown') {
  console.log(outcome.text);
} else {
  console.error(outcome.text);
  process.exitCode = 2;
}
