/** Decides when the next scheduled backup is due, and which backups are deleted. Times are in milliseconds. */
import type { BackupSettings } from '../config/backup-settings.ts';

type Schedule = Pick<BackupSettings, 'intervalMs' | 'keep'>;

const FIRST_GAP_MS = 5 * 60_000;
/** File names hold whole seconds. */
const NAME_PRECISION_MS = 1_000;

/**
 * The gap between backups starts short and doubles up to the interval, because a new deployment changes most in its
 * first hours.
 *
 * @param times When the existing backups were taken, oldest first.
 */
export function findDueTime(times: readonly number[], { intervalMs, keep }: Schedule): number {
  const [oldest, newest] = [times[0], times.at(-1)];
  if (oldest === undefined || newest === undefined) return 0;
  return newest + (keep === 1 ? intervalMs : Math.min(intervalMs, Math.max(FIRST_GAP_MS, newest - oldest)));
}

/**
 * Returns the backups beyond `keep`. Those that were taken early go first, so that a burst of backups cannot push out
 * the regular ones. The newest always stays.
 *
 * @param backups Oldest first.
 */
export function listSurplus<Each extends { readonly atMs: number }>(
  backups: readonly Each[],
  { intervalMs, keep }: Schedule,
): readonly Each[] {
  const early: Each[] = [];
  const regular: Each[] = [];
  for (const each of backups.slice(0, -1)) {
    const gapMs = each.atMs - (regular.at(-1)?.atMs ?? -Infinity);
    (gapMs <= intervalMs - NAME_PRECISION_MS ? early : regular).push(each);
  }
  return [...early, ...regular].slice(0, Math.max(0, backups.length - keep));
}
