/**
 * Edits text files that belong to another program or to the user.
 *
 * A file is overwritten in place. Renaming a new file over it would fail on a bind mount, and would lose its hard
 * links, ACL and SELinux label. The backup, which is synced first, covers a power failure during the write.
 */
import { randomUUID } from 'node:crypto';
import { chmodSync, closeSync, fchmodSync, fchownSync, fsyncSync, ftruncateSync, openSync } from 'node:fs';
import { lstatSync, readFileSync, readlinkSync, realpathSync, rmSync, statSync } from 'node:fs';
import { fstatSync, writeFileSync, writeSync } from 'node:fs';
import type { Stats } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, dirname, join, resolve } from 'node:path';
import { errorCode, errorMessage } from '@xylem/base';
import { makeDirectory, replaceFile, syncDirectory } from './files.ts';
import { decodeLosslessly } from './lossless-text.ts';

const EDIT_ATTEMPTS = 5;
const NOT_WRITABLE: ReadonlySet<unknown> = new Set(['EACCES', 'EPERM', 'EROFS']);
const REMEDIES: ReadonlyMap<unknown, string> = new Map([
  ['ENOSPC', 'free some disk space and try again'],
  ['EDQUOT', 'free some disk space and try again'],
  ['EACCES', 'check the owner and mode of the file and its directory'],
  ['EROFS', 'make the change where the file is generated, or mount it read-write'],
]);

export interface ForeignFileOptions {
  /** The mode of the file if it is created. Defaults to 0o600. Missing directories are created with mode 0o700. */
  readonly mode?: number;
  /**
   * Where to keep the previous content. Defaults to `backupPath(path)`. With `false`, or if the backup's directory is
   * not writable, a backup exists only until the edit has succeeded.
   */
  readonly backup?: string | false;
}

export interface ForeignFileEdit {
  readonly isChanged: boolean;
  /** The file that holds the previous content, if one was kept. */
  readonly backup?: string;
}

/** A file could not be read or written. The message names the file and the cause. */
export class ForeignFileError extends Error {
  /** The system's error code, such as `EACCES`. */
  readonly code: unknown;

  constructor(problem: string, cause: unknown) {
    const remedy = REMEDIES.get(errorCode(cause));
    super(`${problem}: ${errorMessage(cause)}${remedy === undefined ? '' : `; ${remedy}`}`, { cause });
    this.code = errorCode(cause);
  }
}

/** Returns where `editForeignFile` keeps the content that a file had before the latest edit. */
export function backupPath(path: string): string {
  return `${path}.xylem-backup`;
}

/** Returns the text that `editForeignFile` would pass to its callback. Throws a ForeignFileError. */
export function readForeignFile(path: string): string | undefined {
  const bytes = readBytes(path);
  return bytes === undefined ? undefined : decodeLosslessly(bytes).text;
}

/**
 * Changes a file's text, and keeps its other bytes, owner, permissions and links. Writes nothing if the text is the
 * same, and creates no empty file. Throws a ForeignFileError, or what `edit` throws.
 *
 * @param edit Receives the text, or undefined if there is no file, and returns the new text. It sees no byte order
 *   mark, and sees CRLF only in a file with mixed line endings. It is called again if another program changes the file.
 */
export function editForeignFile(
  path: string,
  edit: (text: string | undefined) => string,
  options: ForeignFileOptions = {},
): ForeignFileEdit {
  for (let attempt = 0; attempt < EDIT_ATTEMPTS; attempt += 1) {
    const before = readBytes(path);
    const { text, encode } = decodeLosslessly(before ?? Buffer.alloc(0));
    const edited = edit(before === undefined ? undefined : text);
    if (edited === text) return { isChanged: false };
    try {
      const after = encode(edited);
      const result = before === undefined ? create(path, after, options) : update(path, before, after, options);
      if (result !== undefined) return result;
    } catch (error) {
      throw error instanceof ForeignFileError ? error : new ForeignFileError(`cannot write ${path}`, error);
    }
  }
  throw new ForeignFileError(`cannot write ${path}`, new Error('another program keeps changing it; try again later'));
}

function readBytes(path: string): Buffer | undefined {
  try {
    // Reading a pipe would block.
    if (!statSync(path).isFile()) throw new Error('it is not a regular file');
    return readFileSync(path);
  } catch (error) {
    if (errorCode(error) === 'ENOENT') return undefined;
    throw new ForeignFileError(`cannot read ${path}`, error);
  }
}

/** Returns undefined if another program has created the file since it was read. */
function create(path: string, bytes: Buffer, { mode = 0o600 }: ForeignFileOptions): ForeignFileEdit | undefined {
  const target = resolveDanglingLink(path);
  makeDirectory(dirname(target), 0o700);
  try {
    writeNewFile(target, bytes, mode);
  } catch (error) {
    if (errorCode(error) === 'EEXIST') return undefined;
    throw error;
  }
  return { isChanged: true };
}

function resolveDanglingLink(path: string): string {
  const entry = lstatSync(path, { throwIfNoEntry: false });
  if (entry?.isSymbolicLink() !== true) return path;
  checkLinkOwner(entry, undefined);
  return resolveDanglingLink(resolve(realpathSync(dirname(path)), readlinkSync(path)));
}

