/**
 * Divides the CA's rate limits, so that publications leave enough for the server and its apps, and each user leaves
 * enough for other users. It performs no I/O.
 */
import { formatExpiry } from '@xylem/policy';
import type { AcmeCharge } from './records.ts';
import { HOUR_MS, WEEK_MS, recentAcmeOrders } from './schedule.ts';
import type { AcmeState } from './schedule.ts';

/** Publications cause no order once the week has this many. The rest is reserved for the server and its apps. */
const MAX_ORDERS_FOR_PUBLICATIONS = 30;
/** A failed order issues no certificate, but Let's Encrypt allows an account only 300 orders in three hours. */
const MAX_FAILED_ORDERS_PER_HOUR = 6;

export interface AcmeQuotaState extends AcmeState {
  /** The user who has published each host name. Names of the server and of apps are absent. */
  readonly publishers: ReadonlyMap<string, string>;
  readonly charges: readonly AcmeCharge[];
}

/**
 * Sorts host names round-robin: each user's oldest, then each user's second, and so on. If a certificate has no room for
 * all, the users with the most names lose their newest.
 */
export function interleaveByUser(
  oldestFirst: readonly { readonly at: string; readonly user: string }[],
): readonly string[] {
  const counts = new Map<string, number>();
  const turns = oldestFirst.map(({ at, user }) => {
    const turn = counts.get(user) ?? 0;
    counts.set(user, turn + 1);
    return { at, turn };
  });
  return turns.sort((a, b) => a.turn - b.turn).map(({ at }) => at);
}

/**
 * Returns why and until when a user's publications may cause no order, or undefined if they may now. A user may order
 * while more orders remain than the user has had, and so never takes more than half of what the others leave.
 */
export function findPublisherWait(
  { certificate, charges }: Pick<AcmeQuotaState, 'certificate' | 'charges'>,
  user: string,
  now: number,
): { readonly cause: string; readonly untilMs: number } | undefined {
  const own = charges.filter((charge) => charge.user === user);
  const findCause = (atMs: number): string | undefined => {
    const recent = pruneCharges(own, atMs);
    const failed = recent.filter(({ hasFailed }) => hasFailed).length;
    const [issued, all] = [recent.length - failed, recentAcmeOrders(certificate, atMs).length];
    if (issued >= MAX_ORDERS_FOR_PUBLICATIONS - all)
      return `${all} certificates were ordered in the last week, ${issued} of them for ${user}, and the rest of the CA's weekly limit is reserved for others`;
    if (failed < MAX_FAILED_ORDERS_PER_HOUR) return undefined;
    return `${failed} orders for the host names of ${user} failed in the last hour`;
  };
  const cause = findCause(now);
  if (cause === undefined) return undefined;
  const ends = [...recentAcmeOrders(certificate, now).map((atMs) => atMs + WEEK_MS), ...own.map(findChargeEnd)];
  return { cause, untilMs: Math.min(...ends.filter((atMs) => atMs > now && findCause(atMs) === undefined)) };
}

/** Returns the state without the changes to the certificate that users without remaining quota have asked for. */
export function withoutWaitingPublishers(state: AcmeQuotaState, now: number): AcmeQuotaState {
  const { wanted, excluded = [], certificate, publishers } = state;
  const waiting = new Set(new Set(publishers.values()).values().filter((user) => findPublisherWait(state, user, now)));
  const mayOrder = (name: string): boolean => !waiting.has(publishers.get(name) ?? '');
  return {
    ...state,
    wanted: wanted.filter((name) => mayOrder(name) || certificate?.names.includes(name) === true),
    excluded: excluded.filter(mayOrder),
  };
}

/** Returns those of the names that are published, and that the current certificate lacks. */
export function listNewPublished({ certificate, publishers }: AcmeQuotaState, names: readonly string[]): string[] {
  return names.filter((name) => publishers.has(name) && certificate?.names.includes(name) !== true);
}

/** Returns the charges after an order that has added or removed `names`, or that has failed because of them. */
export function addCharges(
  { charges, publishers }: AcmeQuotaState,
  names: readonly string[],
  charge: Omit<AcmeCharge, 'user'>,
): readonly AcmeCharge[] {
  const users = new Set(names.flatMap((name) => publishers.get(name) ?? []));
  return [...pruneCharges(charges, charge.atMs), ...users.values().map((user) => ({ ...charge, user }))];
}

export function formatWaitEnd(untilMs: number): string {
  return formatExpiry(Math.ceil(untilMs / 60_000) * 60_000);
}

function findChargeEnd({ atMs, hasFailed }: AcmeCharge): number {
  return atMs + (hasFailed ? HOUR_MS : WEEK_MS);
}

function pruneCharges(charges: readonly AcmeCharge[], now: number): readonly AcmeCharge[] {
  return charges.filter((charge) => findChargeEnd(charge) > now);
}
