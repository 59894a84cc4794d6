/** Finds and queries the system's OpenSSH client. */
import { spawnSync } from 'node:child_process';
import type { SpawnSyncReturns } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { findOpenSshProgram, systemSshConfig } from '@xylem/platform';
import { serviceEnvironment, variable } from '@xylem/client/terminal/config';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { errorMessage } from '@xylem/base';
import { configDirectory } from '@xylem/client/profiles/profiles';

export const SSH_FAILED = 255;
/** A long timeout, because `ssh -G` runs the user's own `Match exec` commands, which may prompt. */
export const QUERY_TIMEOUT_MS = 300_000;
/** A placeholder user name, which lets `ssh -G` reveal whether the arguments or the configuration specify a user. */
const NOBODY = 'xylem-names-no-user';
const USER_CONFIGURATION = `Include ~/.ssh/config\nInclude "${systemSshConfig()}"\nMatch all\n  User ${NOBODY}\n`;
/** A placeholder host name, for querying the settings that apply to all hosts. */
export const ANY_HOST = 'any.xylem.invalid';
export const STARTED_BY_XYLEM = '_XYLEM_SSH';

/** Returns the value of a lower-case ssh_config keyword. `user` is undefined unless set; `identityfile` has one line per file. */
export type SshSettings = (keyword: string) => string | undefined;

/** Reports whether ssh can run a ProxyCommand or `Match exec` with this value of SHELL. Without one, it uses /bin/sh. */
export function isUsableShell(shell: string | undefined): boolean {
  if (shell === undefined || process.platform === 'win32') return true;
  return existsSync(shell) && !/\/(?:nologin|false|true|git-shell)$/.test(shell);
}

/**
 * Returns an environment that disables Xylem's generated ssh_config, for an ssh that gets its options directly from
 * Xylem. An account without a login shell gets /bin/sh.
 */
export function withoutGeneratedConfig(env: NodeJS.ProcessEnv = serviceEnvironment()): NodeJS.ProcessEnv {
  return { ...env, [STARTED_BY_XYLEM]: '1', ...(!isUsableShell(env['SHELL']) && { SHELL: '/bin/sh' }) };
}

export function isGeneratedConfigOff(): boolean {
  return variable(STARTED_BY_XYLEM) !== undefined;
}

export function findSshProgram(name: 'ssh' | 'scp'): string {
  const program = findOpenSshProgram(name);
  if (program !== undefined) return program;
  const remedy = 'add the optional feature "OpenSSH Client" in Settings; the ssh of Git for Windows cannot be used';
  throw new CommandError(STATUS.failed, `${name} not found; ${remedy}`);
}

let versionText: string | undefined;

/** Returns false if ssh is missing or its version is unknown. */
export function isOpenSshBefore(major: number, minor: number): boolean {
  const program = findOpenSshProgram('ssh');
  if (program === undefined) return false;
  versionText ??= spawnSync(program, ['-V'], { encoding: 'utf8', timeout: QUERY_TIMEOUT_MS }).stderr;
  const [, first, second] = /^OpenSSH_\D*(\d+)\.(\d+)/.exec(versionText) ?? [];
  return Number(first) < major || (Number(first) === major && Number(second) < minor);
}

export function findOpenSshProblem(): string | undefined {
  return isOpenSshBefore(7, 5) ? 'ssh is older than OpenSSH 7.5; upgrade the OpenSSH client' : undefined;
}

/**
 * Writes a temporary ssh_config for `ssh -G`, and returns its path. Falls back to the configuration directory, so that
 * a full or missing temporary directory does not prevent a login.
 */
export function writeQueryConfiguration(): string {
  let cause: unknown;
  for (const directory of [tmpdir, configDirectory]) {
    const file = join(directory(), `xylem-ssh-${randomUUID()}`);
    try {
      writeFileSync(file, USER_CONFIGURATION, { flag: 'wx', mode: 0o600 });
      return file;
    } catch (error) {
      cause ??= error;
      if (existsSync(file)) rmSync(file);
    }
  }
  throw new Error(
    `cannot write a temporary file for ssh (${errorMessage(cause)}); set TMPDIR to a directory with free space`,
    { cause },
  );
}

/** Returns what the arguments and the user's own configuration set, or ssh's exit status if it would not connect. */
export function querySshSettings(args: readonly string[], stderr: 'inherit' | 'ignore'): SshSettings | number {
  const text = querySshConfiguration(args, stderr);
  return typeof text === 'number' ? text : parseSshSettings(text);
}

/** Like `querySshSettings`, but returns the output of `ssh -G` unparsed. */
export function querySshConfiguration(args: readonly string[], stderr: 'inherit' | 'ignore'): string | number {
  const program = findSshProgram('ssh');
  const file = writeQueryConfiguration();
  let asked: SpawnSyncReturns<string>;
  try {
    asked = spawnSync(program, ['-G', '-o', 'LogLevel=ERROR', '-F', file, ...args], {
      stdio: ['ignore', 'pipe', stderr],
      encoding: 'utf8',
      env: withoutGeneratedConfig(),
      timeout: QUERY_TIMEOUT_MS,
    });
  } finally {
    rmSync(file, { force: true });
  }
  if (asked.error !== undefined) {
    const code = 'code' in asked.error ? asked.error.code : undefined;
    if (code === 'ETIMEDOUT')
      throw new CommandError(STATUS.failed, 'ssh -G did not finish; check the Match exec lines in ~/.ssh/config');
    const problem = code === 'ENOENT' ? 'ssh not found' : `ssh cannot be started (${asked.error.message})`;
    throw new CommandError(STATUS.failed, `${problem}; install the OpenSSH client`);
  }
  if (asked.status !== 0) {
    const problem = findOpenSshProblem();
    if (problem !== undefined) throw new CommandError(STATUS.failed, problem);
    return asked.status ?? SSH_FAILED;
  }
  if (parseSshSettings(asked.stdout)('hostname') !== undefined) return asked.stdout;
  // With an option such as -V or -Q, ssh has answered and exited before it looked for a destination.
  if (stderr === 'inherit') process.stdout.write(asked.stdout);
  return 0;
}

/** Parses the output of `ssh -G`. */
export function parseSshSettings(text: string): SshSettings {
  return (keyword) => {
    if (keyword === 'identityfile') return text.match(/(?<=^identityfile ).*$/gm)?.join('\n');
    const value = new RegExp(`^${keyword} (.*)$`, 'm').exec(text)?.[1];
    return value === NOBODY ? undefined : value;
  };
}

const userSettings = new Map<string, SshSettings>();

/**
 * Returns what the user's configuration sets for a valid host name, or by default for all hosts. Returns empty settings
 * if the query fails, because ssh itself reports a faulty configuration when it connects.
 */
export function readUserSshSettings(host = ANY_HOST): SshSettings {
  try {
    const settings = userSettings.get(host) ?? querySshSettings(['-o', 'CanonicalizeHostname=no', host], 'ignore');
    if (typeof settings !== 'number') userSettings.set(host, settings);
  } catch (error) {
    if (!(error instanceof CommandError)) throw error;
  }
  return userSettings.get(host) ?? (() => undefined);
}
