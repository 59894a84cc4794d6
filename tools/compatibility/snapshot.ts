/** The committed snapshot of the public surface, which `npm run generate` writes, and its comparison with a release. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';

export const SNAPSHOT_FILE = 'tools/compatibility/surface.txt';
/** Entries of 0.1 whose subject no longer exists, each with the reason. */
const RETIRED_FILE = 'tools/compatibility/retired.json';

export function splitSnapshotLines(text: string): readonly string[] {
  return text.split('\n').filter((line) => line !== '');
}

export function readRetired(root: string): Readonly<Record<string, string>> {
  return JSON.parse(readFileSync(join(root, RETIRED_FILE), 'utf8')) as Record<string, string>;
}

/**
 * Returns the entries of a release that no longer exist, unless the changelog names them in backticks under a heading
 * "Removed" of a later version. The name of a removed command also stands for its flags and subcommands.
 */
export function findUnannouncedRemovals(
  release: { readonly name: string; readonly surface: readonly string[] },
  surface: readonly string[],
  changelog: string,
): readonly string[] {
  const [later = ''] = changelog.split(`\n## ${release.name}, `);
  const sections = later.split(/^(?=##+ )/m).filter((section) => section.startsWith('### Removed\n'));
  const announced = new Set(Array.from(sections.join('').matchAll(/`([^`]+)`/g), ([, name]) => name));
  const removed = [...new Set(release.surface).difference(new Set(surface))];
  const commands = removed.flatMap((entry) => /(?<=^command ).+/.exec(entry) ?? []);
  return removed.filter((entry) => !listNames(entry, commands).some((name) => announced.has(name)));
}

/** Returns the names under which the changelog may announce that `entry` was removed. */
function listNames(entry: string, removedCommands: readonly string[]): readonly string[] {
  const [kind, ...words] = entry.split(' ');
  const whole = words.join(' ');
  if (kind === 'metric') return words.slice(0, 1);
  if (kind === 'json-route') return [whole];
  const parents = removedCommands.filter((command) => `${whole} `.startsWith(`${command} `));
  return kind === 'command' ? parents : [...parents, whole, ...words.slice(-1)];
}
