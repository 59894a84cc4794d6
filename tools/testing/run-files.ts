import { run } from 'node:test';
import type { TestEvent } from 'node:test/reporters';
import { join } from 'node:path';

import type { TestPhase } from './test-files.ts';

const MAX_REASON_LENGTH = 400;
const NODE_OPTIONS = [`--import=${import.meta.resolve('./fast-resolve.ts')}`];

/** Number of tests with each outcome, across all files. */
export interface TestCounts {
  readonly tests: number;
  readonly suites: number;
  readonly passed: number;
  readonly failed: number;
  readonly cancelled: number;
  readonly skipped: number;
  readonly todo: number;
}

export const NO_TESTS: TestCounts = { tests: 0, suites: 0, passed: 0, failed: 0, cancelled: 0, skipped: 0, todo: 0 };

/** A test that did not pass. */
export interface TestFailure {
  /** Path relative to the repository root. */
  readonly file: string;
  /** Test name, or undefined if the whole file failed. */
  readonly name: string | undefined;
  /** The beginning of the error message, on one line. */
  readonly reason: string;
}

/** A test or a group of tests that did not run. */
export interface SkippedTest {
  /** Path relative to the repository root. */
  readonly file: string;
  readonly name: string;
  /** Reason for the skip, or an empty string if none was given. */
  readonly reason: string;
}

/** The results of one test file. */
export interface FileReport {
  readonly file: string;
  readonly durationMs: number;
  readonly counts: TestCounts;
  readonly failures: readonly TestFailure[];
  readonly skips: readonly SkippedTest[];
}

export interface TestRunOptions {
  readonly root: string;
  /** Deadline of one test, unless it sets its own. */
  readonly testTimeoutMs: number;
  /** Aborts all running test files. */
  readonly signal: AbortSignal;
  /** Called when a file finishes. */
  readonly onFile: (report: FileReport) => void;
}

interface FileEvents {
  readonly report: FileReport;
  readonly events: readonly TestEvent[];
}

/** Fraction of the file deadline that a process gets after its last test to run hooks and exit. */
const EXIT_GRACE_FRACTION = 0.2;
/** How long a test process has to exit after it is aborted. */
const ABORT_GRACE_MS = 5_000;

/**
 * Runs the phases in sequence, with each file in its own process. Yields events grouped by file, in the order in which
 * the files finish. Per-file summaries are passed to `onFile` instead.
 */
export async function* runPhases(phases: readonly TestPhase[], options: TestRunOptions): AsyncGenerator<TestEvent> {
  for (const phase of phases) {
    const waiting = [...phase.files];
    const running = new Map<string, Promise<FileEvents>>();
    for (;;) {
      while (running.size < phase.concurrency && !options.signal.aborted) {
        const file = waiting.shift();
        if (file === undefined) break;
        running.set(file, runFile(file, phase.fileDeadlineMs, options));
      }
      if (running.size === 0) break;
      const done = await Promise.race(running.values());
      running.delete(done.report.file);
      options.onFile(done.report);
      yield* done.events;
    }
  }
}

async function runFile(file: string, deadlineMs: number, options: TestRunOptions): Promise<FileEvents> {
  const startedAt = performance.now();
  const overdue = new AbortController();
  const abortAfter = (ms: number, problem: string): NodeJS.Timeout =>
    setTimeout(() => overdue.abort(new Error(problem)), ms);
  const timer = abortAfter(deadlineMs, `Test file timed out after ${deadlineMs / 1000} s; a test is probably hanging.`);
  let exitTimer: NodeJS.Timeout | undefined;
  const signal = AbortSignal.any([overdue.signal, options.signal]);
  const progress: FileProgress = { events: [], counts: undefined };
  const onPending = (pending: number): void => {
    clearTimeout(exitTimer);
    if (pending > 0) return;
    exitTimer = abortAfter(
      deadlineMs * EXIT_GRACE_FRACTION,
      'All tests finished, but the process did not exit; a handle was left open.',
    );
  };
  try {
    await Promise.race([collectEvents(file, signal, options, progress, onPending), waitForAbortGrace(signal)]);
  } finally {
    clearTimeout(timer);
    clearTimeout(exitTimer);
  }
  return { report: buildReport(file, progress, performance.now() - startedAt), events: progress.events };
}

/** Results received so far from a test file's process. */
interface FileProgress {
  readonly events: TestEvent[];
  /** Undefined until the summary is received. */
  counts: TestCounts | undefined;
}

