/**
 * An empty file beside a log, which says that the service has acted without writing to the log. A full disk usually
 * still has room for an empty file.
 */
import { rm, stat, writeFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import { errorCode } from '@xylem/base';
import { syncDirectoryAsync } from '@xylem/platform';
import { listRotatedFiles } from './file.ts';

export const GAP_MARK_SUFFIX = '.incomplete';

export function hasGapMark(auditFile: string): Promise<boolean> {
  return stat(auditFile + GAP_MARK_SUFFIX).then(
    () => true,
    () => false,
  );
}

/** Resolves with whether nobody can take the log for complete: the mark is on disk, or the log has no lines. */
export async function putGapMark(auditFile: string): Promise<boolean> {
  try {
    await writeFile(auditFile + GAP_MARK_SUFFIX, '', { flag: 'wx', mode: 0o600, flush: true });
    await syncDirectoryAsync(dirname(auditFile));
    return true;
  } catch (error) {
    return errorCode(error) === 'EEXIST' || !(await mayHaveLines(auditFile));
  }
}

export function removeGapMark(auditFile: string): Promise<void> {
  return rm(auditFile + GAP_MARK_SUFFIX, { force: true });
}

async function mayHaveLines(auditFile: string): Promise<boolean> {
  const mayExist = (error: unknown): boolean => !['ENOENT', 'ENOTDIR'].includes(errorCode(error) ?? '');
  return (
    (await stat(auditFile).then(({ size }) => size > 0, mayExist)) ||
    listRotatedFiles(auditFile).then(({ length }) => length > 0, mayExist)
  );
}
