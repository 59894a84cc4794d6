/** Warns before a lack of space costs the audit events that a restore needs. */
import {
  findLastDeletionLevel,
  formatMebibytes,
  isDiskLow,
  listRotatedFiles,
  measureDisk,
  parseRotationTime,
} from '@xylem/audit';
import type { RegistrySettings } from '../../config.ts';

const MIN_NEEDED_MS = 30 * 86_400_000;

/** Returns the age of the oldest backup that is likely to be restored. */
export function findNeededLogAge({ backup }: Pick<RegistrySettings, 'backup'>): number {
  return Math.max(MIN_NEEDED_MS, backup === undefined ? 0 : (backup.keep + 1) * backup.intervalMs);
}

/** Returns a warning if the disk is low on space, and the log has no older file to delete first. */
export async function describeShortLog(
  settings: Pick<RegistrySettings, 'audit' | 'backup'>,
  measure = measureDisk,
): Promise<string | undefined> {
  const { file, maxBytes } = settings.audit;
  const disk = file === undefined || maxBytes !== undefined ? undefined : measure(file);
  if (file === undefined || disk === undefined || !isDiskLow(disk)) return undefined;
  const [oldest] = await listRotatedFiles(file).catch(() => []);
  if (oldest === undefined || parseRotationTime(oldest) < Date.now() - findNeededLogAge(settings)) return undefined;
  const level = formatMebibytes(findLastDeletionLevel(disk));
  return `below ${level} of free space, ${oldest} is deleted although a restore of an older backup needs it; enlarge that disk, or free space on it`;
}
