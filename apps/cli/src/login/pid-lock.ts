/** A lock file that holds its owner's process ID, so that a killed process does not keep it. */
import { readFileSync, rmSync } from 'node:fs';
import { createKeyFile } from '@xylem/pki';

/** Reports whether a running process holds the lock, and removes a lock that an interrupted one left. */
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
