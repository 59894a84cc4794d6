import { availableParallelism } from 'node:os';
import { pipeline } from 'node:stream/promises';
import { spec } from 'node:test/reporters';

import { prepareTestEnvironment } from './environment.ts';
import { ensureHostTools } from './host-tools.ts';
import { precompile } from './precompile.ts';
import { addCounts, closingEvents, NO_TESTS, runPhases, type FileReport } from './run-files.ts';
import type { TestOutcome } from './summary.ts';
import { planTests, type Shard, type Suite, type TestPhase } from './test-files.ts';

const TEST_TIMEOUT_MS = 60_000;

/**
 * Runs the test files whose path contains one of `patterns`, or the whole suite if there are none, and reports on stdout.
 * SIGINT and SIGTERM abort the running files.
 */
export async function runTests(
  root: string,
  patterns: readonly string[],
  suite: Suite,
  shard?: Shard,
  projects?: readonly string[],
): Promise<TestOutcome> {
  const isWanted = (file: string): boolean => projects?.some((project) => file.startsWith(`${project}/`)) ?? true;
  const phases = planTests(root, patterns, availableParallelism(), suite, shard).map((phase) => ({
    ...phase,
    files: phase.files.filter(isWanted),
  }));
  if (phases.every((phase) => phase.files.length === 0)) {
    const named = patterns.map((pattern) => `"${pattern}"`).join(' or ');
    return { counts: NO_TESTS, files: [], problem: `No test file matches ${named}.` };
  }
  await prepareTestEnvironment();
  const tools = ensureHostTools(process.env['PATH'] ?? '', log);
  if (tools.kind === 'missing') {
    if (patterns.length === 0) return { counts: NO_TESTS, files: [], problem: tools.message };
    log(tools.message);
  }
  const files = phases.flatMap((phase) => phase.files);
  precompile(root, files);
  return report(root, phases);
}

async function report(root: string, phases: readonly TestPhase[]): Promise<TestOutcome> {
  const interrupted = new AbortController();
  const onSignal = (signal: NodeJS.Signals): void => interrupted.abort(new Error(`Interrupted by ${signal}.`));
  // The handlers are never removed, so that a repeated signal cannot kill the process before it prints the summary.
  process.on('SIGINT', onSignal).on('SIGTERM', onSignal);
  const files: FileReport[] = [];
  const counts = () => files.reduce((sum, file) => addCounts(sum, file.counts), NO_TESTS);
  const startedAt = performance.now();
  const events = async function* () {
    const onFile = (file: FileReport): void => void files.push(file);
    yield* runPhases(phases, { root, testTimeoutMs: TEST_TIMEOUT_MS, signal: interrupted.signal, onFile });
    yield* closingEvents(counts(), performance.now() - startedAt);
  };
  await pipeline(events, new spec(), process.stdout, { end: false });
  return {
    counts: counts(),
    files,
    problem: interrupted.signal.aborted ? 'The tests were interrupted.' : undefined,
  };
}

function log(message: string): void {
  process.stderr.write(`xylem: ${message}\n`);
}
