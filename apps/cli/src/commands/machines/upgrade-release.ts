/** Reads the hashes of a release from the administrator's own files. Root proxies are never asked for them. */
import { createHash } from 'node:crypto';
import { createReadStream, existsSync } from 'node:fs';
import { readFile, readdir, stat } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { compareVersions } from '@xylem/base/versions';
import { errorCode, errorMessage } from '@xylem/base';
import type { tunnel } from '@xylem/wire';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { readInputFile } from '@xylem/client/terminal/text-file';

export interface AgentRelease {
  readonly version: string;
  /** SHA-256 of the release file for each platform. */
  readonly hashes: ReadonlyMap<string, string>;
  /** The checksums with their SSH signature, if the release has one. */
  readonly signed?: tunnel.SignedRelease;
}

interface Candidate {
  readonly name: string;
  readonly hash: () => Promise<string>;
}

const RELEASE_FILE = /^xylem-(\d{1,9}\.\d{1,9}\.\d{1,9})-([a-z0-9]+-[a-z0-9]+)\.gz$/;
const CHECKSUM_LINE = /^([0-9a-f]{64}) [ *](.+)$/i;
const MAX_CHECKSUM_FILE_BYTES = 1024 * 1024;
const REMEDY = "set --from to a release's SHA256SUMS file, a file such as xylem-1.2.0-linux-x64.gz, or their directory";

/**
 * Reads a release from a directory, a release file or a checksum file. Rejects with a CommandError.
 *
 * @param wanted The version, or undefined for the newest.
 */
export async function readAgentRelease(path: string, wanted: string | undefined): Promise<AgentRelease> {
  try {
    const files = (await listCandidates(path)).flatMap(({ name, hash }) => {
      const [, version, platform] = RELEASE_FILE.exec(name) ?? [];
      return version === undefined || platform === undefined ? [] : { version, platform, hash };
    });
    const versions = [...new Set(files.map((file) => file.version))].toSorted(compareVersions);
    const version = wanted?.replace(/^v/, '') ?? versions.at(-1);
    if (version === undefined || versions.length === 0) throw new Error('it has no release files');
    if (!versions.includes(version))
      throw new Error(`it has no version ${JSON.stringify(wanted)}, only ${versions.join(', ')}`);
    const hashes = new Map<string, string>();
    for (const file of files) if (file.version === version) hashes.set(file.platform, await file.hash());
    const signed = await readSignedChecksums(path);
    return { version, hashes, ...(signed && { signed }) };
  } catch (cause) {
    const reason = errorCode(cause) === 'ENOENT' ? 'it does not exist' : errorMessage(cause);
    throw new CommandError(STATUS.usage, `cannot read a release from ${path}: ${reason}; ${REMEDY}`, { cause });
  }
}

async function readSignedChecksums(path: string): Promise<tunnel.SignedRelease | undefined> {
  const place = path.endsWith('.gz') ? dirname(path) : path;
  const file = (await stat(place)).isDirectory() ? join(place, 'SHA256SUMS') : place;
  if (!existsSync(`${file}.sig`)) return undefined;
  const signature = await readFile(`${file}.sig`, 'latin1');
  // Ignore signatures in other formats, such as GnuPG's, which use the same file extension.
  return signature.startsWith('-----BEGIN SSH SIGNATURE') ? { checksums: await readFile(file), signature } : undefined;
}

async function listCandidates(path: string): Promise<readonly Candidate[]> {
  const stats = await stat(path);
  if (stats.isDirectory())
    return (await readdir(path)).map((name) => ({ name, hash: () => hashFile(join(path, name)) }));
  if (path.endsWith('.gz')) return [{ name: basename(path), hash: () => hashFile(path) }];
  if (stats.size > MAX_CHECKSUM_FILE_BYTES) throw new Error('it is neither a checksum file nor a .gz release file');
  return readInputFile(path)
    .split(/\r?\n/)
    .flatMap((line, index) => {
      if (line.trim() === '') return [];
      const [, sha256, name] = CHECKSUM_LINE.exec(line) ?? [];
      if (sha256 === undefined || name === undefined) throw new Error(`line ${index + 1} is not a SHA-256 checksum`);
      return { name: basename(name), hash: () => Promise.resolve(sha256.toLowerCase()) };
    });
}

async function hashFile(path: string): Promise<string> {
  const hash = createHash('sha256');
  for await (const chunk of createReadStream(path)) hash.update(chunk as Buffer);
  return hash.digest('hex');
}
