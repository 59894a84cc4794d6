/**
 * A test runner for Stryker. It loads an area's tests once, and runs for each mutant only those that reach its code,
 * because starting a process takes far longer than most tests.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { afterEach, test } from 'node:test';
import { pathToFileURL } from 'node:url';

import type * as Bundle from './collect-tests.ts';

interface MutantRun {
  readonly activeMutant: { readonly id: string };
  /** Absent if the mutated code runs while the modules load. Stryker then starts a new process. */
  readonly testFilter?: readonly string[];
}

/** The steps of each test without a mutant, fastest test first. It is a file, because Stryker restarts this process. */
const STEPS_FILE = 'steps.json';

let mutant: string | undefined;
let [steps, maxSteps, hasFailed] = [0, Infinity, false];
let tests: Map<string, () => unknown> | undefined;
/** Tests that killed the latest mutants move to the front, because they often kill the next one too. */
let usualSteps: Map<string, number> | undefined;

/** The instrumented sources read `activeMutant` at each step. Counting steps finds endless loops under any load. */
const state = {
  currentTestId: undefined as string | undefined,
  mutantCoverage: undefined,
  get activeMutant(): string | undefined {
    if (++steps > maxSteps) throw new Error('the mutant loops');
    return mutant;
  },
};
Object.assign(globalThis, { __stryker__: state });

async function loadTests(): Promise<Map<string, () => unknown>> {
  if (tests !== undefined) return tests;
  afterEach((context) => void (hasFailed ||= 'passed' in context && !context.passed));
  const { collected } = (await import(pathToFileURL('tests.mjs').href)) as typeof Bundle;
  tests = new Map();
  for (const { name, start } of collected) tests.set(tests.has(name) ? `${name} ${tests.size}` : name, start);
  return tests;
}

async function fails(id: string, limit = Infinity): Promise<boolean> {
  [steps, maxSteps, hasFailed] = [0, limit, false];
  await test('mutant', async () => {
    await tests?.get(id)?.();
  });
  return hasFailed;
}

async function dryRun(): Promise<object> {
  const results = [];
  for (const id of (await loadTests()).keys()) {
    const startedMs = performance.now();
    state.currentTestId = id;
    const status = Number(await fails(id));
    results.push({ id, name: id, status, steps, timeSpentMs: performance.now() - startedMs, failureMessage: 'failed' });
  }
  state.currentTestId = undefined;
  const fastestFirst = results.toSorted((a, b) => a.timeSpentMs - b.timeSpentMs);
  writeFileSync(STEPS_FILE, JSON.stringify(fastestFirst.map((each) => [each.id, each.steps])));
  return { status: 'complete', tests: results, mutantCoverage: state.mutantCoverage };
}

async function mutantRun({ activeMutant, testFilter }: MutantRun): Promise<object> {
  usualSteps ??= new Map(JSON.parse(readFileSync(STEPS_FILE, 'utf8')) as [string, number][]);
  mutant = testFilter === undefined ? activeMutant.id : undefined;
  if (!(await loadTests().catch(() => false))) return { status: 'error', errorMessage: 'the tests cannot be loaded' };
  mutant = activeMutant.id;
  const selected = [...usualSteps].filter(([id]) => testFilter?.includes(id) ?? true);
  for (const [index, [id, usual]] of selected.entries()) {
    if (!(await fails(id, 10 * usual + 20_000))) continue;
    const isEndless = steps > maxSteps;
    mutant = undefined;
    // An earlier mutant may have left damaged state behind. After an error, Stryker tries again in a new process.
    if (testFilter !== undefined && (await fails(id))) throw new Error(`${id}: also fails without the mutant`);
    usualSteps = new Map([[id, usual], ...usualSteps]);
    if (isEndless) return { status: 'timeout', reason: 'too many steps' };
    return { status: 'killed', killedBy: [id], failureMessage: id, nrOfTests: index + 1 };
  }
  return { status: 'survived', nrOfTests: selected.length };
}

const runner = { capabilities: () => ({ reloadEnvironment: false }), dryRun, mutantRun };

export const strykerPlugins: readonly object[] = [{ kind: 'TestRunner', name: 'in-process', factory: () => runner }];
