import { createHash } from 'node:crypto';
import { buffer } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import { createGunzip, createGzip } from 'node:zlib';
import { errorMessage } from '@xylem/base';
import { STORE_FORMAT } from '@xylem/store';
import type { Snapshot, SnapshotRecord } from '@xylem/store';
import * as z from 'zod';

/**
 * A backup file is gzip-compressed JSON lines: a header, one line per record, and a trailer. The trailer holds the
 * number of records and the SHA-256 of all preceding lines.
 */
const ARCHIVE_VERSION = 1;
/** Maximum line length. It fits the largest record even if every character is escaped. */
const MAX_LINE_BYTES = 16 * 1024 * 1024;
const PIECE_BYTES = 256 * 1024;
const NEWLINE = 0x0a;

const versions = z.object({ xylemBackup: z.int().positive(), storeFormat: z.int().positive() });
const header = z.object({
  release: z.string(),
  createdAtMs: z.int().positive(),
  revision: z.string().regex(/^\d{1,18}$/),
  domain: z.string(),
  registry: z.string(),
  /** The registries that shared the store. A restore needs the audit log of each. */
  registries: z.array(z.string()).optional(),
  server: z.object({ directory: z.string(), registry: z.string(), rootProxy: z.string() }).optional(),
});
const record = z.strictObject({
  key: z.string().startsWith('/xylem/'),
  value: z.string(),
  ttlMs: z.int().nonnegative().optional(),
});
const trailer = z.strictObject({ records: z.int(), sha256: z.string() });

/** The contents of a backup file. `server` is the directory and the two configuration files of `xylem server`. */
export interface Backup extends Snapshot, Readonly<Omit<z.output<typeof header>, 'revision'>> {
  readonly storeFormat: number;
}

/** A backup cannot be made, read or restored. The message is one line and names the remedy. */
export class BackupError extends Error {
  constructor(message: string, options?: ErrorOptions) {
    super(message, options);
    this.name = 'BackupError';
  }
}

export async function encodeBackup(backup: Backup): Promise<Buffer> {
  const gzip = createGzip();
  const [bytes] = await Promise.all([buffer(gzip), pipeline(splitIntoChunks(backup), gzip)]);
  return bytes;
}

function* splitIntoChunks({ records, revision, ...metadata }: Backup): Generator<string> {
  const hash = createHash('sha256');
  let piece = `${JSON.stringify({ xylemBackup: ARCHIVE_VERSION, ...metadata, revision: String(revision) })}\n`;
  for (const each of records) {
    piece += `${JSON.stringify(each)}\n`;
    if (piece.length < PIECE_BYTES) continue;
    hash.update(piece);
    yield piece;
    piece = '';
  }
  yield `${piece}${JSON.stringify({ records: records.length, sha256: hash.update(piece).digest('hex') })}\n`;
}

/**
 * Reads and verifies a whole backup. Rejects with a BackupError.
 *
 * @param name The file name to use in error messages.
 */
export async function decodeBackup(bytes: Uint8Array, name: string): Promise<Backup> {
  if (bytes[0] !== 0x1f || bytes[1] !== 0x8b) throw notABackup(name);
  try {
    return await parse(readLines(bytes), name);
  } catch (error) {
    if (error instanceof BackupError) throw error;
    // Hide parser error messages, because they quote the backup's contents, which are secret.
    const isParser = error instanceof SyntaxError || error instanceof z.ZodError;
    throw corruptBackupError(name, isParser ? 'invalid line' : errorMessage(error));
  }
}

export function corruptBackupError(name: string, detail: string): BackupError {
  return new BackupError(`${name} is truncated or corrupt (${detail}); copy it again, or use another backup`);
}

function notABackup(name: string): BackupError {
  return new BackupError(`${name} is not a Xylem backup; use a file created by xylem backup`);
}

async function parse(lines: AsyncIterable<Buffer>, name: string): Promise<Backup> {
  const hash = createHash('sha256');
  const records: SnapshotRecord[] = [];
  let metadata: Omit<Backup, 'records'> | undefined;
  let end: z.output<typeof trailer> | undefined;
  for await (const line of lines) {
    if (end !== undefined) throw corruptBackupError(name, 'data follows the trailer');
    if (metadata === undefined) metadata = parseHeader(line.toString(), name);
    else {
      const parsed = z.union([record, trailer]).parse(JSON.parse(line.toString()));
      if ('key' in parsed) records.push(parsed);
      else end = parsed;
    }
    if (end === undefined) hash.update(line);
  }
  if (metadata === undefined || end === undefined) throw corruptBackupError(name, 'the trailer is missing');
  if (end.records !== records.length || end.sha256 !== hash.digest('hex'))
    throw corruptBackupError(name, 'checksum mismatch');
  return { ...metadata, records };
}

function parseHeader(line: string, name: string): Omit<Backup, 'records'> {
  if (!line.startsWith('{"xylemBackup":')) throw notABackup(name);
  const json: unknown = JSON.parse(line);
  const { xylemBackup, storeFormat } = versions.parse(json);
  if (xylemBackup > ARCHIVE_VERSION || storeFormat > STORE_FORMAT) {
    throw new BackupError(
      `${name} has store format ${storeFormat} in archive version ${xylemBackup}, but this release supports up to ` +
        `format ${STORE_FORMAT} and version ${ARCHIVE_VERSION}; upgrade Xylem`,
    );
  }
  const metadata = header.parse(json);
  return { ...metadata, storeFormat, revision: BigInt(metadata.revision) };
}

/** Decompresses a backup and yields its lines, each including the trailing newline. */
async function* readLines(compressed: Uint8Array): AsyncGenerator<Buffer> {
  const chunks: AsyncIterable<Buffer> = createGunzip({ chunkSize: PIECE_BYTES }).end(compressed);
  let rest = Buffer.alloc(0);
  for await (const chunk of chunks) {
    rest = Buffer.concat([rest, chunk]);
    for (let at = rest.indexOf(NEWLINE); at !== -1; at = rest.indexOf(NEWLINE)) {
      yield rest.subarray(0, at + 1);
      rest = rest.subarray(at + 1);
    }
    if (rest.length > MAX_LINE_BYTES) throw new Error('a line is too long');
  }
  if (rest.length > 0) yield rest;
}
