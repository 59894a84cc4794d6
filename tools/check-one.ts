/** Runs one check and prints one line for it, followed by the output of a failure. The nx targets `check-*` call this. */
import { dirname } from 'node:path';

import { CHECKS, SCHEDULED_CHECKS } from './checks/catalogue.ts';
import type { CheckOutcome } from './checks/check.ts';

const check = [...CHECKS, ...SCHEDULED_CHECKS].find(({ name }) => name === process.argv[2]);
if (check === undefined) throw new Error(`Unknown check "${process.argv[2]}"; tools/checks/catalogue.ts lists them.`);

const startedAt = performance.now();
const outcome: CheckOutcome = await check.run(dirname(import.meta.dirname));
const seconds = `${((performance.now() - startedAt) / 1000).toFixed(1)} s`;
if (outcome.kind === 'passed') console.log(`✔ ${check.name} (${outcome.note ?? check.purpose}; ${seconds})`);
else if (outcome.kind === 'skipped') console.log(`- ${check.name} (skipped: ${outcome.reason}; ${seconds})`);
else console.log(`✖ ${check.name} (${check.purpose}; ${seconds})\n${outcome.output.replaceAll(/^/gm, '    ')}`);
// nx caches a task that exits with 0, which a skipped check has not earned.
process.exitCode = outcome.kind === 'passed' ? 0 : 1;
