/**
 * `batch-process.ts <fixture module or ''> <file>...` runs test files in turn, each as a suite with the file's name. It
 * stops after a file that fails or leaves something behind, and run-files.ts gives the remaining files a new process.
 */
import childProcess from 'node:child_process';
import { subscribe } from 'node:diagnostics_channel';
import { syncBuiltinESMExports } from 'node:module';
import { describe, mock, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';

import { SharedFixture } from '@xylem/e2e-kit/shared-fixture';

import { findChangedState, readProcessState, type ProcessState } from './process-state.ts';
import { LISTED_FILES, startsProcessOrService } from './selection.ts';

/** How long a file's sockets and timers get to close. A longer wait would cost more than a new process. */
const SETTLE_MS = 1_500;

let startedProcesses = 0;

function countProcesses(): void {
  subscribe('child_process', () => void (startedProcesses += 1));
  // The channel does not report synchronous calls.
  for (const name of ['execFileSync', 'execSync', 'spawnSync'] as const) {
    const original = childProcess[name];
    Reflect.set(childProcess, name, (...args: unknown[]): unknown => {
      startedProcesses += 1;
      return Reflect.apply(original, undefined, args) as unknown;
    });
  }
  syncBuiltinESMExports();
}

/** Resolves with whether the process is fit for another file. */
async function runFile(file: string): Promise<boolean> {
  startedProcesses = 0;
  const resources = process.getActiveResourcesInfo();
  let state: ProcessState = new Map();
  let suite: { readonly passed: boolean } | undefined;
  await describe(file, async (context) => {
    suite = context;
    // The first suite makes node:test add listeners of its own.
    state = readProcessState();
    // The runner must have heard of this file before the file can crash the process.
    await flushOutput();
    await import(pathToFileURL(file).href);
  });
  mock.reset();
  if (suite?.passed !== true) return false;
  if (startedProcesses > 0 && !LISTED_FILES.includes(file) && !startsProcessOrService(process.cwd(), file)) {
    await test(file, () => {
      const remedy =
        'List it in tools/testing/selection.ts, or leave it to CI with the line: // @test-starts: <program>';
      throw new Error(`The file starts a process, which only the listed files of npm test may do. ${remedy}`);
    });
    return false;
  }
  const open = await waitForResources(resources);
  const changed = findChangedState(state);
  if (open.length > 0)
    console.log(`${file} ends its batch, because it still has open: ${[...new Set(open)].join(', ')}`);
  if (changed.length > 0) {
    await test(file, () => {
      const remedy = 'Restore it, or give the file a process of its own with the line: // @test-alone: <reason>';
      throw new Error(`The file leaves the state of its process changed: ${changed.join(', ')}. ${remedy}`);
    });
  }
  // node:test sets the exit code when an error is thrown after its test has ended.
  return open.length === 0 && changed.length === 0 && process.exitCode === undefined;
}

async function flushOutput(): Promise<void> {
  await sleep(1);
  await new Promise((resolve) => process.stdout.write('', resolve));
}

/** Returns the handles, requests and timers that remain in addition to `expected`. */
async function waitForResources(expected: readonly string[]): Promise<readonly string[]> {
  const deadline = performance.now() + SETTLE_MS;
  for (;;) {
    await sleep(5);
    const open = process.getActiveResourcesInfo();
    for (const kind of expected) if (open.includes(kind)) open.splice(open.indexOf(kind), 1);
    if (open.length === 0 || performance.now() > deadline) return open;
  }
}

const [fixtureModule = '', ...files] = process.argv.splice(2);
const exported: readonly unknown[] = fixtureModule === '' ? [] : Object.values((await import(fixtureModule)) as object);
const fixture = exported.find((value) => value instanceof SharedFixture);
await fixture?.acquire();
// On other systems, the product runs programs to learn what Linux shows in /proc.
if (fixture === undefined && process.platform === 'linux') countProcesses();
// Node.js opens these streams on first use, which must not count against a file.
for (const stream of [process.stdout, process.stderr]) stream.write('');
process.stdin.pause();
// A test may wait on handles that do not keep the process alive. node:test allows for that only during the first file.
const keepAlive = setInterval(() => undefined, 60_000);
await sleep(5);
for (const file of files) if (!(await runFile(file))) break;
await fixture?.release();
clearInterval(keepAlive);
