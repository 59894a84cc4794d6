import { randomUUID } from 'node:crypto';
import { accessSync, constants, rmSync, statfsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { errorCode } from '@xylem/base';

/**
 * Free space below which a test write is needed to tell whether the disk is full, because the root user may still be
 * able to write to reserved blocks.
 */
const LOW_BYTES = 16 * 1024 * 1024;
const TEST_WRITE_BYTES = 64 * 1024;

/** Returns why a directory's file system rejects writes, such as `is full`, or undefined if no problem is found. */
export function diskProblem(directory: string): string | undefined {
  try {
    accessSync(directory, constants.W_OK);
    const { bavail, bsize, files, ffree } = statfsSync(directory);
    if (bavail * bsize < LOW_BYTES || (files > 0 && ffree === 0)) testWrite(directory);
    return undefined;
  } catch (error) {
    const code = errorCode(error);
    if (code === 'ENOSPC' || code === 'EDQUOT') return 'is full';
    return code === 'EROFS' ? 'is read-only' : undefined;
  }
}

function testWrite(directory: string): void {
  const path = join(directory, `.write-test-${randomUUID()}`);
  try {
    writeFileSync(path, Buffer.alloc(TEST_WRITE_BYTES, 1), { flag: 'wx', mode: 0o600 });
  } finally {
    rmSync(path, { force: true });
  }
}
