/** Decides which rotated audit files are deleted. */
import { findDeletionLevel, findLastDeletionLevel } from './disk.ts';
import type { DiskSpace } from './disk.ts';

export interface RotatedFile {
  readonly path: string;
  readonly bytes: number;
}

export interface DiskRetention {
  readonly disk: DiskSpace;
  /** Set if there is a bucket. A file without a copy is never deleted. */
  readonly hasCopyOf?: ((path: string) => boolean) | undefined;
  /** Files that were rotated after this time go last. */
  readonly neededSinceMs?: number | undefined;
}

/**
 * For each new file, at most this many are deleted, unless a bucket has them. The log then shrinks as it is written, and another program that
 * fills the disk cannot wipe it.
 */
const DELETIONS_PER_ROTATION = 2;

/** Returns the time of a file's rotation, which is after its last event. */
export function parseRotationTime(path: string): number {
  return Number(path.slice(path.lastIndexOf('.') + 1));
}

/**
 * Returns the files to delete after a rotation, to keep the disk's reserve free. The newest file stays.
 *
 * @param files Oldest first.
 */
export function selectForSpace(
  files: readonly RotatedFile[],
  { disk, hasCopyOf, neededSinceMs = Infinity }: DiskRetention,
): readonly string[] {
  const ownBytes = files.reduce((sum, { bytes }) => sum + bytes, 0);
  const selected: string[] = [];
  let { freeBytes } = disk;
  for (const { path, bytes } of files
    .slice(0, -1)
    .slice(0, hasCopyOf === undefined ? DELETIONS_PER_ROTATION : undefined)) {
    const level =
      parseRotationTime(path) >= neededSinceMs
        ? findLastDeletionLevel(disk)
        : findDeletionLevel(disk, ownBytes, hasCopyOf !== undefined);
    if (freeBytes >= level || hasCopyOf?.(path) === false) break;
    selected.push(path);
    freeBytes += bytes;
  }
  return selected;
}
