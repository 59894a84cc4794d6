import { globSync } from 'node:fs';

import { LONG_TESTS } from './long-tests.ts';

/** A group of test files in sorted order, of which `concurrency` run at a time. */
export interface TestPhase {
  readonly name: string;
  readonly files: readonly string[];
  readonly concurrency: number;
  /** A file that runs longer than this is assumed to hang or to have leaked a handle. */
  readonly fileDeadlineMs: number;
}

/**
 * `all` is what CI runs, and `standard` is the same without the long tests. Extended tests are too slow even for CI.
 * Their files are named `*.extended.test.ts`.
 */
export type Suite = 'standard' | 'all' | 'extended';

const UNIT = ['libs/*/src/**/*.test.ts', 'apps/!(e2e)/src/**/*.test.ts', 'tools/**/*.test.ts'];
/** End-to-end tests start whole systems. */
const END_TO_END = ['apps/e2e/**/*.test.ts'];

/**
 * Selects the test files whose path contains one of `patterns`, or the whole suite if there are none. Patterns are
 * plain substrings, so both `store` and `libs/store` work, and they also select long tests.
 */
export function planTests(
  root: string,
  patterns: readonly string[],
  cores: number,
  suite: Suite,
): readonly TestPhase[] {
  const isExtended = (file: string): boolean => file.endsWith('.extended.test.ts');
  const isLong = (file: string): boolean => LONG_TESTS.some((start) => file.startsWith(start));
  const includesLong = suite === 'all' || patterns.length > 0;
  const standard = (globs: readonly string[]): readonly string[] =>
    find(root, globs, patterns).filter((file) => !isExtended(file) && (includesLong || !isLong(file)));
  if (suite === 'extended') {
    const files = find(root, [...UNIT, ...END_TO_END], patterns).filter(isExtended);
    return [{ name: 'extended', files, concurrency: 1, fileDeadlineMs: 1_800_000 }];
  }
  // Tests spend more than half their time waiting, so run more files than there are cores. Long tests wait less.
  const concurrency = cores + (includesLong ? 1 : 2);
  return [
    { name: 'unit', files: standard(UNIT), concurrency: cores + 2, fileDeadlineMs: 300_000 },
    { name: 'end to end', files: standard(END_TO_END), concurrency, fileDeadlineMs: 600_000 },
  ];
}

function find(root: string, globs: readonly string[], patterns: readonly string[]): readonly string[] {
  return globSync([...globs], { cwd: root, exclude: ['**/node_modules/**', '**/fixtures/**'] })
    .filter((file) => patterns.length === 0 || patterns.some((pattern) => file.includes(pattern)))
    .sort();
}
