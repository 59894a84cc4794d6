/** The committed snapshot of the public surface. It only grows: `npm run generate` adds entries and never removes any. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

export const SNAPSHOT_FILE = 'tools/compatibility/surface.txt';
/** Entries of 0.1 whose subject no longer exists, each with the reason. */
const RETIRED_FILE = 'tools/compatibility/retired.json';

export function splitSnapshotLines(text: string): readonly string[] {
  return text.split('\n').filter((line) => line !== '');
}

export function readSurfaceSnapshot(root: string): readonly string[] {
  return splitSnapshotLines(readFileSync(join(root, SNAPSHOT_FILE), 'utf8'));
}

export function readRetired(root: string): Readonly<Record<string, string>> {
  return JSON.parse(readFileSync(join(root, RETIRED_FILE), 'utf8')) as Record<string, string>;
}

/** Returns the entries of `expected` that `actual` lacks. */
export function findMissingEntries(actual: readonly string[], expected: readonly string[]): readonly string[] {
  const present = new Set(actual);
  return expected.filter((entry) => !present.has(entry));
}

export function extendSnapshot(root: string, surface: readonly string[]): void {
  const entries = [...new Set([...readSurfaceSnapshot(root), ...surface])].sort();
  writeFileSync(join(root, SNAPSHOT_FILE), `${entries.join('\n')}\n`);
}
