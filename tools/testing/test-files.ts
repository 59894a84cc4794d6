import { globSync, statSync } from 'node:fs';
import { join } from 'node:path';

/** A group of test files, which run in `concurrency` processes at a time. */
export interface TestPhase {
  readonly name: string;
  readonly files: readonly string[];
  readonly concurrency: number;
  /** What the files may share. Without it, each file runs alone. */
  readonly shares?: 'processes' | 'deployments' | undefined;
  /** A file that runs longer than this is assumed to hang or to have leaked a handle. */
  readonly fileDeadlineMs: number;
}

/** `standard` is `npm test`. `all` adds the long tests and runs on every commit. `extended` runs nightly. */
export type Suite = 'standard' | 'all' | 'extended';

/** One of `count` disjoint parts of a suite. `index` starts at 1. */
export interface Shard {
  readonly index: number;
  readonly count: number;
}

const WHOLE_SUITE: Shard = { index: 1, count: 1 };

const UNIT = ['libs/*/*/src/**/*.test.ts', 'apps/!(e2e)/src/**/*.test.ts', 'tools/**/*.test.ts'];
/** End-to-end tests start whole systems. */
const END_TO_END = ['apps/e2e/**/*.test.ts', 'libs/features/*/e2e/**/*.test.ts'];

/** A file's name alone selects its tier: `x.test.ts`, `x.long.test.ts` or `x.extended.test.ts`. */
export function tierOf(file: string): 'standard' | 'long' | 'extended' {
  if (file.endsWith('.extended.test.ts')) return 'extended';
  return file.endsWith('.long.test.ts') ? 'long' : 'standard';
}

/** Parses text such as `2/6`. Returns undefined if it names no shard. */
export function parseShard(text: string): Shard | undefined {
  const [, index, count] = /^([1-9]\d*)\/([1-9]\d*)$/.exec(text) ?? [];
  return Number(index) <= Number(count) ? { index: Number(index), count: Number(count) } : undefined;
}

/**
 * Selects the test files whose path contains one of `patterns`, or the whole suite if there are none. Patterns are
 * plain substrings, so both `store` and `libs/core/store` work, and they also select long tests.
 */
export function planTests(
  root: string,
  patterns: readonly string[],
  cores: number,
  suite: Suite,
  shard: Shard = WHOLE_SUITE,
): readonly TestPhase[] {
  const includesLong = suite === 'all' || (suite === 'standard' && patterns.length > 0);
  const isInSuite = { standard: suite !== 'extended', long: includesLong, extended: suite === 'extended' };
  const select = (globs: readonly string[]): readonly string[] =>
    globSync([...globs], { cwd: root, exclude: ['**/node_modules/**', '**/fixtures/**'] })
      .filter((file) => isInSuite[tierOf(file)])
      .filter((file) => patterns.length === 0 || patterns.some((pattern) => file.includes(pattern)))
      .sort()
      .filter((_, position) => position % shard.count === shard.index - 1);
  if (suite === 'extended')
    return [{ name: 'extended', files: select([...UNIT, ...END_TO_END]), concurrency: 1, fileDeadlineMs: 1_800_000 }];
  // Tests spend more than half their time waiting, so run more files than there are cores. Long tests wait less.
  const concurrency = cores + (includesLong ? 1 : 2);
  // On a new machine, some long tests first install their counterpart.
  const fileDeadlineMs = includesLong ? 600_000 : 300_000;
  return [
    { name: 'unit', files: select(UNIT), concurrency: cores + 2, shares: 'processes', fileDeadlineMs },
    {
      name: 'end to end',
      files: slowestFirst(root, select(END_TO_END)),
      concurrency,
      shares: 'deployments',
      fileDeadlineMs: 2 * fileDeadlineMs,
    },
  ];
}

/** Puts long tests first and small files last, so that no core is idle while the last file finishes. */
function slowestFirst(root: string, files: readonly string[]): readonly string[] {
  const { long = [], standard = [] } = Object.groupBy(files, tierOf);
  const sizeOf = (file: string): number => statSync(join(root, file)).size;
  return [...long, ...standard.toSorted((a, b) => sizeOf(b) - sizeOf(a))];
}
