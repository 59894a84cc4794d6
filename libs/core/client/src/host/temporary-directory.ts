import { accessSync, constants } from 'node:fs';
import { tmpdir } from 'node:os';
import { CommandError, STATUS } from '../terminal/exit.ts';

/** Returns where to create temporary files. TMPDIR may be stale, or inherited from another account. */
export function findTemporaryDirectory(isSuitable: (directory: string) => boolean = () => true): string {
  const candidates = process.platform === 'win32' ? [tmpdir()] : [...new Set([tmpdir(), '/tmp'])].filter(isSuitable);
  const found = candidates.find(isWritable);
  if (found !== undefined) return found;
  const name = process.platform === 'win32' ? 'TEMP' : 'TMPDIR';
  throw new CommandError(
    STATUS.failed,
    `cannot create temporary files in ${candidates.join(' or ')}; set ${name} to a writable directory with a short path`,
  );
}

function isWritable(directory: string): boolean {
  try {
    accessSync(directory, constants.W_OK | constants.X_OK);
    return true;
  } catch {
    return false;
  }
}
