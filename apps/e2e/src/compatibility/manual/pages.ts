/** Reads the shell examples of the latest release's manual from git history, and those of this checkout. */
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { REPOSITORY } from '@xylem/harness';
import { readReleases } from '@xylem/testkit';

export interface ManualPage {
  /** The latest release's name, or `this checkout`. */
  readonly release: string;
  readonly path: string;
  /** The commands of each code block that uses Xylem or its files. */
  readonly blocks: readonly (readonly string[])[];
}

const PAGE = /^(?:README\.md|docs\/.*\.md)$/;
const CODE_BLOCK = /^( *)```(sh|console)\n(.*?)^ *```/gms;
const USES_XYLEM = /(?:^|[\s(])xylem\s|\.config\/xylem|\$ID\/|cacert ca\.pem|^ssh /m;

/** Returns the pages that have examples. A page whose examples have not changed since the release is left out. */
export function readManualPages(): readonly ManualPage[] {
  const released = readReleases()
    .slice(-1)
    .flatMap(({ name, ref }) =>
      listPages('ls-tree', '-r', '--name-only', ref).map((path) => toPage(name, path, git('show', `${ref}:${path}`))),
    );
  const current = listPages('ls-files').map((path) =>
    toPage('this checkout', path, readFileSync(join(REPOSITORY, path), 'utf8')),
  );
  const byExamples = Map.groupBy([...released, ...current], ({ blocks }) => JSON.stringify(blocks));
  return [...byExamples.values()].flatMap((pages) => pages.slice(0, 1)).filter(({ blocks }) => blocks.length > 0);
}

function toPage(release: string, path: string, markdown: string): ManualPage {
  const blocks = [...markdown.matchAll(CODE_BLOCK)].map(([, indent = '', language, text = '']) => {
    const commands = splitCommands(text.replaceAll(new RegExp(`^${indent}`, 'gm'), ''), language === 'console');
    return commands.map((command) => command.replaceAll(/ +# .*/g, '')).filter((command) => /^[^#]/.test(command));
  });
  return { release, path, blocks: blocks.filter((commands) => USES_XYLEM.test(commands.join('\n'))) };
}

/** In a transcript, or a block with prompts, only the lines that start with `$` begin a command. */
function splitCommands(text: string, isTranscript: boolean): readonly string[] {
  const hasPrompts = isTranscript || text.startsWith('$ ');
  const commands: string[] = [];
  for (const line of text.split('\n')) {
    const last = commands.at(-1) ?? '';
    if (isUnfinished(last)) commands[commands.length - 1] = `${last}\n${line}`;
    else if (!hasPrompts || line.startsWith('$ ')) commands.push(line.replace(/^\$ /, ''));
  }
  return commands;
}

function isUnfinished(command: string): boolean {
  if (command.includes('<<END')) return !command.endsWith('\nEND');
  return /[\\|]$/.test(command) || (command.startsWith('for ') && !/\bdone(?: +#.*)?$/.test(command));
}

function listPages(...args: readonly string[]): readonly string[] {
  return git(...args)
    .split('\n')
    .filter((path) => PAGE.test(path));
}

function git(...args: readonly string[]): string {
  return execFileSync('git', args, { cwd: REPOSITORY, encoding: 'utf8' });
}
