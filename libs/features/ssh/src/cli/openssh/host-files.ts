/** The ssh_config files that `xylem ssh-prepare` writes for one connection, and the lines that make ssh read them. */
import { hash } from 'node:crypto';
import { existsSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { foldHostName } from '@xylem/base';
import { makePrivateDirectory, writeCacheFile } from '@xylem/pki';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { permanentDirectory, profileAt } from '@xylem/client/profiles/profiles';
import { sshMatchCommand } from '@xylem/client/terminal/quoting';
import { sshInstallationPath } from './installation.ts';
import type { SshOption } from './options.ts';
import { findDelegatedLogin } from '@xylem/client/profiles/delegated-login';
import { variable } from '@xylem/client/terminal/config';
import { readForeignFile } from '@xylem/platform';

const IS_WINDOWS = process.platform === 'win32';
/**
 * Files are deleted after this time. ssh parses all of them for every connection, but needs a file only right after it
 * is written.
 */
const KEPT_MS = 60_000;

/**
 * Options that make the connection fail, so that ssh neither looks the name up in DNS nor reuses a shared connection.
 */
export const REFUSAL: readonly SshOption[] = [
  ['ProxyCommand', IS_WINDOWS ? 'cmd.exe /c exit 1' : 'false'],
  ['ControlPath', 'none'],
];

/**
 * @param config The login that `xylem ssh-config` printed entries for, or undefined for the configuration from
 * `--install`.
 */
export function hostFilesDirectory(config: Pick<ClientConfig, 'identityDir'> | undefined): string {
  if (config === undefined) return sshInstallationPath('hosts');
  const profile = profileAt(config.identityDir);
  return resolve(profile === undefined ? config.identityDir : permanentDirectory(profile), 'ssh', 'hosts');
}

/** Returns the start of a `Match exec` command that fails silently if one of the files has been removed. */
export function formatExistenceCheck(files: readonly string[]): string {
  if (IS_WINDOWS) return '';
  const paths = files.filter((file) => file.startsWith('/'));
  return `${paths.map((file) => `test -e ${sshMatchCommand([file])} && `).join('')}exec `;
}

/** Returns the time by the clock that stamps the directory's files, which may be a file server's. */
function readFileClock(directory: string): number {
  const file = join(directory, '.clock');
  try {
    // Truncating the file would make ext4 flush it.
    writeFileSync(file, '\n', { flag: existsSync(file) ? 'r+' : 'w', mode: 0o600 });
    return statSync(file).mtimeMs;
  } catch {
    // On a full or read-only disk, no file counts as old.
    return 0;
  }
}

function write(directory: string, host: string, name: string, criteria: string, options: readonly SshOption[]): void {
  makePrivateDirectory(directory);
  const lines = options.map(([keyword, value]) => `  ${keyword} ${value}\n`);
  const file = join(directory, `${name}-${hash('sha256', host).slice(0, 24)}.conf`);
  const text = `Match host ${host}${criteria}\n${lines.join('')}`;
  const modifiedAtMs = statSync(file, { throwIfNoEntry: false })?.mtimeMs ?? 0;
  // Skip rewriting a recent, identical file, because some file systems flush a file that replaces another.
  if (readForeignFile(file) !== text || readFileClock(directory) - modifiedAtMs > KEPT_MS / 2)
    writeCacheFile(file, text);
}

/**
 * Sets the port that ssh uses without `-p`. The file's name sorts before the names of the files from
 * `writeHostOptions`.
 */
export function writeDefaultPort(directory: string, host: string, port: string): void {
  write(directory, host, 'default', '', [['Port', port]]);
}

/** Sets options for one port of a valid host name. ssh's Match cannot test the port, so a shell command does that. */
export function writeHostOptions(directory: string, host: string, port: string, options: readonly SshOption[]): void {
  const isPort = IS_WINDOWS ? `if %p==${port} (exit 0) else exit 1` : `test %p = ${port}`;
  // ssh shares no connections on Windows, so there the ProxyCommand alone selects the login.
  const delegated = IS_WINDOWS ? undefined : findDelegatedLogin();
  if (delegated === undefined) return write(directory, host, `port-${port}`, ` exec "${isPort}"`, options);
  // The user's own ssh may read this directory concurrently. The delegated login's file therefore sorts first, and
  // matches only when the login's environment variable is set. Its distinct HostName keeps later files from matching,
  // and keeps the %h and %C of a ControlPath from selecting the user's connections.
  const name = `delegate-${hash('sha256', delegated.directory).slice(0, 12)}`;
  const isDelegate = `printenv ${delegated.source} | grep -qxFe ${sshMatchCommand([variable(delegated.source) ?? ''])}`;
  const hostName: SshOption = ['HostName', `${foldHostName(host)}.${name}.invalid`];
  write(directory, host, `${name}-${port}`, ` exec "${isPort} && ${isDelegate}"`, [hostName, ...options]);
}

export function removeOldHostFiles(directory: string): void {
  const nowMs = readFileClock(directory);
  for (const file of readdirSync(directory).map((name) => join(directory, name))) {
    const modifiedAtMs = statSync(file, { throwIfNoEntry: false })?.mtimeMs ?? Infinity;
    if (modifiedAtMs < nowMs - KEPT_MS) rmSync(file, { force: true });
  }
}
