import { hash } from 'node:crypto';
import { availableParallelism } from 'node:os';
import { pipeline } from 'node:stream/promises';
import { spec } from 'node:test/reporters';

import { prepareTestEnvironment } from './environment.ts';
import { addCounts, closingEvents, NO_TESTS, type FileReport, type TestCounts } from './file-report.ts';
import { fetchDownloads, findNeeds, provideNeeds } from './needs.ts';
import { precompile } from './precompile.ts';
import { runPhases } from './run-files.ts';
import type { TestOutcome } from './summary.ts';
import type { TestArguments } from './test-arguments.ts';
import { planTests, type Suite, type TestPhase } from './test-files.ts';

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
  if (shuffle !== undefined) process.env['TEST_SEED'] = shuffle;
  const needs = findNeeds(root, [...selected]);
  const problem = await provideNeeds(needs, run.install === true, log);
  if (problem !== undefined) {
    // Only the files of `npm test` skip the tests whose programs are missing.
    if (suite !== 'standard' && patterns.length === 0) return { counts: sumCounts(earlier), files: earlier, problem };
    log(problem);
  }
  await fetchDownloads(needs, log);
  precompile(root, [...selected]);
  return report(root, phases, { ...run, earlier });
}

function shuffleFiles(files: readonly string[], seed: string | undefined): readonly string[] {
  const rank = (file: string): string => hash('sha256', `${seed} ${file}`);
  return seed === undefined ? files : files.toSorted((a, b) => (rank(a) < rank(b) ? -1 : 1));
}

async function report(root: string, phases: readonly TestPhase[], run: TestRun): Promise<TestOutcome> {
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
    yield* runPhases(phases, { root, signal: interrupted.signal, onFile });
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

export function log(message: string): void {
  process.stderr.write(`xylem: ${message}\n`);
}