/** @param onPending Called with the number of unfinished tests whenever a test is queued or completes. */
async function collectEvents(
  file: string,
  signal: AbortSignal,
  options: TestRunOptions,
  progress: FileProgress,
  onPending: (pending: number) => void,
): Promise<void> {
  const { root: cwd, testTimeoutMs: timeout } = options;
  const files = [join(cwd, file)];
  const stream = run({ files, cwd, execArgv: NODE_OPTIONS, concurrency: false, timeout, signal });
  let pending = 0;
  for await (const event of stream as AsyncIterable<TestEvent>) {
    // The runner also reports the file itself as a test, with its path as the name.
    if ((event.type === 'test:enqueue' || event.type === 'test:complete') && event.data.name !== event.data.file) {
      pending += event.type === 'test:enqueue' ? 1 : -1;
      onPending(pending);
    }
    if (event.type === 'test:summary') {
      // The summary without a file covers the whole run. Unlike the per-file summary, it counts a crashed file.
      if (event.data.file === undefined) progress.counts = toTestCounts(event.data.counts);
    } else if (!isRunSummary(event)) progress.events.push(event);
  }
}

function buildReport(file: string, { events, counts }: FileProgress, durationMs: number): FileReport {
  const failures = events.flatMap((event) => extractFailure(file, event));
  const skips = events.flatMap((event) => extractSkip(file, event));
  if (counts !== undefined) return { file, durationMs, counts, failures, skips };
  // The process could not be killed, so no summary was received.
  const lost: TestFailure = { file, name: undefined, reason: 'The test process did not exit after it was aborted.' };
  const unfinished = [...failures, lost];
  return {
    file,
    durationMs,
    counts: { ...NO_TESTS, tests: unfinished.length, failed: unfinished.length },
    failures: unfinished,
    skips,
  };
}

/** Returns the skipped test that an event reports, if any. Tests marked as pending count as skipped. */
function extractSkip(file: string, event: TestEvent): readonly SkippedTest[] {
  if (event.type !== 'test:pass' && event.type !== 'test:fail') return [];
  const reason = event.data.skip ?? event.data.todo ?? false;
  return reason === false ? [] : [{ file, name: event.data.name, reason: reason === true ? '' : reason }];
}

/** Returns the failure that an event reports, if any. Suites are omitted when their failed tests are listed. */
function extractFailure(file: string, event: TestEvent): readonly TestFailure[] {
  if (event.type !== 'test:fail' || event.data.todo !== undefined) return [];
  const { error } = event.data.details;
  if ('failureType' in error && error.failureType === 'subtestsFailed') return [];
  const message = error.cause instanceof Error ? error.cause.message : error.message;
  const name = event.data.name.endsWith(file) ? undefined : event.data.name;
  return [{ file, name, reason: message.trim().replaceAll(/\s+/g, ' ').slice(0, MAX_REASON_LENGTH) }];
}

/** Derives `failed` from the other counts, because Node.js reports it but its type definitions omit it. */
function toTestCounts(reported: Omit<TestCounts, 'failed'>): TestCounts {
  const { tests, suites, passed, cancelled, skipped, todo } = reported;
  return { tests, suites, passed, cancelled, skipped, todo, failed: tests - passed - cancelled - skipped - todo };
}

/** Resolves if an aborted process has not exited by the end of the grace period. */
function waitForAbortGrace(signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const afterGrace = (): void => void setTimeout(resolve, ABORT_GRACE_MS).unref();
    if (signal.aborted) afterGrace();
    else signal.addEventListener('abort', afterGrace, { once: true });
  });
}

/** Reports whether an event is the plan or one of the closing lines, such as `tests 4` or `pass 2`. */
function isRunSummary(event: TestEvent): boolean {
  if (event.type === 'test:plan') return event.data.nesting === 0;
  return event.type === 'test:diagnostic' && event.data.nesting === 0 && event.data.file === undefined;
}

/** Returns the final diagnostic lines of a run, in the format of the `spec` reporter. */
export function closingEvents(counts: TestCounts, durationMs: number): readonly TestEvent[] {
  const { tests, suites, passed, failed, cancelled, skipped, todo } = counts;
  const lines = {
    tests,
    suites,
    pass: passed,
    fail: failed,
    cancelled,
    skipped,
    todo,
    duration_ms: Math.round(durationMs),
  };
  return Object.entries(lines).map(([name, value]) => ({
    type: 'test:diagnostic',
    data: { nesting: 0, message: `${name} ${value}`, level: 'info' },
  }));
}

export function addCounts(a: TestCounts, b: TestCounts): TestCounts {
  return {
    tests: a.tests + b.tests,
    suites: a.suites + b.suites,
    passed: a.passed + b.passed,
    failed: a.failed + b.failed,
    cancelled: a.cancelled + b.cancelled,
    skipped: a.skipped + b.skipped,
    todo: a.todo + b.todo,
  };
}
