import { createHash, randomBytes } from 'node:crypto';
import { constants } from 'node:fs';
import { open, readFile, rename, stat, writeFile } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { gzip } from 'node:zlib';
import { errorCode } from '@xylem/base';
import { BucketError } from '@xylem/net/s3';
import type { Bucket } from '@xylem/net/s3';
import * as z from 'zod';
import { listRotatedFiles } from './file.ts';
import { auditLineTime } from './filter.ts';
import { AUDIT_SEGMENT_BYTES, decompressSegment, formatSegmentKey, HOUR_MS } from './segment.ts';

export interface AuditUploaderOptions {
  readonly bucket: Bucket;
  /** Path of the current audit file. */
  readonly path: string;
  readonly service: string;
  readonly instance: string;
  /**
   * Returns how many bytes of the current file are synced to disk. Later bytes may still be truncated after a failed
   * write.
   */
  readonly committedBytes: () => number;
  /** Called when lines were deleted from the disk before they were uploaded. */
  readonly onLost: (detail: string) => void;
}

/** Size to which the cursor is padded when its file is overwritten in place, so that no old bytes remain. */
const CURSOR_BYTES = 2_048;

const cursorSchema = z.object({
  /** The bucket that this cursor applies to. */
  location: z.string(),
  log: z.string(),
  file: z.int(),
  fingerprint: z.string(),
  /** Offset up to which the file has been uploaded in final segments. */
  sealed: z.int(),
  /** Offset up to which the file has been uploaded, whether in small or in final segments. */
  uploaded: z.int(),
});
type Cursor = z.output<typeof cursorSchema>;

interface SpoolFile {
  readonly path: string;
  readonly size: number;
  /** A hash of the first line, which identifies the file after rotation has renamed it. */
  readonly fingerprint: string;
}

const FINGERPRINT_BYTES = 4_096;
/** Lower bound when the segment size shrinks for a slow bucket. Large enough for the longest line. */
const MIN_SEGMENT_BYTES = 64 * 1024;
/** Segments grow again while each upload takes less than this. */
const FAST_UPLOAD_MS = 5_000;

/**
 * Copies a service's audit files to a bucket, byte for byte, so that the hash chain stays verifiable. The audit files
 * themselves serve as the upload queue.
 *
 * Each flush uploads the new lines as a small segment. At the end of each hour, or when the maximum segment size is
 * reached, the same bytes are uploaded again as one final segment. This lets searches avoid reading thousands of small
 * segments.
 */
export class AuditUploader {
  readonly #options: AuditUploaderOptions;
  readonly #cursorPath: string;
  #cursor: Cursor | undefined;
  /** The rotated files by path. They never change. */
  #rotated = new Map<string, SpoolFile | undefined>();
  /** Paths of the rotated files that are completely in the bucket. */
  #copied: ReadonlySet<string> = new Set();
  #pendingBytes = 0;
  #segmentBytes = AUDIT_SEGMENT_BYTES;
  #lastKey = '';

  constructor(options: AuditUploaderOptions) {
    this.#options = options;
    this.#cursorPath = findUploadCursor(options.path);
  }

  /** Bytes that were waiting for upload at the last flush. */
  pendingBytes(): number {
    return this.#pendingBytes;
  }

  /** Whether a rotated file was completely in the bucket at the last flush. */
  hasCopyOf(path: string): boolean {
    return this.#copied.has(path);
  }

