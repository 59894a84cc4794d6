import { join } from 'node:path';

import { temporaryExecutable } from '../shipping/executable.ts';
import { runTests } from './run-tests.ts';
import { isSuccess, summaryLines } from './summary.ts';
import type { Suite } from './test-files.ts';

const ROOT = join(import.meta.dirname, '..', '..');
const LONG_TESTS_NOTE = 'The long tests in tools/testing/long-tests.ts did not run. To include them: npm run test:all';

/** Runs the tests of a suite whose paths contain one of `patterns`, prints the summary, and returns the exit status. */
export async function testCommand(suite: Suite, patterns: readonly string[]): Promise<number> {
  const flag = patterns.find((pattern) => pattern.startsWith('-'));
  if (flag !== undefined) {
    const command = suite === 'standard' ? 'npm test' : `npm run test:${suite}`;
    console.error(`Unknown option ${flag}. Usage: ${command} [-- <part of a test file's path>...]`);
    return 2;
  }
  // The executable starts three times faster than the sources. Building it pays off only for a whole run.
  if (patterns.length === 0) process.env['SHIPPED_XYLEM'] = await temporaryExecutable(ROOT);
  const outcome = await runTests(ROOT, patterns, suite);
  if (suite === 'standard' && patterns.length === 0) console.log(`\n${LONG_TESTS_NOTE}`);
  console.log(`\n${summaryLines(outcome).join('\n')}`);
  return isSuccess(outcome) ? 0 : 1;
}
