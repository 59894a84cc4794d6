import {
  chmodSync,
  closeSync,
  existsSync,
  fsyncSync,
  linkSync,
  openSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import type { Stats } from 'node:fs';
import { dirname } from 'node:path';
import { randomUUID } from 'node:crypto';
import { errorCode, errorMessage } from '@xylem/base';
import { decodeText } from '@xylem/base/encoding';
import { describeSystemError } from '@xylem/net';
import {
  WINDOWS_CREATE_UNSHARED,
  formatRestrictAclCommand,
  listOtherTrustees,
  makeDirectory,
  replaceFile,
  restrictAcl,
  syncDirectory,
} from '@xylem/platform';
import { expandHome } from '@xylem/platform/home';
import { readTextFileWithStats, TextFileError } from '@xylem/platform/read-text';
import { isMountedSecret } from './mounted-secret.ts';
import { Secret } from './secret.ts';

const DIRECTORY_MODE = 0o700;
const KEY_MODE = 0o600;
const CERTIFICATE_MODE = 0o644;
const GROUP_OR_WORLD = 0o077;
const GROUP_READ = 0o040;
const GROUP_OR_WORLD_WRITE = 0o022;
/** Windows ignores modes, so keys are protected by access control lists there. */
const USES_ACLS = process.platform === 'win32';
const MAX_CHECKED_FILES = 64;

/** Caches the files whose access control list is private, because keys are polled and each check runs icacls. */
const checkedFiles = new Set<string>();

/** A key or certificate file cannot be used. The message names the file and the remedy and holds no secret. */
export class KeyFileError extends Error {
  readonly path: string;

  constructor(path: string, message: string, options?: ErrorOptions) {
    super(`${path}: ${message}`, options);
    this.name = 'KeyFileError';
    this.path = path;
  }
}

/** Reads a PEM file that holds no secret. */
export function readCertificateFile(path: string): string {
  return read(path).text;
}

/**
 * Reads a private key, rejecting a file that other users can access. As in PostgreSQL, a root-owned key may be
 * group-readable if this process is not root, because orchestrators mount secrets like that. A secret mounted by
 * Docker, Kubernetes or systemd may be world-readable.
 */
export function readKeyFile(path: string): string {
  return readSecretText(path, 'private key');
}

/** Like `readKeyFile`, for any secret. `what` names the secret in error messages. */
function readSecretText(path: string, what: string, maxBytes?: number): string {
  const { text, stats } = read(path, maxBytes);
  const { mode, uid } = stats;
  // A pipe or terminal stores nothing that others could read later.
  if (!stats.isFile()) return text;
  if (USES_ACLS) {
    assertPrivateAcl(expandHome(path), what, stats);
    return text;
  }
  if ((mode & GROUP_OR_WORLD_WRITE) === 0 && isMountedSecret(expandHome(path))) return text;
  const ownUid = process.getuid?.() ?? 0;
  const allowed = uid === 0 && ownUid !== 0 ? GROUP_READ : 0;
  if ((mode & GROUP_OR_WORLD & ~allowed) !== 0) {
    const octal = (mode & 0o777).toString(8).padStart(4, '0');
    throw new KeyFileError(path, `${what} is accessible to other users (mode ${octal}). Run: chmod 600 ${path}`);
  }
  return text;
}

/** Throws a KeyFileError if the access control list admits other users, or if it cannot be read. */
function assertPrivateAcl(path: string, what: string, { ino, ctimeMs }: Stats): void {
  // The cache key includes ctime, which changes whenever the access control list does.
  const version = `${ino} ${ctimeMs} ${path}`;
  if (checkedFiles.has(version)) return;
  let others: readonly string[];
  try {
    others = listOtherTrustees(path);
  } catch (error) {
    // Another process may have deleted the file since it was read.
    const cause = existsSync(path) ? error : Object.assign(new Error('deleted'), { code: 'ENOENT' });
    throw new KeyFileError(path, `cannot check who can read it: ${describeFileError(cause)}`, { cause });
  }
  if (others.length > 0) {
    const remedy = formatRestrictAclCommand(path);
    throw new KeyFileError(path, `${what} is accessible to other users (${others.join(', ')}). Run: ${remedy}`);
  }
  if (checkedFiles.size >= MAX_CHECKED_FILES) checkedFiles.clear();
  checkedFiles.add(version);
}

/** Creates a directory with mode 0700, or restricts an existing one. Throws a KeyFileError if another user owns it. */
export function makePrivateDirectory(path: string): void {
  try {
    makeDirectory(path, DIRECTORY_MODE);
    if (USES_ACLS) return restrictAcl(path, 'directory');
    assertOwner(path, statSync(path).uid);
    chmodSync(path, DIRECTORY_MODE);
  } catch (error) {
    if (error instanceof KeyFileError) throw error;
    throw new KeyFileError(path, `cannot create a private directory: ${describeFileError(error)}`, { cause: error });
  }
}

/** Rejects a directory owned by another user, who could read and replace its contents regardless of its mode. */
function assertOwner(path: string, uid: number): void {
  const own = process.getuid?.();
  if (own === undefined || uid === own || uid === 0) return;
  throw new KeyFileError(path, `belongs to another user (uid ${uid}). Run this as that user, or: chown ${own} ${path}`);
}

/** Writes a key with mode 0600, atomically: readers see the old or the new file, never a part. */
export function writeKeyFile(path: string, pem: string): void {
  write(path, pem, KEY_MODE);
}

/** Like `writeKeyFile`, but does not wait for the disk. After a power failure, the file may be missing or empty. */
export function writeCacheFile(path: string, text: string): void {
  write(path, text, KEY_MODE, replacing(path), false);
}

/** Writes a certificate with mode 0644, atomically. */
export function writeCertificateFile(path: string, pem: string): void {
  write(path, pem, CERTIFICATE_MODE);
}

function read(path: string, maxBytes?: number): { readonly text: string; readonly stats: Stats } {
  try {
    return readTextFileWithStats(path, maxBytes);
  } catch (error) {
    const cause = error instanceof TextFileError ? error.cause : error;
    throw new KeyFileError(path, `cannot be read: ${describeFileError(cause)}`, { cause });
  }
}

/** Creates a key file with mode 0600. If the file already exists, leaves it unchanged and returns false. */
export function createKeyFile(path: string, pem: string): boolean {
  return write(path, pem, KEY_MODE, (temporary) => {
    try {
      linkSync(temporary, path);
      return true;
    } catch (error) {
      if (errorCode(error) === 'EEXIST') return false;
      throw error;
    } finally {
      rmSync(temporary);
    }
  });
}

/** Writes a file atomically, and by default durably. A root CA that the store refers to must survive a power failure. */
function write(path: string, text: string, mode: number, publish = replacing(path), isDurable = true): boolean {
  const temporary = `${path}.${randomUUID()}.tmp`;
  try {
    const descriptor = openSync(temporary, USES_ACLS ? WINDOWS_CREATE_UNSHARED : 'wx', mode);
    try {
      if (USES_ACLS && mode === KEY_MODE) restrictAcl(temporary, 'file');
      // Unlike writeSync, this throws rather than writing partially when the disk is nearly full.
      writeFileSync(descriptor, text);
      if (isDurable) fsyncSync(descriptor);
    } finally {
      closeSync(descriptor);
    }
    const published = publish(temporary);
    if (isDurable) syncDirectory(dirname(path));
    return published;
  } catch (error) {
    discard(temporary);
    throw new KeyFileError(path, `cannot be written in ${dirname(path)}: ${describeFileError(error)}`, {
      cause: error,
    });
  }
}

function replacing(path: string): (temporary: string) => boolean {
  return (temporary) => {
    replaceFile(temporary, path);
    return true;
  };
}

function discard(temporary: string): void {
  try {
    rmSync(temporary, { force: true });
  } catch {
    // Ignore this error, so that the caller reports the original one.
  }
}

export function describeFileError(error: unknown): string {
  if (!(error instanceof Error)) return 'unknown error';
  const code = 'code' in error ? error.code : undefined;
  switch (code) {
    case 'ENOENT':
      return 'no such file or directory';
    case 'EACCES':
    case 'EPERM':
      return 'permission denied';
    case 'ENOTDIR':
      return 'a part of the path is not a directory';
    case 'EISDIR':
      return 'it is a directory';
    case 'EEXIST':
      return 'a file with that name already exists';
    case 'ENOSPC':
    case 'EDQUOT':
      return 'no space is left on the device; free some disk space';
    case 'EROFS':
      return 'the file system is read-only';
    default:
      return describeSystemError(error);
  }
}

/** Default maximum size of a token or password. Anything larger is almost certainly the wrong file. */
const MAX_BYTES = 4_096;

/**
 * Reads and trims a token or password from a file, or from standard input if `source` is `-`. Arguments and environment
 * variables are not supported, because other local users can see them. Rejects with a KeyFileError if the file is
 * missing, empty, too long, neither UTF-8 nor UTF-16, or readable by other users.
 *
 * @param what Names the secret in error messages, such as `join token` or `password`.
 */
export async function readSecret(
  source: string,
  what: string,
  input: AsyncIterable<unknown> = process.stdin,
  maxBytes = MAX_BYTES,
): Promise<Secret<string>> {
  // Leave room for UTF-16 and surrounding white space.
  const maxFileBytes = 4 * maxBytes;
  const name = source === '-' ? 'standard input' : source;
  const text = source === '-' ? await readAll(input, what, maxFileBytes) : readSecretText(source, what, maxFileBytes);
  const secret = text.trim();
  if (secret === '') throw new KeyFileError(name, `is empty; a ${what} is expected`);
  if (Buffer.byteLength(secret) > maxBytes) throw new KeyFileError(name, `is too long for a ${what}`);
  return new Secret(secret);
}

async function readAll(input: AsyncIterable<unknown>, what: string, maxBytes: number): Promise<string> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of input) {
    const piece = Buffer.isBuffer(chunk) ? chunk : Buffer.from(String(chunk));
    bytes += piece.length;
    if (bytes > maxBytes) throw new KeyFileError('standard input', `is too long for a ${what}`);
    chunks.push(piece);
  }
  try {
    return decodeText(Buffer.concat(chunks));
  } catch (error) {
    throw new KeyFileError('standard input', `cannot be read: ${errorMessage(error)}`, { cause: error });
  }
}
