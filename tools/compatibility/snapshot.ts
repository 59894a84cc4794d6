/** The names that the latest release's manual shows as current, and their comparison with this checkout. */

/** Its first line is `release NAME`. tools/compatibility/write-snapshot.ts writes it when a release is made. */
export const SNAPSHOT_FILE = 'tools/compatibility/surface.txt';

export interface Snapshot {
  readonly name: string;
  readonly surface: readonly string[];
}

export function parseSnapshot(text: string): Snapshot {
  const [header = '', ...surface] = text.trimEnd().split('\n');
  return { name: header.replace(/^release /, ''), surface };
}

export function formatSnapshot({ name, surface }: Snapshot): string {
  return `${[`release ${name}`, ...surface].join('\n')}\n`;
}

/** Returns the entries that a manual shows as current. `pages` has the text of each file under docs/, by its path. */
export function selectDocumented(surface: readonly string[], pages: ReadonlyMap<string, string>): readonly string[] {
  const lines = [...pages]
    .filter(([path]) => !/\/(?:internals\/|compatibility\.md|earlier-releases\.md)/.test(path))
    .flatMap(([, text]) => text.split('\n'))
    .filter((line) => !/deprecated|alias of|as an alias/i.test(line));
  const words = listWords(lines.join('\n'));
  const help = readHelp(pages.get('docs/reference/cli.md') ?? '');
  // The services have no section in the CLI reference.
  const isCommandShown = (command: string): boolean =>
    help.has(command) || lines.some((line) => line.includes(`${command} --`));
  return surface.filter((entry) => {
    const [kind, ...rest] = entry.split(' ');
    const last = rest.at(-1) ?? '';
    if (kind === 'command') return isCommandShown(rest.join(' '));
    if (kind !== 'flag') return kind === 'exit-status' || words.has(kind === 'metric' ? (rest[0] ?? '') : last);
    const command = rest.slice(0, -1).join(' ');
    const isInExample = (line: string): boolean => line.includes(`${command} -`) && listWords(line).has(last);
    return help.get(command)?.has(last) === true || lines.some(isInExample);
  });
}

/** Returns the words of each command's section in the CLI reference, with the shared options that it takes. */
function readHelp(page: string): ReadonlyMap<string, ReadonlySet<string>> {
  const sections = new Map(page.split(/^## /m).map((text) => [text.slice(0, text.indexOf('\n')).toLowerCase(), text]));
  return new Map(
    [...sections].map(([title, text]) => {
      const links = text.matchAll(/^Also takes \[.*?\]\(#([\w-]+)\)/gm);
      const shared = Array.from(links, ([, anchor = '']) => sections.get(anchor.replaceAll('-', ' ')) ?? '');
      return [title, listWords([text, ...shared].join('\n'))];
    }),
  );
}

function listWords(text: string): ReadonlySet<string> {
  return new Set(text.match(/[\w./{}-]*[\w}]/g));
}

/**
 * Returns the entries of a release that no longer exist, unless the changelog names them in backticks under a heading
 * "Removed" of a later version. The name of a removed command also stands for its flags and subcommands.
 */
export function findUnannouncedRemovals(
  release: Snapshot,
  surface: readonly string[],
  changelog: string,
): readonly string[] {
  const announced = listAnnouncedRemovals(changelog, release.name);
  const removed = [...new Set(release.surface).difference(new Set(surface))];
  const commands = removed.flatMap((entry) => /(?<=^command ).+/.exec(entry) ?? []);
  return removed.filter((entry) => !listNames(entry, commands).some((name) => announced.has(name)));
}

/** Returns the names in backticks under each heading "Removed" of the versions after `release`. */
export function listAnnouncedRemovals(changelog: string, release: string): ReadonlySet<string> {
  const [later = ''] = changelog.split(`\n## ${release}, `);
  const sections = later.split(/^(?=##+ )/m).filter((section) => section.startsWith('### Removed\n'));
  return new Set(Array.from(sections.join('').matchAll(/`([^`]+)`/g), ([, name = '']) => name));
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
