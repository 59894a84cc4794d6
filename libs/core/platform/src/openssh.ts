/**
 * How OpenSSH differs between systems. On Unix, ssh passes its commands to the user's shell. OpenSSH for Windows passes
 * ProxyCommand to CreateProcess without a shell, and runs `Match exec` and LocalCommand through cmd.exe.
 */
import { existsSync } from 'node:fs';
import { win32 } from 'node:path';
import { THIS_SYSTEM } from './config.ts';
import { quoteWindowsArgument, windowsCommandLine } from './processes.ts';

/** The characters that cmd.exe interprets outside quotes, unless a caret precedes them. */
const CMD_SPECIAL = /[&()<>^|]/g;
/**
 * Git for Windows and Cygwin install their own OpenSSH next to these libraries. That build of OpenSSH expects Unix
 * paths and a Unix shell.
 */
const UNIX_EMULATORS = ['msys-2.0.dll', 'cygwin1.dll'];
/** Maps each flag whose value may contain spaces to the equivalent environment variable. */
const PATH_FLAGS: Readonly<Record<string, string>> = {
  '--config': 'XYLEM_CONFIG',
  '--identity-dir': 'XYLEM_IDENTITY_DIR',
};

/** Patterns for `Match host` that exclude host names containing cmd.exe metacharacters. */
export const CMD_UNSAFE_HOSTS = ['&', '|', '<', '>', '^', '%', '(', ')'].map((character) => `!*${character}*`);

/**
 * Returns the name of a node's files in the identity directory, for a target such as `web.berlin:22` or `%h:%p`. On
 * NTFS, a colon would name an alternate data stream. On Unix the colon is kept, because users' ~/.ssh/config files
 * refer to these file names.
 */
export function sshFileName(target: string, system = THIS_SYSTEM): string {
  return system.platform === 'win32' ? target.replaceAll(':', '_') : target;
}

export function systemSshConfig(system = THIS_SYSTEM): string {
  if (system.platform !== 'win32') return '/etc/ssh/ssh_config';
  return `${withSlashes(system.variable('ProgramData') ?? 'C:\\ProgramData')}/ssh/ssh_config`;
}

/**
 * Returns the program to start for `ssh` or `scp`, or undefined if OpenSSH for Windows is not installed. On Windows the
 * path is absolute, because a bare name would also match a file in the working directory.
 */
export function findOpenSshProgram(
  name: 'ssh' | 'scp',
  system = THIS_SYSTEM,
  exists: (path: string) => boolean = existsSync,
): string | undefined {
  if (system.platform !== 'win32') return name;
  const builtIn = win32.join(system.variable('SystemRoot') ?? 'C:\\Windows', 'System32', 'OpenSSH');
  return [...(system.variable('PATH') ?? '').split(';'), builtIn]
    .filter((directory) => win32.isAbsolute(directory))
    .filter((directory) => !UNIX_EMULATORS.some((library) => exists(win32.join(directory, library))))
    .map((directory) => win32.join(directory, `${name}.exe`))
    .find((path) => exists(path));
}

/**
 * Formats a command for OpenSSH for Windows to start without a shell, as for ProxyCommand and `scp -S`. The program is
 * always quoted, because OpenSSH otherwise guesses where its path ends and adds quotes of its own.
 */
export function windowsSshCommand([program = '', ...args]: readonly string[]): string {
  return [quoteWindowsArgument(program), ...args.map((word) => windowsCommandLine([word]))].join(' ');
}

/**
 * Formats a command for `Match exec "..."` on Windows, without ssh's escaping of `%`. That directive cannot contain
 * double quotes, so paths with spaces reach cmd.exe through `cd` and `set`, which need none. Throws an Error if a word
 * cannot be passed.
 *
 * @param command The executable, or Node.js and a script, followed by flags of the form `--name=value`.
 */
export function windowsMatchCommand(command: readonly string[]): string {
  const unusable = command.find((word) => /["%]|\\\\|\\'/.test(word));
  if (unusable !== undefined)
    throw new Error(`cmd.exe cannot be given ${unusable}; use a local path without % or quotes`);
  const [program = '', script] = command.filter((word) => !word.startsWith('--'));
  const steps = [`cd /d ${win32.dirname(script ?? program)}`];
  const words = [`.\\${win32.basename(program)}`];
  if (script !== undefined) {
    steps.push(`set PATH=${win32.dirname(program)}`);
    words.splice(0, 1, win32.basename(program), win32.basename(script));
  }
  for (const flag of command.filter((word) => word.startsWith('--'))) {
    const variable = PATH_FLAGS[flag.slice(0, flag.indexOf('='))];
    if (variable === undefined) words.push(flag);
    else steps.push(`set ${variable}=${flag.slice(flag.indexOf('=') + 1)}`);
  }
  const spaced = words.find((word) => word.includes(' '));
  if (spaced !== undefined) throw new Error(`cmd.exe cannot be given ${spaced}; remove the spaces from it`);
  // A space before && would become part of the preceding value.
  return [...steps, words.join(' ')].map((step) => step.replaceAll(CMD_SPECIAL, '^$&')).join('&& ');
}

/** Converts a Windows path to forward slashes, which need no escaping in ssh_config. */
export function withSlashes(path: string): string {
  return path.replaceAll('\\', '/');
}
