/** `npm run verify`, which CI runs: every check, then every test, then one summary of all failures. */
import { dirname } from 'node:path';

import { CHECKS } from './checks/catalogue.ts';
import { runChecks } from './checks/run-checks.ts';
import { temporaryExecutable } from './shipping/executable.ts';
import { runTests } from './testing/run-tests.ts';
import { failOnUnlistedSkips, isSuccess, summaryLines } from './testing/summary.ts';

const root = dirname(import.meta.dirname);
const failedChecks = await runChecks(root, CHECKS);
process.env['SHIPPED_XYLEM'] = await temporaryExecutable(root);
const outcome = failOnUnlistedSkips(await runTests(root, [], 'all'));
console.log(`\n${summaryLines(outcome, failedChecks).join('\n')}`);
process.exit(failedChecks.length === 0 && isSuccess(outcome) ? 0 : 1);
