import { writeFileSync } from 'node:fs';
import { join } from 'node:path';

import { canEmbedOwnNode, temporaryExecutable } from '../shipping/executable.ts';
import { runExtendedTests } from './extended-run.ts';
import { runTests } from './run-tests.ts';
import { fileResultLines, isSuccess, summaryLines } from './summary.ts';
import { readTestArguments } from './test-arguments.ts';
import { planTests, type Suite } from './test-files.ts';

const ROOT = join(import.meta.dirname, '..', '..');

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
  const { patterns, results } = parsed;
  if (suite === 'extended' || (suite === 'all' && patterns.length === 0))
    process.env['SHIPPED_XYLEM'] = await temporaryExecutable(ROOT);
  // The executable starts several times faster than the sources, but building it does not pay off for a few short files.
  else if (patterns.length === 0 && hasGlibc() && canEmbedOwnNode())
    process.env['SHIPPED_XYLEM'] ??= await temporaryExecutable(ROOT);
  const outcome = await (suite === 'extended'
    ? runExtendedTests(ROOT, parsed)
    : runTests(ROOT, suite, { ...parsed, projects }));
  if (results === undefined) {
    if (suite === 'standard' && patterns.length === 0) console.log(`\n${describeOmitted()}`);
    if (suite === 'extended') console.log(`\n${fileResultLines(outcome.files).join('\n')}`);
    console.log(`\n${summaryLines(outcome).join('\n')}`);
  } else {
    writeFileSync(results, JSON.stringify(outcome));
  }
  return isSuccess(outcome) ? 0 : 1;
}

/** The executable is known to work only on Linux with glibc. Elsewhere the tests run the sources, as `npm start` does. */
function hasGlibc(): boolean {
  return 'glibcVersionRuntime' in (process.report.getReport() as { readonly header: object }).header;
}

function describeOmitted(): string {
  const count = (suite: Suite): number => planTests(ROOT, [], 1, suite).flatMap(({ files }) => files).length;
  const reason = process.platform === 'win32' ? 'need Linux or macOS' : 'start processes or services, or take long';
  return [
    'npm test leaves out:',
    `  ${count('all') - count('standard')} files that ${reason}. To include them: npm run test:all`,
    '    To run some of them: npm test -- <part of a path>',
    `  ${count('extended')} files of nightly tests. To run them: npm run test:extended`,
  ].join('\n');
}
