/** The files in the identity directory that ssh reads for one node: the user's key and the node's host keys. */
import { hash } from 'node:crypto';
import { existsSync, readFileSync, statSync, symlinkSync, utimesSync } from 'node:fs';
import { join } from 'node:path';
import { canUseSymlinks, sshFileName } from '@xylem/platform';
import { makePrivateDirectory, readIdentityDirectory, sshKeyLine, writeKeyFile } from '@xylem/pki';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { readTarget } from '@xylem/client/terminal/parse-target';

const SSH_PORT = 22;
const HOST_KEY_KEPT_MS = 60_000;
const MAX_MENTIONED_KEYS = 16;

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

/** Links or copies the user's key to `path`, because ssh pairs a certificate with its key by the file name. */
export function linkKey(identityDir: string, path: string): void {
  if (!canUseSymlinks()) return writeKeyFile(path, readIdentityDirectory(identityDir).material.key);
  try {
    symlinkSync(join('..', 'key.pem'), path);
  } catch (error) {
    if (!existsSync(path)) throw error;
  }
}

/**
 * Writes the host key attested by the agent to the known_hosts file that ssh is about to read. Keys saved in the last
 * minute are kept, because each agent of a recorded node has its own host key, which a concurrent ssh may still need.
 * Returns a notice for the user if the node had other keys, and has never had this one.
 */
export function saveHostKey(config: ClientConfig, target: string, key: Buffer): string | undefined {
  const { node, leaf, port } = readTarget(target);
  const name = knownHostName(target);
  const file = sshFilePath(config, `${node}.${leaf}:${port}`, '.known_hosts');
  makePrivateDirectory(join(config.identityDir, 'ssh'));
  const ageOf = (line: string): number => Math.abs(Date.now() - Number(/ xylem-(\d+)$/.exec(line)?.[1]));
  const lines = readKnownHosts(file).filter((line) => line !== '');
  const isSaved = lines.some((line) => line.includes(key.toString('base64')));
  // A file with one key has that key's last use as its modification time, which saves a slow synced write.
  if (!isSaved || lines.length > 1) {
    const usedAt = ` xylem-${Math.round(hostKeyModifiedAt(config, `${node}.${leaf}:${port}`))}`;
    const stamped = lines.length === 1 ? lines.map((line) => line.replace(/ xylem-\d+$/, usedAt)) : lines;
    const others = stamped.filter((line) => ageOf(line) < HOST_KEY_KEPT_MS && !line.includes(key.toString('base64')));
    writeKeyFile(file, [`${name} ${sshKeyLine(key, `xylem-${Date.now()}`)}`, ...others, ''].join('\n'));
  }
  utimesSync(file, new Date(), new Date());
  const earlier = lines
    .flatMap((line) => / (AAAA\S+)/.exec(line)?.[1] ?? [])
    .map((text) => Buffer.from(text, 'base64'));
  if (isSaved || earlier.length === 0) return undefined;
  const [now = '', ...before] = [key, ...earlier].map(formatFingerprint);
  const history = sshFilePath(config, `${node}.${leaf}:${port}`, '.earlier_keys');
  const mentioned = readKnownHosts(history).filter((line) => line !== '');
  writeKeyFile(history, `${[...new Set([now, ...before, ...mentioned])].slice(0, MAX_MENTIONED_KEYS).join('\n')}\n`);
  if (mentioned.includes(now)) return undefined;
  return `the SSH host key of ${displayName(`${node}.${leaf}:${port}`)} has changed from ${before[0]} to ${now}; that is expected if the machine was replaced or its agent now records sessions, and otherwise ask your administrator`;
}

function formatFingerprint(key: Buffer): string {
  return `SHA256:${hash('sha256', key, 'base64').replace(/=+$/, '')}`;
}

/**
 * Returns the modification time of the node's known_hosts file, which changes whenever `xylem connect` reaches the
 * node.
 */
export function hostKeyModifiedAt(config: Pick<ClientConfig, 'identityDir'>, target: string): number {
  return statSync(sshFilePath(config, target, '.known_hosts'), { throwIfNoEntry: false })?.mtimeMs ?? 0;
}

/** Treats an unreadable file as empty. The caller then replaces the file, and reports its path if that fails too. */
function readKnownHosts(file: string): readonly string[] {
  try {
    return readFileSync(file, 'utf8').split('\n');
  } catch {
    return [];
  }
}
