import { join } from 'node:path';

import { temporaryExecutable } from '../shipping/executable.ts';
import { findCleanCommit, recordExtendedTestsPassed } from './passed-commits.ts';
import { runTests } from './run-tests.ts';
import { failOnUnlistedSkips, fileResultLines, isSuccess, summaryLines } from './summary.ts';
import { parseShard, WHOLE_SUITE, type Suite } from './test-files.ts';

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
  const [shard, patterns] = args[0] === '--shard' ? [parseShard(args[1] ?? ''), args.slice(2)] : [WHOLE_SUITE, args];
  const flag = patterns.find((pattern) => pattern.startsWith('-'));
  if (flag !== undefined || shard === undefined) {
    const command = suite === 'standard' ? 'npm test' : `npm run test:${suite}`;
    const problem =
      flag === undefined ? `--shard needs a value such as 2/6, not "${args[1] ?? ''}"` : `Unknown option ${flag}`;
    console.error(`${problem}. Usage: ${command} [-- [--shard <n>/<count>] <part of a test file's path>...]`);
    return 2;
  }
  // The executable starts three times faster than the sources. Building it pays off only for a whole run.
  if (patterns.length === 0) process.env['SHIPPED_XYLEM'] = await temporaryExecutable(ROOT);
  const commit = suite === 'extended' && args.length === 0 ? findCleanCommit(ROOT) : undefined;
  const result = await runTests(ROOT, patterns, suite, shard, projects);
  // A release relies on the nightly run, in which a skipped test must not count as a pass.
  const outcome = suite === 'extended' && patterns.length === 0 ? failOnUnlistedSkips(result) : result;
  if (suite === 'standard' && patterns.length === 0) console.log(`\n${LONG_TESTS_NOTE}`);
  if (suite === 'extended') console.log(`\n${fileResultLines(outcome.files).join('\n')}`);
  console.log(`\n${summaryLines(outcome).join('\n')}`);
  if (!isSuccess(outcome)) return 1;
  if (commit !== undefined && commit === findCleanCommit(ROOT)) recordExtendedTestsPassed(ROOT, commit);
  return 0;
}
