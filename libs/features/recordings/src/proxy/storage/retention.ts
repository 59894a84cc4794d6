/** Decides which recordings a root proxy deletes to stay within its limits. */
import type { Amount, Limits } from './capacity.ts';
import { isOwnedBy } from './ownership.ts';

/** The fields of a recording on which quota and retention decisions depend. */
export interface RetainedRecording {
  readonly user: string;
  readonly userId?: string | undefined;
  /** The site of the agent that sent the recording. Undefined if this root proxy made the recording. */
  readonly site?: string | undefined;
  readonly isDatabase?: boolean | undefined;
  readonly startedAtMs: number;
  readonly bytes: number;
  /** Whether the bucket has a complete copy. */
  readonly isUploaded: boolean;
}

/**
 * Age below which a recording counts as recent, long enough to cover a long weekend. Users cannot evict their recent
 * recordings by producing more output.
 */
const RECENT_MS = 3 * 86_400_000;

/**
 * The fraction of the storage that one user's recent recordings may use. Applies separately to database and other
 * sessions.
 */
const USER_SHARE = 0.25;
/** The fraction of the storage that the recent recordings from one site's agents may use. */
const SITE_SHARE = 0.5;
/**
 * Database sessions and other sessions share a site's quota. When the quota is checked for one kind, the other kind's
 * usage is capped at this fraction of the quota. This is also the fraction of the total storage that recent database
 * recordings may use.
 */
const KIND_SHARE = 0.75;
/**
 * When the storage is full, a site that uses more than this fraction can make room only by deleting its own recordings,
 * or recordings that have been uploaded.
 */
const DISPLACING_SHARE = 0.25;

/** Thrown when one user or site has exhausted its recording quota. Other users and sites can still record. */
export class QuotaError extends Error {}

/** The total size and count of a set of recordings. Size and count are limited separately. */
class Usage {
  bytes = 0;
  recordings = 0;

  add(bytes: number, recordings: number = 1): this {
    this.bytes += bytes;
    this.recordings += recordings;
    return this;
  }

  /** Adds another usage, capped at `share` of the storage limits. */
  addUpTo({ bytes, recordings }: Usage, share: number, limits: Limits): this {
    return this.add(Math.min(bytes, share * limits.bytes), Math.min(recordings, share * limits.recordings));
  }

  shareOf(limits: Limits): number {
    return Math.max(this.bytes / limits.bytes, this.recordings / limits.recordings);
  }

  suggestRemedy(limits: Limits): string {
    return this.recordings / limits.recordings > this.bytes / limits.bytes
      ? ` with ${this.recordings} recordings; an administrator can configure a bucket, or move finished recordings out of recordings.dir`
      : `; an administrator can ${limits.remedy}`;
  }
}

/**
 * Throws a QuotaError if the user's or site's recent recordings leave no room for `needed`, which is a byte count or
 * one new recording. Uploaded recordings do not count, because their local copies can be deleted without loss.
 */
export function assertQuota(
  kept: Iterable<RetainedRecording>,
  { user, userId, site, isDatabase = false }: Pick<RetainedRecording, 'user' | 'userId' | 'site' | 'isDatabase'>,
  needed: number | 'recording',
  limits: Limits,
): void {
  const owner = { user, userId, userCreatedAtMs: 0 };
  const [ofKind, ofSite, ofUser, ofSiteOtherKind] = [new Usage(), new Usage(), new Usage(), new Usage()];
  const elsewhere = new Map<string, Usage>();
  const since = Date.now() - RECENT_MS;
  for (const entry of kept) {
    if (entry.isUploaded || entry.startedAtMs <= since) continue;
    const isSameKind = (entry.isDatabase === true) === isDatabase;
    if (isSameKind) ofKind.add(entry.bytes);
    if (entry.site === site) (isSameKind ? ofSite : ofSiteOtherKind).add(entry.bytes);
    if (!isSameKind || !isOwnedBy(entry, owner)) continue;
    if (entry.site === undefined || entry.site === site) ofUser.add(entry.bytes);
    else elsewhere.set(entry.site, (elsewhere.get(entry.site) ?? new Usage()).add(entry.bytes));
  }
  const check = (usage: Usage, share: number, problem: string): void => {
    const bytes = usage.bytes + (needed === 'recording' ? limits.bytes / limits.recordings : needed);
    if (bytes > share * limits.bytes || (needed === 'recording' && usage.recordings >= share * limits.recordings))
      throw new QuotaError(problem + usage.suggestRemedy(limits));
  };
  const sessions = `${isDatabase ? 'database ' : ''}sessions of the last three days`;
  ofSite.addUpTo(ofSiteOtherKind, SITE_SHARE * KIND_SHARE, limits);
  if (site !== undefined) check(ofSite, SITE_SHARE, `the ${sessions} at site ${site} have used up its recording quota`);
  if (isDatabase) check(ofKind, KIND_SHARE, `the ${sessions} have used up the recording quota of all databases`);
  // An agent can attribute recordings to any user, so the usage at each of the other sites is capped at half of the
  // user's quota.
  for (const used of elsewhere.values()) ofUser.addUpTo(used, USER_SHARE / 2, limits);
  check(ofUser, USER_SHARE, `your ${sessions} have used up your recording quota`);
}

