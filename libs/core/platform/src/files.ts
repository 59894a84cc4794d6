/** Atomic and durable file replacement, and reading of optional files. */
import { closeSync, fsyncSync, mkdirSync, openSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { mkdir, open } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import { THIS_SYSTEM } from './config.ts';

const RENAME_ATTEMPTS = 40;
const RENAME_RETRY_MS = 50;
/** The errors with which Windows refuses to replace a file that another process has open. */
const IN_USE: ReadonlySet<unknown> = new Set(['EPERM', 'EACCES', 'EBUSY']);
/**
 * The errors from syncing a directory that is writable but not readable, or whose file system cannot sync directories.
 */
const CANNOT_SYNC: ReadonlySet<unknown> = new Set(['EACCES', 'EINVAL', 'ENOTSUP']);

/** Reports whether every user can create symbolic links. Windows requires a privilege or developer mode. */
export function canUseSymlinks(system = THIS_SYSTEM): boolean {
  return system.platform !== 'win32';
}

/**
 * Syncs a directory, so that files created or renamed in it survive a power failure. Does nothing on Windows, which
 * cannot sync a directory. NTFS journals renames, so a power failure there leaves either the old or the new file.
 */
export function syncDirectory(path: string, system = THIS_SYSTEM): void {
  if (system.platform === 'win32') return;
  let descriptor: number | undefined;
  try {
    descriptor = openSync(path, 'r');
    fsyncSync(descriptor);
  } catch (error) {
    throwUnlessUnsupported(error);
  } finally {
    if (descriptor !== undefined) closeSync(descriptor);
  }
}

/** Like `syncDirectory`, but does not block the event loop. */
export async function syncDirectoryAsync(path: string, system = THIS_SYSTEM): Promise<void> {
  if (system.platform === 'win32') return;
  try {
    await using directory = await open(path, 'r');
    await directory.sync();
  } catch (error) {
    throwUnlessUnsupported(error);
  }
}

function throwUnlessUnsupported(error: unknown): void {
  if (!(error instanceof Error && CANNOT_SYNC.has(Reflect.get(error, 'code')))) throw error;
}

/** Creates a directory and its missing parents, so that they survive a power failure. */
export function makeDirectory(path: string, mode = 0o777): void {
  for (const parent of listChangedParents(path, mkdirSync(path, { recursive: true, mode }))) syncDirectory(parent);
}

/** Like `makeDirectory`, but does not block the event loop. */
export async function makeDirectoryAsync(path: string, mode: number): Promise<void> {
  const firstCreated = await mkdir(path, { recursive: true, mode });
  for (const parent of listChangedParents(path, firstCreated)) await syncDirectoryAsync(parent);
}

function listChangedParents(path: string, firstCreated: string | undefined): readonly string[] {
  if (firstCreated === undefined) return [];
  const parent = dirname(resolve(path));
  return parent.startsWith(resolve(firstCreated)) ? [parent, ...listChangedParents(parent, firstCreated)] : [parent];
}

/**
 * Replaces a file atomically. The new content survives a power failure once this returns. Not safe for concurrent
 * writers.
 */
export function writeFileDurably(path: string, content: string | Buffer, mode: number): void {
  // A file that is already there would keep its mode and owner.
  rmSync(`${path}.new`, { force: true });
  writeFileSync(`${path}.new`, content, { flag: 'wx', mode, flush: true });
  replaceFile(`${path}.new`, path);
  syncDirectory(dirname(path));
}

/**
 * Renames `from` to `to` and replaces any file there. On Windows, retries for two seconds while a reader or a virus
 * scanner has either file open.
 */
export function replaceFile(from: string, to: string, system = THIS_SYSTEM, rename = renameSync): void {
  for (let attempt = 1; ; attempt += 1) {
    try {
      return rename(from, to);
    } catch (error) {
      const isInUse = system.platform === 'win32' && error instanceof Error && IN_USE.has(Reflect.get(error, 'code'));
      if (!isInUse || attempt === RENAME_ATTEMPTS) throw error;
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, RENAME_RETRY_MS);
    }
  }
}

/** Returns the text of an optional file, or an empty string if the file cannot be read for any reason. */
export function readTextOrEmpty(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return '';
  }
}