/**
 * Throws if a symlink's owner is neither root, this user nor the target's owner. Root edits files in services'
 * directories, and a service must not be able to redirect the write to someone else's file.
 */
function checkLinkOwner(link: Stats, target: Stats | undefined): void {
  if ([0, process.geteuid?.(), target?.uid].includes(link.uid)) return;
  const problem = `it is a symbolic link owned by user ${link.uid}, who does not own its target`;
  throw new Error(`${problem}; if the link is intended, change its owner with chown -h`);
}

/** Returns undefined if another program has changed the file since it was read. */
function update(path: string, before: Buffer, after: Buffer, options: ForeignFileOptions): ForeignFileEdit | undefined {
  const backup = options.backup ?? backupPath(path);
  const entry = lstatSync(path);
  const descriptor = openForWriting(path, statSync(path));
  let disposable: string | undefined;
  try {
    const stats = fstatSync(descriptor);
    if (entry.isSymbolicLink()) checkLinkOwner(entry, stats);
    const isSameEntry = entry.isSymbolicLink() ? lstatSync(path).ctimeMs === entry.ctimeMs : entry.ino === stats.ino;
    if (!isSameEntry || !readFileSync(descriptor).equals(before)) return undefined;
    const copy = saveCopy(backup === false ? backupPath(path) : backup, before, stats);
    disposable = copy;
    // Check again, because another program may have saved the file while the copy was being synced.
    if (statSync(path).ino !== stats.ino || readBytes(path)?.equals(before) !== true) return undefined;
    try {
      overwrite(descriptor, before, after);
      if (backup === false || !copy.startsWith(backup)) return { isChanged: true };
      replaceFile(copy, backup);
      return { isChanged: true, backup };
    } catch (error) {
      if (restore(path, descriptor, before)) throw error;
      disposable = undefined;
      throw new ForeignFileError(`cannot write ${path}, which must be restored from ${copy}`, error);
    }
  } finally {
    closeSync(descriptor);
    if (disposable !== undefined) rmSync(disposable, { force: true });
  }
}

/** Writes a private copy beside the backup, or else in the temporary directory, and returns its path. */
function saveCopy(backup: string, bytes: Buffer, owner: Stats): string {
  const copy = `${backup}.${randomUUID().slice(0, 8)}`;
  try {
    writeNewFile(copy, bytes, 0o600, owner);
    return copy;
  } catch (error) {
    if (!NOT_WRITABLE.has(errorCode(error))) throw error;
    const elsewhere = join(tmpdir(), basename(copy));
    writeNewFile(elsewhere, bytes, 0o600, owner);
    return elsewhere;
  }
}

/** Another account may be able to write to the directory, so the file is changed only through its descriptor. */
function writeNewFile(path: string, bytes: Buffer, mode: number, owner?: Stats): void {
  const descriptor = openSync(path, 'wx', mode);
  try {
    writeFileSync(descriptor, bytes, { flush: true });
    // These steps are best effort: not every file system supports them, and only root can change a file's owner.
    succeeds(() => fchmodSync(descriptor, mode));
    if (owner !== undefined) succeeds(() => fchownSync(descriptor, owner.uid, owner.gid));
    succeeds(() => syncDirectory(dirname(path)));
  } catch (error) {
    rmSync(path, { force: true });
    throw error;
  } finally {
    closeSync(descriptor);
  }
}

/** Also opens the caller's own read-only file, because files with credentials often have mode 0o400. */
function openForWriting(path: string, { uid, mode }: Stats): number {
  try {
    return openSync(path, 'r+');
  } catch (error) {
    if (errorCode(error) !== 'EACCES' || uid !== process.geteuid?.()) throw error;
  }
  chmodSync(path, mode | 0o200);
  try {
    return openSync(path, 'r+');
  } finally {
    chmodSync(path, mode);
  }
}

/**
 * Grows the file first, so that a full disk is noticed before any byte is overwritten. Between the steps, the file
 * holds the old or the new text followed by blank lines.
 */
function overwrite(descriptor: number, before: Buffer, after: Buffer): void {
  const padded = Buffer.alloc(Math.max(before.length, after.length), '\n');
  if (after.length > before.length) {
    writeFrom(descriptor, padded, before.length);
    fsyncSync(descriptor);
  }
  after.copy(padded);
  writeFrom(descriptor, padded, 0);
  if (after.length < before.length) ftruncateSync(descriptor, after.length);
  fsyncSync(descriptor);
}

/**
 * Restores the file's previous content and returns whether that worked. It can fail on a full copy-on-write file
 * system.
 */
function restore(path: string, descriptor: number, before: Buffer): boolean {
  return succeeds(() => {
    ftruncateSync(descriptor, before.length);
    if (!readFileSync(path).equals(before)) writeFrom(descriptor, before, 0);
    fsyncSync(descriptor);
  });
}

function writeFrom(descriptor: number, bytes: Buffer, start: number): void {
  for (let at = start; at < bytes.length;) at += writeSync(descriptor, bytes, at, bytes.length - at, at);
}

function succeeds(action: () => void): boolean {
  try {
    action();
    return true;
  } catch {
    return false;
  }
}