export interface QuotaUsage {
  /** Whose quota this is, such as `user bob` or `site berlin`. */
  readonly holder: string;
  /** The used fraction of the quota. It is an upper bound if the usage spans several sites or kinds of session. */
  readonly fraction: number;
  readonly remedy: string;
}

export function listQuotaUsage(kept: Iterable<RetainedRecording>, limits: Limits): readonly QuotaUsage[] {
  const recent = [...kept].filter((entry) => !entry.isUploaded && isRecent(entry));
  const measure = (share: number, holderOf: (entry: RetainedRecording) => string | undefined): QuotaUsage[] =>
    [...Map.groupBy(recent, holderOf)].flatMap(([holder, entries]) => {
      const usage = entries.reduce((sum, { bytes }) => sum.add(bytes), new Usage());
      return holder === undefined
        ? []
        : { holder, fraction: usage.shareOf(limits) / share, remedy: usage.suggestRemedy(limits) };
    });
  return [
    ...measure(USER_SHARE, ({ user, isDatabase }) => `user ${user}${isDatabase === true ? ' on databases' : ''}`),
    ...measure(SITE_SHARE, ({ site }) => site && `site ${site}`),
    ...measure(KIND_SHARE, ({ isDatabase }) => (isDatabase === true ? 'all databases' : undefined)),
  ];
}

export function isRecent({ startedAtMs }: RetainedRecording): boolean {
  return Date.now() - startedAtMs < RECENT_MS;
}

/** Returns a recording's cost in bytes: its size, plus a fixed charge for using one of the limited slots. */
function chargeOf({ bytes }: RetainedRecording, limits: Limits): number {
  return bytes + limits.bytes / limits.recordings;
}

/**
 * Selects the recordings to delete. Recordings older than RECENT_MS go first, starting with the oldest recording of the
 * user who uses the most storage. Returns undefined if not enough can be deleted.
 *
 * @param kept Recordings by ID, oldest first.
 * @param site Set if an agent of this site needs the room. Recent recordings are then deleted only if they have been
 * uploaded.
 */
export function selectExpired<Entry extends RetainedRecording>(
  kept: ReadonlyMap<string, Entry>,
  mayDelete: (entry: Entry) => boolean,
  excess: Amount,
  limits: Limits,
  site?: string,
): ReadonlyMap<string, Entry> | undefined {
  const charges = new Map<string, number>();
  const chargeTo = (user: string): number => charges.get(user) ?? 0;
  let ofSite = 0;
  for (const entry of kept.values()) {
    charges.set(entry.user, chargeTo(entry.user) + chargeOf(entry, limits));
    if (entry.site === site) ofSite += chargeOf(entry, limits);
  }
  const mayDisplace = (entry: Entry): boolean =>
    site === undefined ||
    entry.isUploaded ||
    (!isRecent(entry) && (entry.site === site || ofSite <= limits.bytes * DISPLACING_SHARE));
  const byUser = Map.groupBy(
    [...kept].filter(([, entry]) => mayDelete(entry) && mayDisplace(entry)),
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
    charges.set(entry.user, chargeTo(entry.user) - chargeOf(entry, limits));
    expired.set(id, entry);
    freed += entry.bytes;
  }
  return expired;
}
