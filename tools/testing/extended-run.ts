/** The extended tests take hours, so their results on one commit add up over several runs. */
import { existsSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';

import { unlistedSkips } from './allowed-skips.ts';
import type { FileReport } from './file-report.ts';
import {
  findCleanCommit,
  forgetExtendedTestsPassed,
  progressFileOf,
  recordExtendedTestsPassed,
} from './passed-commits.ts';
import { runTests } from './run-tests.ts';
import { failOnUnlistedSkips, type TestOutcome } from './summary.ts';
import type { TestArguments } from './test-arguments.ts';
import { planTests } from './test-files.ts';

/** Runs the files that have yet to pass on this commit. A file that a pattern names always runs. */
export async function runExtendedTests(root: string, args: TestArguments): Promise<TestOutcome> {
  const commit = findCleanCommit(root);
  const isWhole = args.patterns.length === 0;
  if (commit === undefined) console.log('The working tree has uncommitted changes, so no result is remembered.');
  const progress = commit !== undefined && isWhole ? readProgress(progressFileOf(root, commit)) : [];
  const outcome = await runTests(root, 'extended', {
    ...args,
    // This run may have what a skipped test needed.
    earlier: progress.filter(({ skips }) => skips.length === 0),
    onFile: (report) => {
      if (commit !== undefined && commit === findCleanCommit(root)) remember(root, commit, report);
    },
  });
  return isWhole ? failOnUnlistedSkips(outcome) : outcome;
}

/** Keeps a file's latest result. When every file has passed, it records the commit, and the next run starts afresh. */
function remember(root: string, commit: string, report: FileReport): void {
  const path = progressFileOf(root, commit);
  const passed = readProgress(path).filter(({ file }) => file !== report.file);
  if (report.failures.length === 0 && unlistedSkips(report.skips).length === 0) passed.push(report);
  if (report.counts.failed > 0) forgetExtendedTestsPassed(root, commit);
  const all = planTests(root, [], 1, 'extended').flatMap(({ files }) => files);
  if (all.every((name) => passed.some(({ file }) => file === name))) {
    recordExtendedTestsPassed(root, commit);
    rmSync(path, { force: true });
  } else {
    writeFileSync(`${path}.${process.pid}`, JSON.stringify(passed), { flush: true });
    renameSync(`${path}.${process.pid}`, path);
  }
}

function readProgress(path: string): readonly FileReport[] {
  return existsSync(path) ? (JSON.parse(readFileSync(path, 'utf8')) as readonly FileReport[]) : [];
}
