/**
 * The free space that audit logs and recordings leave on a disk, which usually holds the store too. Several processes
 * share the disk without talking to each other, so each acts at its own level of free space, in multiples of the reserve:
 *
 * | free        | what happens                                                                          |
 * |-------------|---------------------------------------------------------------------------------------|
 * | 2 and more  | a warning, which comes earlier for a large log, at up to a fifth of the disk more     |
 * | 2 to 1.5    | a log or the recordings replace their oldest files; the largest of them starts first  |
 * | 1.25        | a registry also replaces the files that a restore needs                               |
 * | 1           | visitors are only counted                                                             |
 */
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

/**
 * Returns the free space below which a log or the recordings replace their oldest files.
 *
 * @param hasCopies Whether a bucket has the files. Nothing is lost then, so they go before the warning is due.
 */
export function findDeletionLevel(disk: DiskSpace, ownBytes: number, hasCopies: boolean): number {
  return findReserveBytes(disk) * ((hasCopies ? 3 : 1.5) + Math.min(1, ownBytes / disk.totalBytes) / 2);
}

/** Like `findDeletionLevel`, for the files that a restore needs. */
export function findLastDeletionLevel(disk: DiskSpace): number {
  return findReserveBytes(disk) * 1.25;
}

/** @param ownBytes The size of the files that a lack of space would cause to be lost. */
export function isDiskLow(disk: DiskSpace, ownBytes = 0): boolean {
  return disk.freeBytes < 2 * findReserveBytes(disk) + Math.min(ownBytes, disk.totalBytes / 5);
}

export function formatMebibytes(bytes: number): string {
  return `${Math.floor(bytes / MIB)} MiB`;
}

/**
 * Returns a warning with its remedy if the disk of an audit file is low on space.
 *
 * @param ownBytes The size of the log, if a lack of space would cause its oldest events to be lost.
 */
export function describeLowDisk(file: string, disk = measureDisk(file), ownBytes?: number): string | undefined {
  if (disk === undefined || !isDiskLow(disk, ownBytes)) return undefined;
  const problem = `the disk that holds ${file} has only ${formatMebibytes(disk.freeBytes)} free`;
  if (ownBytes === undefined)
    return `${problem}, and below ${formatMebibytes(findReserveBytes(disk))} visitors are logged only as totals; free space on that disk`;
  return `${problem}, and below ${formatMebibytes(findDeletionLevel(disk, ownBytes, false))} the oldest events are deleted; enlarge that disk, free space on it, or set audit.maxBytes`;
}
