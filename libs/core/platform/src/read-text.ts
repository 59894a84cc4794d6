import { closeSync, fstatSync, openSync, readSync, statSync } from 'node:fs';
import type { Stats } from 'node:fs';
import { errorCode, errorMessage } from '@xylem/base';
import { decodeText } from '@xylem/base/encoding';
import { expandHome } from './home.ts';

const DEFAULT_MAX_BYTES = 1_048_576;
const CHUNK_BYTES = 65_536;
const RETRY_MS = 10;

/** A text file cannot be read. Neither the message nor `reason` quotes its content. */
export class TextFileError extends Error {
  override readonly name = 'TextFileError';
  /** The cause without the path, such as `no such file`. */
  readonly reason: string;
  /** The system's error code, such as ENOENT; undefined for a file that is too large or not text. */
  readonly code: string | undefined;

  constructor(path: string, cause: unknown) {
    const code = errorCode(cause);
    const reason = REASONS.get(code) ?? errorMessage(cause);
    super(`${path === '-' ? 'standard input' : path} cannot be read: ${reason}`, { cause });
    this.reason = reason;
    this.code = code;
  }
}

const REASONS = new Map<string | undefined, string>([
  ['ENOENT', 'no such file'],
  ['ENOTDIR', 'a part of the path is not a directory'],
  ['EISDIR', 'it is a directory'],
  ['EACCES', 'permission denied'],
  ['EPERM', 'permission denied'],
  ['ELOOP', 'its symbolic links form a loop'],
]);

/**
 * Reads a user-provided text file in any encoding that `decodeText` accepts. The path `-` means standard input, and a
 * leading `~` means the home directory. A regular file larger than `maxBytes` is rejected without being read. Reading
 * from a pipe or device fails as soon as it exceeds `maxBytes`.
 *
 * @throws TextFileError
 */
export function readTextFile(path: string, maxBytes = DEFAULT_MAX_BYTES): string {
  return readTextFileWithStats(path, maxBytes).text;
}

/** Like `readTextFile`. The stats describe the file that was read, even if it is replaced meanwhile. */
export function readTextFileWithStats(
  path: string,
  maxBytes = DEFAULT_MAX_BYTES,
): { readonly text: string; readonly stats: Stats } {
  let descriptor: number | undefined;
  try {
    descriptor = path === '-' ? 0 : openSync(expandHome(path), 'r');
    const stats = fstatSync(descriptor);
    const bytes = stats.isFile() && stats.size > maxBytes ? undefined : readAtMost(descriptor, maxBytes);
    if (bytes === undefined)
      throw new Error(`it is larger than ${formatSize(maxBytes)}; check that it is the right file`);
    return { text: decodeText(bytes), stats };
  } catch (error) {
    throw new TextFileError(path, error);
  } finally {
    if (descriptor !== undefined && path !== '-') closeSync(descriptor);
  }
}

/**
 * Whether the file does not exist. Unlike `!existsSync`, returns false for an inaccessible file, so that the caller's
 * read reports the real error.
 */
export function isMissingFile(path: string): boolean {
  try {
    return statSync(expandHome(path), { throwIfNoEntry: false }) === undefined;
  } catch {
    return false;
  }
}

/** Returns undefined as soon as there is more than `maxBytes`. */
function readAtMost(descriptor: number, maxBytes: number): Buffer | undefined {
  const chunk = Buffer.alloc(Math.min(CHUNK_BYTES, maxBytes + 1));
  const chunks: Buffer[] = [];
  for (let total = 0; total <= maxBytes;) {
    const count = readBlocking(descriptor, chunk);
    if (count === 0) return Buffer.concat(chunks);
    chunks.push(Buffer.from(chunk.subarray(0, count)));
    total += count;
  }
  return undefined;
}

/**
 * Reads from a descriptor, waiting for data if it is non-blocking, as standard input may be. It also handles Windows
 * reporting the end of a pipe as an error.
 */
function readBlocking(descriptor: number, buffer: Buffer): number {
  for (;;) {
    try {
      return readSync(descriptor, buffer);
    } catch (error) {
      if (errorCode(error) === 'EOF') return 0;
      if (errorCode(error) !== 'EAGAIN') throw error;
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, RETRY_MS);
    }
  }
}

function formatSize(bytes: number): string {
  if (bytes % 1_048_576 === 0) return `${bytes / 1_048_576} MiB`;
  return bytes % 1_024 === 0 ? `${bytes / 1_024} KiB` : `${bytes} bytes`;
}