  /** Uploads everything that has been written. Calls must not overlap. After a failure, the next call resumes. */
  async flush(signal: AbortSignal): Promise<void> {
    for (;;) {
      const files = await this.#listFiles();
      const cursor = await this.#locate(files);
      const position = files.findIndex((each) => each.fingerprint === cursor?.fingerprint);
      const [file, ...newer] = files.slice(position);
      if (cursor === undefined || file === undefined) return;
      this.#copied = new Set(files.slice(0, position).map(({ path }) => path));
      this.#pendingBytes = newer.reduce((sum, { size }) => sum + size, file.size - cursor.uploaded);
      if (cursor.sealed < file.size) {
        if (!(await this.#uploadSegment(cursor, file, signal))) return;
      } else if (newer[0] === undefined) return;
      else await this.#save(startOf(newer[0], cursor));
    }
  }

  /** Uploads the next segment. Returns whether it was final, in which case more may follow. */
  async #uploadSegment(cursor: Cursor, file: SpoolFile, signal: AbortSignal): Promise<boolean> {
    const chunk = await readRange(file.path, cursor.sealed, Math.min(file.size - cursor.sealed, this.#segmentBytes));
    // The file may have been rotated since it was listed.
    if (chunk.length === 0 || (await describeFile(file.path, file.size))?.fingerprint !== file.fingerprint)
      return false;
    const whole = firstHourOf(chunk);
    const end = cursor.sealed + whole.bytes;
    const isHourOver = Math.floor(Date.now() / HOUR_MS) > Math.floor(whole.newestMs / HOUR_MS);
    const isFinal = end < file.size || file.path !== this.#options.path || isHourOver;
    const start = isFinal ? cursor.sealed : cursor.uploaded;
    if (start >= end) return false;
    const content = chunk.subarray(start - cursor.sealed, whole.bytes);
    const { oldestMs, newestMs } = isFinal ? whole : firstHourOf(content);
    const key = formatSegmentKey({ log: cursor.log, file: cursor.file, start, end, oldestMs, newestMs });
    // If an hour had only one upload, its final segment is that same object.
    if (key !== this.#lastKey) await this.#put(cursor, key, content, signal);
    this.#pendingBytes -= Math.max(0, end - cursor.uploaded);
    await this.#save({ ...cursor, sealed: isFinal ? end : cursor.sealed, uploaded: Math.max(end, cursor.uploaded) });
    return isFinal;
  }

  /** Uploads a segment, and adapts the size of the next ones to the speed of the bucket. */
  async #put(cursor: Cursor, key: string, content: Buffer, signal: AbortSignal): Promise<void> {
    const startedAt = performance.now();
    try {
      await this.#options.bucket.putImmutable(key, await promisify(gzip)(content), signal, decompressSegment);
    } catch (error) {
      if (error instanceof BucketError && error.isTransient && content.length > MIN_SEGMENT_BYTES && !signal.aborted) {
        this.#segmentBytes = Math.max(MIN_SEGMENT_BYTES, Math.floor(content.length / 4));
        // Treat the uploaded small segments as final, so that a slow bucket receives new lines instead of repeats.
        await this.#save({ ...cursor, sealed: cursor.uploaded });
      }
      throw error;
    }
    this.#lastKey = key;
    if (performance.now() - startedAt < FAST_UPLOAD_MS)
      this.#segmentBytes = Math.min(AUDIT_SEGMENT_BYTES, Math.max(this.#segmentBytes, 2 * content.length));
  }

  /** Returns a cursor that points into one of the files, or undefined if nothing has been written yet. */
  async #locate(files: readonly SpoolFile[]): Promise<Cursor | undefined> {
    const { bucket, path, service, instance, onLost } = this.#options;
    const cursor = (this.#cursor ??= await this.#load());
    const [oldest] = files;
    if (oldest === undefined) return undefined;
    if (cursor === undefined) {
      const log = `${service}_${instance}_${randomBytes(4).toString('hex')}`;
      return this.#save(startOf(oldest, { location: bucket.location, log, file: 0 }));
    }
    if (files.some(({ fingerprint, size }) => fingerprint === cursor.fingerprint && size >= cursor.uploaded))
      return cursor;
    onLost(`part of the audit log ${path} was rotated away, removed or truncated before its upload was confirmed`);
    return this.#save(startOf(oldest, cursor));
  }

  /** Lists the files that have content, oldest first. */
  async #listFiles(): Promise<readonly SpoolFile[]> {
    const { path, committedBytes } = this.#options;
    // Inspect the current file before listing the rotated ones. A concurrent rotation can then list a file twice, but
    // never skip it.
    const current = await describeFile(path, committedBytes());
    const rotated = new Map<string, SpoolFile | undefined>();
    for (const name of await listRotatedFiles(path))
      rotated.set(name, this.#rotated.get(name) ?? (await describeFile(name)));
    this.#rotated = rotated;
    const files = [...rotated.values(), current].filter((file) => file !== undefined);
    return files.filter((file, index) => files.findIndex((other) => other.fingerprint === file.fingerprint) === index);
  }

  /** Reads the saved cursor. Without one, everything is uploaded again, and searches drop the duplicates. */
  async #load(): Promise<Cursor | undefined> {
    try {
      const cursor = cursorSchema.parse(JSON.parse(await readFile(this.#cursorPath, 'utf8')));
      return cursor.location === this.#options.bucket.location ? cursor : undefined;
    } catch {
      return undefined;
    }
  }

  async #save(cursor: Cursor): Promise<Cursor> {
    this.#cursor = cursor;
    try {
      await writeFile(`${this.#cursorPath}.new`, JSON.stringify(cursor), { mode: 0o600 });
      await rename(`${this.#cursorPath}.new`, this.#cursorPath);
    } catch {
      // Overwrite in place, because the directory may belong to another account or the disk may be full. Ignore a
      // failure: losing the cursor only repeats uploads.
      await writeFile(this.#cursorPath, JSON.stringify(cursor).padEnd(CURSOR_BYTES), { flag: 'r+' }).catch(
        () => undefined,
      );
    }
    return cursor;
  }
}

function startOf({ fingerprint }: SpoolFile, previous: Pick<Cursor, 'location' | 'log' | 'file'>): Cursor {
  return { ...previous, file: previous.file + 1, fingerprint, sealed: 0, uploaded: 0 };
}

/**
 * Measures the complete lines at the start of a chunk whose timestamps are in the same hour. If the chunk has no
 * newline, the whole chunk is used.
 */
function firstHourOf(chunk: Buffer): { readonly bytes: number; readonly oldestMs: number; readonly newestMs: number } {
  let [bytes, oldestMs, newestMs] = [0, Infinity, 0];
  for (const line of chunk.toString('latin1').split('\n').slice(0, -1)) {
    const atMs = auditLineTime(line);
    if (atMs >= 0) {
      if (oldestMs < Infinity && Math.floor(atMs / HOUR_MS) !== Math.floor(oldestMs / HOUR_MS)) break;
      [oldestMs, newestMs] = [Math.min(oldestMs, atMs), Math.max(newestMs, atMs)];
    }
    bytes += line.length + 1;
  }
  return { bytes: bytes || chunk.length, oldestMs: Math.min(oldestMs, newestMs), newestMs };
}

/** Returns undefined if the file is empty or no longer exists. */
async function describeFile(path: string, committedBytes?: number): Promise<SpoolFile | undefined> {
  try {
    const size = committedBytes ?? (await stat(path)).size;
    const head = await readRange(path, 0, Math.min(size, FINGERPRINT_BYTES));
    const firstLine = head.subarray(0, head.indexOf('\n') + 1 || head.length);
    const fingerprint = createHash('sha256').update(firstLine).digest('hex');
    return head.length === 0 ? undefined : { path, size, fingerprint };
  } catch (error) {
    if (errorCode(error) === 'ENOENT') return undefined;
    throw error;
  }
}

async function readRange(path: string, start: number, length: number): Promise<Buffer> {
  await using file = await open(path, constants.O_RDONLY | constants.O_NOFOLLOW);
  const { buffer, bytesRead } = await file.read(Buffer.alloc(length), 0, length, start);
  return buffer.subarray(0, bytesRead);
}

/**
 * Returns the path of the upload cursor. It is a dotfile, so that a glob for rotated files, such as `audit.*`, does not
 * match it.
 */
export function findUploadCursor(auditFile: string): string {
  return join(dirname(auditFile), `.${basename(auditFile)}.upload`);
}
