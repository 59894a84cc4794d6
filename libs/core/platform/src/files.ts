/** Atomic and durable file replacement. */
import { closeSync, fsyncSync, openSync, renameSync } from 'node:fs';
import { THIS_SYSTEM } from './config.ts';

const RENAME_ATTEMPTS = 40;
const RENAME_RETRY_MS = 50;
/** The errors with which Windows refuses to replace a file that another process has open. */
const IN_USE: ReadonlySet<unknown> = new Set(['EPERM', 'EACCES', 'EBUSY']);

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
  const descriptor = openSync(path, 'r');
  try {
    fsyncSync(descriptor);
  } finally {
    closeSync(descriptor);
  }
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
