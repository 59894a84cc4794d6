/** The files in the identity directory that ssh reads for one node: the user's key and the node's host keys. */
import { existsSync, readFileSync, statSync, symlinkSync, utimesSync } from 'node:fs';
import { join } from 'node:path';
import { canUseSymlinks, sshFileName } from '@xylem/platform';
import { makePrivateDirectory, readIdentityDirectory, sshKeyLine, writeKeyFile } from '@xylem/pki';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { readTarget } from '@xylem/client/terminal/parse-target';

const SSH_PORT = 22;
const HOST_KEY_KEPT_MS = 60_000;

export function normalizeTarget(text: string): string {
  const { node, leaf, port } = readTarget(text);
  return `${node}.${leaf}:${port === 0 ? SSH_PORT : port}`;
}

export function displayName(target: string): string {
  const suffix = `:${SSH_PORT}`;
  return target.endsWith(suffix) ? target.slice(0, -suffix.length) : target;
}

export function sshFilePath({ identityDir }: Pick<ClientConfig, 'identityDir'>, target: string, suffix = ''): string {
  return join(identityDir, 'ssh', `${sshFileName(target)}${suffix}`);
}

/** Returns the name under which ssh looks a target up in a known_hosts file. */
export function knownHostName(target: string): string {
  const { node, leaf, port } = readTarget(target);
  return port === SSH_PORT ? `${node}.${leaf}` : `[${node}.${leaf}]:${port}`;
}

/** Makes the user's key available under a name, because ssh pairs a certificate with its key by the file name. */
export function linkKey(identityDir: string, path: string): void {
  if (!canUseSymlinks()) return writeKeyFile(path, readIdentityDirectory(identityDir).material.key);
  try {
    symlinkSync(join('..', 'key.pem'), path);
  } catch (error) {
    if (!existsSync(path)) throw error;
  }
}

/**
 * Writes the host key attested by the agent to the known_hosts file that ssh is about to read. Keys of the last minute
 * stay, because each agent of a recorded node has its own and another ssh may be about to read it.
 */
export function saveHostKey(config: ClientConfig, target: string, key: Buffer): void {
  const { node, leaf, port } = readTarget(target);
  const name = knownHostName(target);
  const file = sshFilePath(config, `${node}.${leaf}:${port}`, '.known_hosts');
  makePrivateDirectory(join(config.identityDir, 'ssh'));
  const ageOf = (line: string): number => Math.abs(Date.now() - Number(/ xylem-(\d+)$/.exec(line)?.[1]));
  const lines = readKnownHosts(file).filter((line) => line !== '');
  const others = lines.filter((line) => ageOf(line) < HOST_KEY_KEPT_MS && !line.includes(key.toString('base64')));
  // The file needs no write, which waits for the disk, if it holds only this key and keeps it for long enough.
  if (others.length === 0 && lines.length === 1 && ageOf(lines[0] ?? '') < HOST_KEY_KEPT_MS / 2)
    return utimesSync(file, new Date(), new Date());
  writeKeyFile(file, [`${name} ${sshKeyLine(key, `xylem-${Date.now()}`)}`, ...others, ''].join('\n'));
}

/**
 * Returns the modification time of the node's known_hosts file, which changes whenever `xylem connect` reaches the
 * node.
 */
export function hostKeyModifiedAt(config: ClientConfig, target: string): number {
  return statSync(sshFilePath(config, target, '.known_hosts'), { throwIfNoEntry: false })?.mtimeMs ?? 0;
}

/** A file that cannot be read is replaced. If that fails too, its error names the file. */
function readKnownHosts(file: string): readonly string[] {
  try {
    return readFileSync(file, 'utf8').split('\n');
  } catch {
    return [];
  }
}
