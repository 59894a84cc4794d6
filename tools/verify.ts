/** `npm run verify`, which CI runs: every check, `npm test`, the remaining tests, and one summary of all failures. */
import { dirname } from 'node:path';

import { CHECKS } from './checks/catalogue.ts';
import { runChecks } from './checks/run-checks.ts';
import { temporaryExecutable } from './shipping/executable.ts';
import { runCiTests } from './testing/ci-run.ts';
import { isSuccess, summaryLines } from './testing/summary.ts';
import { readTestArguments } from './testing/test-arguments.ts';

const root = dirname(import.meta.dirname);
const argv = process.argv.slice(2);
const args = readTestArguments('npm run verify', argv);
// The last shard runs the checks, because the first has the longest test.
const failedChecks = args.shard?.index === args.shard?.count ? await runChecks(root, CHECKS) : undefined;
process.env['SHIPPED_XYLEM'] = await temporaryExecutable(root);
const outcome = await runCiTests(root, args, argv);
console.log(`\n${summaryLines(outcome, failedChecks).join('\n')}`);
process.exit((failedChecks ?? []).length === 0 && isSuccess(outcome) ? 0 : 1);
