/** A lock file that contains its owner's process ID, so that a lock left by a killed process can be detected. */
import { readFileSync, rmSync } from 'node:fs';
import { createKeyFile } from '@xylem/pki';

/** Reports whether a running process holds the lock. Removes a stale lock. */
export function isHeld(lock: string): boolean {
  try {
    return process.kill(Number(readFileSync(lock, 'utf8')), 0);
  } catch (error) {
    if (error instanceof Error && 'code' in error && error.code !== 'ENOENT') rmSync(lock, { force: true });
    return false;
  }
}

/** Reports whether this process got the lock. Throws a KeyFileError if the file cannot be created. */
export function tryLock(lock: string): boolean {
  return !isHeld(lock) && createKeyFile(lock, `${process.pid}\n`);
}
