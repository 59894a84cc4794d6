import { closeSync, openSync, readSync, rmSync, statSync } from 'node:fs';
import { DatabaseSync } from 'node:sqlite';
import { pathToFileURL } from 'node:url';
import { StoreFormatError } from '../format.ts';

/** The store file is unusable and was left unchanged. The message names the file and the remedy. */
export class StoreFileError extends Error {}

/** The store file is open in this process or in another one. */
export class StoreFileInUseError extends StoreFileError {}

/** The contents of the store file are damaged. */
export class StoreFileDamagedError extends StoreFileError {}

/** The SQLite application ID ("xylm"), which distinguishes a store from other databases. */
export const APPLICATION_ID = 0x78796c6d;
export const SCHEMA_VERSION = 1;

const SQLITE_MAGIC = 'SQLite format 3\0';
const USER_VERSION_OFFSET = 60;
const APPLICATION_ID_OFFSET = 68;
const HEADER_BYTES = 100;

const SQLITE_BUSY = 5;
const SQLITE_READONLY = 8;
const SQLITE_IOERR = 10;
const SQLITE_CORRUPT = 11;
const SQLITE_FULL = 13;
const SQLITE_CANTOPEN = 14;
const SQLITE_NOTADB = 26;
/** SQLite's extended result code for a failure to enlarge the write-ahead log's index. */
const SQLITE_IOERR_SHMSIZE = 4_874;

/** Throws a StoreFileError unless the file is an intact store with a supported schema. Never modifies the file. */
export function checkStoreFile(path: string): void {
  checkHeader(path);
  checkPages(path);
}

/** Reads the header without SQLite, which would create auxiliary files next to an unrelated database. */
export function checkHeader(path: string): void {
  const header = Buffer.alloc(HEADER_BYTES);
  const descriptor = openSync(path, 'r');
  try {
    readSync(descriptor, header, 0, HEADER_BYTES, 0);
  } finally {
    closeSync(descriptor);
  }
  const isSqlite = header.toString('latin1', 0, SQLITE_MAGIC.length) === SQLITE_MAGIC;
  if (!isSqlite || header.readUInt32BE(APPLICATION_ID_OFFSET) !== APPLICATION_ID) {
    throw new StoreFileError(`${path} is not a Xylem store; move it, or use a different data directory`);
  }
  const version = header.readUInt32BE(USER_VERSION_OFFSET);
  if (version > SCHEMA_VERSION) {
    throw new StoreFileError(
      `${path} has schema ${version}, but this release supports only ${SCHEMA_VERSION}; start the newer Xylem that wrote it`,
    );
  }
}

/**
 * Checks integrity over a read-only connection. If there is no write-ahead log, `immutable` stops SQLite from creating
 * one. If a killed process left a log, SQLite creates an index file for the log, and this function removes that index
 * afterwards.
 */
function checkPages(path: string): void {
  const location = pathToFileURL(path);
  const index = `${path}-shm`;
  const hadIndex = fileExists(index);
  if (!fileExists(`${path}-wal`)) location.searchParams.set('immutable', '1');
  const database = new DatabaseSync(location, { readOnly: true });
  try {
    checkIntegrity(path, database);
  } finally {
    database.close();
    if (!hadIndex) rmSync(index, { force: true });
  }
}

export function checkIntegrity(path: string, database: DatabaseSync): void {
  const result = database.prepare('PRAGMA quick_check(1)').get();
  if (result?.['quick_check'] !== 'ok') throw corruptFileError(path, String(result?.['quick_check']));
}

export function fileExists(path: string): boolean {
  return statSync(path, { throwIfNoEntry: false }) !== undefined;
}

export function corruptFileError(path: string, what: string): StoreFileError {
  const oneLine = what.replaceAll(/\s+/g, ' ').replace('*** in database main *** ', '');
  return new StoreFileDamagedError(
    `${path} is damaged (${oneLine}); restore it from a backup, or move it away to start with an empty store`,
  );
}

export function inUseError(path: string, cause?: unknown): StoreFileError {
  const message = `${path} is in use by another process; stop it, or use a different data directory`;
  return new StoreFileInUseError(message, { cause });
}

/** Converts any error from accessing the file to a StoreFileError with a remedy. */
export function toStoreFileError(path: string, error: unknown): StoreFileError {
  if (error instanceof StoreFileError) return error;
  if (error instanceof StoreFormatError) return new StoreFileError(error.message, { cause: error });
  if (error instanceof RangeError) return corruptFileError(path, error.message);
  const { code, message } = describe(error);
  const cause = { cause: error };
  switch (code) {
    case SQLITE_BUSY:
      return inUseError(path, error);
    case SQLITE_CORRUPT:
    case SQLITE_NOTADB:
      return corruptFileError(path, message);
    case SQLITE_CANTOPEN:
    case 'EACCES':
    case 'EPERM':
      return new StoreFileError(
        `${path} cannot be opened for reading and writing; check its owner and permissions`,
        cause,
      );
    case SQLITE_READONLY:
    case SQLITE_IOERR:
    case SQLITE_FULL:
    case 'ENOSPC':
    case 'EROFS':
      return new StoreFileError(
        isDiskFull(error)
          ? `the disk that holds ${path} is full; free space on that disk`
          : `${path} cannot be written (${message}); check that the file and its disk are writable, and that the disk has space`,
        cause,
      );
    default:
      return new StoreFileError(
        `${path} cannot be used (${message}); repair the data directory or use a different one`,
        cause,
      );
  }
}

/** Whether an error, or one of its causes, means that a disk or a quota is full. */
export function isDiskFull(error: unknown): boolean {
  if (!(error instanceof Error)) return false;
  const { code } = describe(error);
  if (code === SQLITE_FULL || code === 'ENOSPC' || code === 'EDQUOT') return true;
  return ('errcode' in error && error.errcode === SQLITE_IOERR_SHMSIZE) || isDiskFull(error.cause);
}

/** SQLite's primary result code, or the system's error name. */
function describe(error: unknown): { readonly code: number | string | undefined; readonly message: string } {
  if (!(error instanceof Error)) return { code: undefined, message: String(error) };
  const message = error.message.split('\n', 1)[0] ?? '';
  if ('errcode' in error && typeof error.errcode === 'number') return { code: error.errcode & 0xff, message };
  if ('code' in error && typeof error.code === 'string') return { code: error.code, message };
  return { code: undefined, message };
}
