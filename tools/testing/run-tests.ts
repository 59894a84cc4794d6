import { hash } from 'node:crypto';
import { availableParallelism } from 'node:os';
import { pipeline } from 'node:stream/promises';
import { spec } from 'node:test/reporters';

import { formatInstallHint, HOST_TOOLS } from '@xylem/testkit/host-tools';

import { prepareTestEnvironment } from './environment.ts';
import { addCounts, closingEvents, NO_TESTS, type FileReport, type TestCounts } from './file-report.ts';
import { ensureHostTools } from './install-tools.ts';
import { precompile } from './precompile.ts';
import { runPhases } from './run-files.ts';
import { findNeededPrograms } from './selection.ts';
import type { TestOutcome } from './summary.ts';
import type { TestArguments } from './test-arguments.ts';
import { isInNpmTest, planTests, type Suite, type TestPhase } from './test-files.ts';

const TEST_TIMEOUT_MS = 120_000;
/** On a new machine, an extended test may first download or build the program that it tests against. */
const EXTENDED_TEST_TIMEOUT_MS = 300_000;

export interface TestRun extends TestArguments {
  /** Limits the run to the projects in these directories. */
  readonly projects?: readonly string[] | undefined;
  /** Results of an earlier run. They are part of the outcome, and their files do not run again. */
  readonly earlier?: readonly FileReport[];
  readonly onFile?: (report: FileReport) => void;
}

/** Runs the selected files of a suite, and reports on stdout. SIGINT and SIGTERM abort the running files. */
export async function runTests(root: string, suite: Suite, run: TestRun): Promise<TestOutcome> {
  const { patterns, shard, shuffle, alone, projects } = run;
  const isWanted = (file: string): boolean => projects?.some((project) => file.startsWith(`${project}/`)) ?? true;
  const planned = planTests(root, patterns, availableParallelism(), suite, shard);
  const selected = new Set(planned.flatMap(({ files }) => files.filter(isWanted)));
  if (selected.size === 0) {
    const named = patterns.map((pattern) => `"${pattern}"`).join(' or ') || 'this selection';
    return { counts: NO_TESTS, files: [], problem: `No test file matches ${named}.` };
  }
  const earlier = (run.earlier ?? []).filter(({ file }) => selected.has(file));
  if (earlier.length > 0)
    log(`${earlier.length} of ${selected.size} files have a result already, and do not run again.`);
  for (const { file } of earlier) selected.delete(file);
  const phases = planned.map((phase) => ({
    ...phase,
    shares: alone === true ? undefined : phase.shares,
    files: shuffleFiles(phase.files, shuffle).filter((file) => selected.has(file)),
  }));
  await prepareTestEnvironment();
  // Only the files of `npm test` name the programs that they need, and skip tests without them.
  const canSkip = [...selected].every((file) => isInNpmTest(root, file));
  const programs = [...selected].flatMap((file) => findNeededPrograms(root, file));
  const needed = HOST_TOOLS.filter((tool) => !canSkip || programs.includes(tool));
  const missing = ensureHostTools(process.env['PATH'] ?? '', needed, log);
  if (missing.length > 0) {
    const problem = formatInstallHint(missing);
    if (!canSkip && patterns.length === 0) return { counts: sumCounts(earlier), files: earlier, problem };
    log(problem);
  }
  precompile(root, [...selected]);
  return report(root, phases, { ...run, earlier }, suite === 'extended' ? EXTENDED_TEST_TIMEOUT_MS : TEST_TIMEOUT_MS);
}

function shuffleFiles(files: readonly string[], seed: string | undefined): readonly string[] {
  const rank = (file: string): string => hash('sha256', `${seed} ${file}`);
  return seed === undefined ? files : files.toSorted((a, b) => (rank(a) < rank(b) ? -1 : 1));
}

async function report(
  root: string,
  phases: readonly TestPhase[],
  run: TestRun,
  testTimeoutMs: number,
): Promise<TestOutcome> {
  const interrupted = new AbortController();
  const onSignal = (signal: NodeJS.Signals): void => interrupted.abort(new Error(`Interrupted by ${signal}.`));
  // The handlers are never removed, so that a repeated signal cannot kill the process before it prints the summary.
  process.on('SIGINT', onSignal).on('SIGTERM', onSignal);
  const files: FileReport[] = [...(run.earlier ?? [])];
  const events = async function* () {
    const onFile = (file: FileReport): void => {
      files.push(file);
      run.onFile?.(file);
    };
    yield* runPhases(phases, { root, testTimeoutMs, signal: interrupted.signal, onFile });
    if (run.results === undefined) yield* closingEvents(sumCounts(files), performance.now());
  };
  await pipeline(events, new spec(), process.stdout, { end: false });
  return {
    counts: sumCounts(files),
    files,
    problem: interrupted.signal.aborted ? 'The tests were interrupted.' : undefined,
  };
}

function sumCounts(files: readonly FileReport[]): TestCounts {
  return files.reduce((sum, file) => addCounts(sum, file.counts), NO_TESTS);
}

function log(message: string): void {
  process.stderr.write(`xylem: ${message}\n`);
}
