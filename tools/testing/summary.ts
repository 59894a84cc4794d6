import { unlistedSkips } from './allowed-skips.ts';
import type { FileReport, TestCounts } from './file-report.ts';

/** Result of a test run. */
export interface TestOutcome {
  readonly counts: TestCounts;
  readonly files: readonly FileReport[];
  /** Reason why the run was incomplete, or undefined if every test ran. */
  readonly problem: string | undefined;
}

/** The slowest files are listed when a run has more than this many files. */
const SLOWEST_SHOWN = 15;

/** Reports whether at least one test ran and none failed. */
export function isSuccess({ counts, problem }: TestOutcome): boolean {
  return problem === undefined && counts.passed > 0 && counts.failed === 0 && counts.cancelled === 0;
}

/** Makes the outcome a failure if a test was skipped that allowed-skips.ts does not list. */
export function failOnUnlistedSkips(outcome: TestOutcome): TestOutcome {
  const names = unlistedSkips(outcome.files.flatMap((file) => file.skips)).map(({ name }) => `"${name}"`);
  if (outcome.problem !== undefined || names.length === 0) return outcome;
  return { ...outcome, problem: `Skipped, but not listed in tools/testing/allowed-skips.ts: ${names.join(', ')}` };
}

/**
 * Returns the summary lines: the slowest files of a long run, the name of each failure, and a final line of the form
 * `PASSED: N passed, N failed, N skipped` (or `FAILED: ...`).
 *
 * @param failedChecks Names of the failed checks, or undefined if no checks were run.
 */
export function summaryLines(outcome: TestOutcome, failedChecks?: readonly string[]): readonly string[] {
  const inOrder = outcome.files.toSorted((a, b) => (a.file < b.file ? -1 : 1));
  const failures = inOrder.flatMap((file) => file.failures);
  const lines = slowestLines(outcome.files);
  const skips = inOrder.flatMap((file) => file.skips);
  if (skips.length > 0) {
    lines.push('Skipped tests:');
    for (const { file, name, reason } of skips)
      lines.push(`  ${[file, name, reason].filter((part) => part !== '').join(': ')}`);
  }
  if (failures.length > 0) {
    lines.push('Failed tests, shown in full above:');
    for (const { file, name, reason } of failures)
      lines.push(`  ${[file, name, reason].filter((part) => part !== undefined).join(': ')}`);
  }
  for (const { file, failures: own, ranAfter = [] } of inOrder) {
    if (own.length > 0 && ranAfter.length > 0)
      lines.push(`If ${file} passes alone, suspect the files that ran before it in its process: ${ranAfter.join(' ')}`);
  }
  if (outcome.problem !== undefined) lines.push(outcome.problem);
  if (failedChecks !== undefined) {
    lines.push(
      failedChecks.length === 0 ? 'Every check passed.' : `Failed checks, shown at the top: ${failedChecks.join(', ')}`,
    );
  }
  const passed = isSuccess(outcome) && (failedChecks ?? []).length === 0;
  return [...lines, `${passed ? 'PASSED' : 'FAILED'}: ${countsLine(outcome.counts)}`];
}

/** Returns one line for each file, with its duration and counts. */
export function fileResultLines(files: readonly FileReport[]): readonly string[] {
  return files.map((report) => `${timeAndName(report)}: ${countsLine(report.counts)}`);
}

function timeAndName({ file, durationMs }: FileReport): string {
  return `  ${(durationMs / 1_000).toFixed(1).padStart(6)} s  ${file}`;
}

function slowestLines(files: readonly FileReport[]): string[] {
  if (files.length <= SLOWEST_SHOWN) return [];
  const slowest = files.toSorted((a, b) => b.durationMs - a.durationMs).slice(0, SLOWEST_SHOWN);
  return [`Slowest of ${files.length} files:`, ...slowest.map(timeAndName)];
}

/** Formats the counts. Cancelled tests count as failed. */
function countsLine({ passed, failed, cancelled, skipped, todo }: TestCounts): string {
  return `${passed} passed, ${failed + cancelled} failed, ${skipped + todo} skipped`;
}
