/** `npm run verify`, which CI runs: every check, then every test, then one summary of all failures. */
import { dirname } from 'node:path';

import { CHECKS } from './checks/catalogue.ts';
import { runChecks } from './checks/run-checks.ts';
import { temporaryExecutable } from './shipping/executable.ts';
import { runTests } from './testing/run-tests.ts';
import { failOnUnlistedSkips, isSuccess, summaryLines } from './testing/summary.ts';
import { readTestArguments } from './testing/test-arguments.ts';

const root = dirname(import.meta.dirname);
const args = readTestArguments('npm run verify', process.argv.slice(2));
// The last shard runs the checks, because the first has the longest test.
const failedChecks = args.shard?.index === args.shard?.count ? await runChecks(root, CHECKS) : undefined;
process.env['SHIPPED_XYLEM'] = await temporaryExecutable(root);
const outcome = failOnUnlistedSkips(await runTests(root, 'all', args));
console.log(`\n${summaryLines(outcome, failedChecks).join('\n')}`);
process.exit((failedChecks ?? []).length === 0 && isSuccess(outcome) ? 0 : 1);
