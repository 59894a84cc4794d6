/** The free space that audit events of visitors must leave on a disk, which usually holds the store too. */
import { statfsSync } from 'node:fs';
import { dirname } from 'node:path';
import { errorCode } from '@xylem/base';

export interface DiskSpace {
  readonly freeBytes: number;
  readonly totalBytes: number;
}

const MIB = 1024 * 1024;
/** The reserve is a tenth of the disk, within these bounds. */
const MIN_RESERVE_BYTES = 64 * 1024 * 1024;
const MAX_RESERVE_BYTES = 1024 * 1024 * 1024;

/** Measures the disk that holds a file. Returns undefined if the file system does not report its size. */
export function measureDisk(file: string): DiskSpace | undefined {
  try {
    const { bavail, blocks, bsize } = statfsSync(dirname(file));
    return blocks === 0 ? undefined : { freeBytes: bavail * bsize, totalBytes: blocks * bsize };
  } catch {
    return undefined;
  }
}

/** Whether a system error means that the disk is full, read-only or broken, as opposed to a mistake in a path. */
export function isDiskFault(error: unknown): boolean {
  return ['ENOSPC', 'EDQUOT', 'EROFS', 'EIO'].includes(errorCode(error) ?? '');
}

export function findReserveBytes({ totalBytes }: DiskSpace): number {
  return Math.min(MAX_RESERVE_BYTES, Math.max(MIN_RESERVE_BYTES, totalBytes / 10));
}

/** Returns a warning with its remedy if less than twice the reserve is free. */
export function describeLowDisk(file: string, disk = measureDisk(file)): string | undefined {
  if (disk === undefined || disk.freeBytes >= 2 * findReserveBytes(disk)) return undefined;
  const [free, reserve] = [disk.freeBytes, findReserveBytes(disk)].map((bytes) => Math.floor(bytes / MIB));
  return `the disk that holds ${file} has only ${free} MiB free, and below ${reserve} MiB visitors are logged only as totals; free space on that disk, or lower audit.maxBytes`;
}
