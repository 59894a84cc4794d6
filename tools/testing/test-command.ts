import { join } from 'node:path';

import { temporaryExecutable } from '../shipping/executable.ts';
import { runExtendedTests } from './extended-run.ts';
import { runTests } from './run-tests.ts';
import { fileResultLines, isSuccess, summaryLines } from './summary.ts';
import { readTestArguments } from './test-arguments.ts';
import type { Suite } from './test-files.ts';

const ROOT = join(import.meta.dirname, '..', '..');
const LONG_TESTS_NOTE = 'The tests in *.long.test.ts files did not run. To include them: npm run test:all';

/**
 * Runs the tests of a suite that `args` select, prints the summary, and returns the exit status.
 * @param projects Limits the run to the projects in these directories.
 */
export async function testCommand(
  suite: Suite,
  args: readonly string[],
  projects?: readonly string[],
): Promise<number> {
  const parsed = readTestArguments(suite === 'standard' ? 'npm test' : `npm run test:${suite}`, args);
  const { patterns } = parsed;
  // The executable starts several times faster than the sources, but building it does not pay off for a few short files.
  if (patterns.length === 0 || suite === 'extended') process.env['SHIPPED_XYLEM'] = await temporaryExecutable(ROOT);
  const outcome = await (suite === 'extended'
    ? runExtendedTests(ROOT, parsed)
    : runTests(ROOT, suite, { ...parsed, projects }));
  if (suite === 'standard' && patterns.length === 0) console.log(`\n${LONG_TESTS_NOTE}`);
  if (suite === 'extended') console.log(`\n${fileResultLines(outcome.files).join('\n')}`);
  console.log(`\n${summaryLines(outcome).join('\n')}`);
  return isSuccess(outcome) ? 0 : 1;
}
