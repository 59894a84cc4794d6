/**
 * The `xylem` command: the client, the administration tool and the launcher for the three services.
 *
 * The code of `xylem NAME` starts in commands/NAME/NAME.ts. No folder of commands/ imports another: what several need
 * is in shared/, and program/ assembles the command tree and its help. The commands for SSH, databases, kubectl,
 * recordings and DNS names are in libs/features. features.ts lists those features, and libs/core/client has
 * what they share with the CLI.
 */
import { writeSync } from 'node:fs';
import { VERSION } from '@xylem/service/version';
import { clearProgress } from '@xylem/client/terminal/progress';
import { canRedraw } from '@xylem/client/terminal/terminal';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { REPORT_READINESS_COMMAND, SERVER_REGISTRY_COMMAND, SUPERVISE_COMMAND } from '@xylem/client/host/self-command';
import { honourNohup } from '@xylem/client/terminal/signals';
import type { AddCommand } from './program/base-program.ts';
import { describeRemoval } from './program/removed.ts';
import { SERVICES, startService, superviseService } from './shared/host/services.ts';
import { CONNECT_COMMANDS, FEATURE_SHORTCUTS, loadFeatures } from './features.ts';

const CONNECTION_OPTION = /^--(?:profile|root|identity-dir|domain|timeout-ms|config|transport)(=|$)/;

/** Commands that start often or keep running. To save time and memory, they do not load the full command tree. */
const FREQUENT_COMMANDS = new Map<string, () => Promise<AddCommand>>([
  ['connect', async () => (await import('./commands/connect/connect.ts')).addConnectCommand],
  ['ls', async () => (await import('./commands/ls/ls.ts')).addListCommand],
  ['machines', async () => (await import('./commands/machines/machines.ts')).addMachinesCommand],
  ['profiles', async () => (await import('./commands/profiles/profiles.ts')).addProfilesCommand],
  ['share', async () => (await import('./commands/share/share.ts')).addShareCommand],
  ['status', async () => (await import('./commands/status/status.ts')).addStatusCommand],
  ['up', async () => (await import('./commands/up/up.ts')).addUpCommand],
  ['users', async () => (await import('./commands/users/users.ts')).addUsersCommand],
  ['whoami', async () => (await import('./commands/whoami/whoami.ts')).addWhoamiCommand],
]);

const SHORTCUTS = new Map(Object.entries({ ...FEATURE_SHORTCUTS, ls: () => import('./commands/ls/shortcut.ts') }));

const terminal: Terminal = {
  out: print,
  note,
  get color() {
    return process.env['NO_COLOR'] === undefined && canRedraw(1);
  },
  // Reading process.stdout opens it, so do it lazily: `xylem connect` needs exclusive use of the descriptor.
  get rows() {
    return canRedraw(1) ? process.stdout.rows : undefined;
  },
  get columns() {
    return (canRedraw(1) && process.stdout.columns) || undefined;
  },
};

let hasPrinted = false;

void run(process.argv.slice(2));

/** Imports only what the command needs, so that services and `--version` start quickly. */
async function run([command = '', ...rest]: readonly string[]): Promise<void> {
  if (command === '--version') return print(`${VERSION}\n`);
  const words = [command, ...rest];
  const at = findCommandIndex(words);
  const removal = describeRemoval(words.slice(at));
  if (removal !== undefined) {
    const { CommandError, STATUS } = await import('@xylem/client/terminal/exit');
    return fail(new CommandError(STATUS.usage, removal));
  }
  if (SERVICES.has(command)) return startService(command, rest);
  if (command === SUPERVISE_COMMAND) return superviseService(rest);
  if (command === SERVER_REGISTRY_COMMAND)
    return (await import('./commands/server/own-registry.ts')).runOwnRegistry(rest);
  if (command === REPORT_READINESS_COMMAND) return (await import('./shared/host/readiness.ts')).reportReadiness(rest);
  honourNohup();
  const name = words[at] ?? '';
  const shortcut = (await SHORTCUTS.get(name)?.())?.runShortcut;
  process.exitCode = await shortcut?.(words.slice(0, at), words.slice(at + 1), terminal).catch(fail);
  if (process.exitCode !== undefined) return;
  const own = FREQUENT_COMMANDS.get(name);
  const part = own !== undefined || CONNECT_COMMANDS.includes(name) ? 'connect' : 'all';
  // The background client loads its own part of the features.
  const features = name === 'up' ? [] : await loadFeatures(part, name);
  const { createPartialProgram } = await import('./program/base-program.ts');
  const { flushClientTraces } = await import('@xylem/client/dial/tracing');
  const { addLoginHooks } = await import('./program/login-hooks.ts');
  const program =
    part === 'all'
      ? (await import('./program/program.ts')).createProgram(terminal, features)
      : createPartialProgram(terminal, features, await own?.());
  const nameProfile = addLoginHooks(program, features, note);
  try {
    await program.parseAsync();
    await flushClientTraces();
  } catch (error) {
    await fail(error, nameProfile);
  }
}

/** Prints a command's error, and exits with its status. */
async function fail(error: unknown, nameProfile = (text: string): string => text): Promise<never> {
  const { describeFailure } = await import('./program/base-program.ts');
  const { flushClientTraces } = await import('@xylem/client/dial/tracing');
  const { status, text } = describeFailure(error);
  process.exitCode = status;
  if (hasPrinted) await writeFully(process.stdout, '');
  await writeFully(process.stderr, nameProfile(text));
  await flushClientTraces();
  // A failed connection leaves standard input open, which would keep the process alive.
  process.exit();
}

/**
 * Returns the index of the first argument after the connection options. That may be an unknown option, for which the
 * caller loads the full command tree.
 */
function findCommandIndex(words: readonly string[], at = 0): number {
  const option = CONNECTION_OPTION.exec(words[at] ?? '');
  return option === null ? at : findCommandIndex(words, at + (option[1] === '=' ? 1 : 2));
}

function note(text: string): void {
  clearProgress();
  process.stderr.write(text);
}

/** Writes to standard output, which is opened on first use because `xylem connect` needs exclusive use of it. */
function print(text: string): void {
  clearProgress();
  if (process.stdout.listenerCount('error') === 0) process.stdout.on('error', unwritable);
  hasPrinted = true;
  process.stdout.write(text);
}

/** Resolves once `text` and all earlier output are flushed, because `process.exit` would discard buffered output. */
function writeFully(stream: NodeJS.WriteStream, text: string): Promise<unknown> {
  // Ignore write errors, so that a closed pipe does not change the exit status.
  return new Promise((resolve) => stream.on('error', resolve).write(text, resolve));
}

function unwritable(error: NodeJS.ErrnoException): never {
  // The reader closed the pipe, as `head` does. That is not an error.
  if (error.code === 'EPIPE') process.exit();
  const reason = error.code === 'ENOSPC' ? 'no space left on device' : error.message;
  writeSync(2, `xylem: cannot write to standard output: ${reason}\n`);
  process.exit(1);
}
