/** Decides which recordings a root proxy deletes to stay within its limits. */

/** What the retention needs to know about a recording. */
export interface RetainedRecording {
  readonly user: string;
  readonly startedAtMs: number;
  readonly bytes: number;
  /** Whether the bucket has a complete copy. */
  readonly isUploaded: boolean;
}

/** By how much the limits would be exceeded. */
export interface Excess {
  readonly bytes: number;
  readonly recordings: number;
}

/** Maximum number of recordings. Each takes a few hundred bytes of memory. */
export const MAX_RECORDINGS = 10_000;
/**
 * Age below which a recording counts as recent, long enough to cover a long weekend. Users cannot evict their recent
 * recordings by producing more output.
 */
const RECENT_MS = 3 * 86_400_000;

export function isRecent({ startedAtMs }: RetainedRecording): boolean {
  return Date.now() - startedAtMs < RECENT_MS;
}

/** Returns the storage charged for a recording. There is a minimum, because even a short one uses memory. */
export function chargeOf({ bytes }: RetainedRecording, maxBytes: number): number {
  return bytes + maxBytes / MAX_RECORDINGS;
}

/**
 * Selects the recordings to delete: first those that are not recent, and among them the oldest of the user who uses the
 * most storage. Returns undefined if deleting all that may be deleted would not be enough.
 *
 * @param kept Recordings by ID, oldest first.
 */
export function selectExpired<Entry extends RetainedRecording>(
  kept: ReadonlyMap<string, Entry>,
  mayDelete: (entry: Entry) => boolean,
  excess: Excess,
  maxBytes: number,
): ReadonlyMap<string, Entry> | undefined {
  const charges = new Map<string, number>();
  const chargeTo = (user: string): number => charges.get(user) ?? 0;
  for (const entry of kept.values()) charges.set(entry.user, chargeTo(entry.user) + chargeOf(entry, maxBytes));
  const byUser = Map.groupBy(
    [...kept].filter(([, entry]) => mayDelete(entry)),
    ([, { user }]) => user,
  );
  const goesFirst = (a: Entry, b: Entry): boolean =>
    (Number(isRecent(a)) - Number(isRecent(b)) || chargeTo(b.user) - chargeTo(a.user)) < 0;
  const expired = new Map<string, Entry>();
  for (let freed = 0; freed < excess.bytes || expired.size < excess.recordings;) {
    let next: [string, Entry] | undefined;
    for (const [oldest] of byUser.values())
      if (oldest !== undefined && (next === undefined || goesFirst(oldest[1], next[1]))) next = oldest;
    if (next === undefined) return undefined;
    const [id, entry] = next;
    byUser.get(entry.user)?.shift();
    charges.set(entry.user, chargeTo(entry.user) - chargeOf(entry, maxBytes));
    expired.set(id, entry);
    freed += entry.bytes;
  }
  return expired;
}
