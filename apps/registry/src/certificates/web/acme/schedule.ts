/** Decides when to order a certificate, for which names, and when to retry after a failure. It performs no I/O. */
import { backoffMs } from '@xylem/base';
import type { AcmeCertificate, AcmeFailure } from './records.ts';

export interface AcmeState {
  /** The names that the certificate should cover. The first is the web UI's main name, unless `isMainSupplied`. */
  readonly wanted: readonly string[];
  /** Whether a supplied certificate covers the main name, so that no wanted name takes precedence. */
  readonly isMainSupplied?: boolean;
  /**
   * Names that the certificate must not cover, because browsers would send requests for them over another name's
   * connection, or because a supplied certificate covers them.
   */
  readonly excluded?: readonly string[];
  readonly certificate: AcmeCertificate | undefined;
  readonly failures: readonly AcmeFailure[];
}

/** The `name` of a failure that affects the whole order. */
export const ORDER_FAILURE_NAME = '';
/** Let's Encrypt issues 50 certificates per domain per week. The remainder is reserved for renewals. */
export const MAX_ORDERS_PER_WEEK = 40;
/** Orders that only remove an excluded name may use half of that reserve. */
const MAX_ORDERS_WITH_REMOVALS = 45;

export const HOUR_MS = 3_600_000;
export const WEEK_MS = 7 * 24 * HOUR_MS;
/** Let's Encrypt allows five failed validations per name per hour. */
const FIRST_RETRY_MS = 15 * 60_000;
/** Attempts per hour that may be brought forward. The schedule itself makes at most three in an hour. */
const MAX_EARLY_RETRIES = 2;
const MAX_RETRY_MS = 24 * HOUR_MS;
/** Maximum retry delay after a failure of the main name or of the whole order. These failures block every name. */
const MAX_BLOCKING_RETRY_MS = 4 * HOUR_MS;
/** Fraction of its lifetime after which a certificate is renewed if the CA suggests no time. */
const RENEWAL_FRACTION = 2 / 3;
/**
 * The CA's renewal hint cannot postpone a renewal beyond this fraction of the lifetime, which leaves time for retries.
 */
const LATEST_HINT_FRACTION = 0.7;
/**
 * Minimum certificate age before a renewal hint applies. Without it, a CA that always asks for an immediate renewal
 * would cause an order every minute.
 */
const MIN_HINTED_AGE_MS = 3_600_000;
/** Fraction of its lifetime after which a certificate is renewed even without the main name. */
const LAST_RESORT_FRACTION = 5 / 6;
const MAX_FAILURES = 300;
const MAX_DETAIL_LENGTH = 400;

/** Returns the names to order now, or an empty list if no order is needed or allowed. */
export function planAcmeOrder(state: AcmeState, now: number): readonly string[] {
  const { wanted, excluded = [], certificate, failures } = state;
  const failureFor = (name: string): AcmeFailure | undefined => failures.find((failure) => failure.name === name);
  const isWaiting = (name: string): boolean => (failureFor(name)?.retryAtMs ?? 0) > now;
  const isCovered = (name: string): boolean => certificate?.names.includes(name) === true;
  if (isWaiting(ORDER_FAILURE_NAME)) return [];
  const ready = wanted.filter((name) => !isWaiting(name));
  const mustRemove = excluded.some((name) => isCovered(name) && !wanted.includes(name));
  const mayRemove = recentAcmeOrders(certificate, now).length < MAX_ORDERS_WITH_REMOVALS;
  const isCurrent = ready.every(isCovered) && !(mustRemove && mayRemove);
  // An obsolete name that is not `excluded` is dropped only at the next renewal, because CAs rate-limit issuance.
  if (ready.length === 0 || (!isRenewalDue(certificate, now) && isCurrent)) return [];
  // A new certificate replaces the current one. A failing name that the current certificate covers is therefore retried
  // before it is omitted from the new certificate.
  const deservesRetry = (name: string): boolean =>
    isCovered(name) && (failureFor(name)?.failedAtMs ?? 0) + FIRST_RETRY_MS <= now;
  const isMainFailing = listMainName(state).some((main) => isWaiting(main) && isCovered(main));
  if (isMainFailing && !isPast(certificate, LAST_RESORT_FRACTION, now)) return [];
  return wanted.filter((name) => !isWaiting(name) || deservesRetry(name));
}

function listMainName({ wanted, isMainSupplied }: AcmeState): readonly string[] {
  return isMainSupplied === true ? [] : wanted.slice(0, 1);
}

function isRenewalDue(certificate: AcmeCertificate | undefined, now: number): boolean {
  const hint = certificate?.renewalInfo?.hint;
  if (hint === undefined) return isPast(certificate, RENEWAL_FRACTION, now);
  const earliestMs = (certificate?.orderedMs.at(-1) ?? 0) + MIN_HINTED_AGE_MS;
  return now >= Math.max(hint.renewAtMs, earliestMs) || isPast(certificate, LATEST_HINT_FRACTION, now);
}

function isPast(certificate: AcmeCertificate | undefined, fraction: number, now: number): boolean {
  if (certificate === undefined) return true;
  return now > certificate.notBeforeMs + fraction * (certificate.notAfterMs - certificate.notBeforeMs);
}

/** Returns the times of the orders that count against the weekly limit. */
export function recentAcmeOrders(certificate: AcmeCertificate | undefined, now: number): readonly number[] {
  return certificate?.orderedMs.filter((at) => at > now - WEEK_MS) ?? [];
}

/** Returns how long the weekly limit delays an order for new names, or 0. The limit does not delay renewals. */
export function weeklyLimitDelayMs(certificate: AcmeCertificate | undefined, now: number): number {
  const orders = recentAcmeOrders(certificate, now);
  if (isRenewalDue(certificate, now) || orders.length < MAX_ORDERS_PER_WEEK) return 0;
  return Math.min(...orders) + WEEK_MS - now;
}

/** Returns the record of a new failure. The delay doubles with each consecutive failure and respects Retry-After. */
export function nextAcmeFailure(
  state: AcmeState,
  {
    name,
    detail,
    isRateLimited,
    retryAfterMs,
  }: Pick<AcmeFailure, 'name' | 'detail' | 'isRateLimited'> & { readonly retryAfterMs: number },
  now: number,
): AcmeFailure {
  const previous = state.failures.find((failure) => failure.name === name);
  const count = (previous?.count ?? 0) + 1;
  const maxMs =
    name === ORDER_FAILURE_NAME || listMainName(state).includes(name) ? MAX_BLOCKING_RETRY_MS : MAX_RETRY_MS;
  const delayMs = Math.max(backoffMs(count - 1, { minMs: FIRST_RETRY_MS, maxMs }), Math.min(retryAfterMs, WEEK_MS));
  return {
    name,
    count,
    failedAtMs: now,
    retryAtMs: now + delayMs,
    detail: detail.slice(0, MAX_DETAIL_LENGTH),
    isRateLimited,
    ...(retryAfterMs > 0 && { notBeforeMs: now + retryAfterMs }),
    ...(previous?.earlyMs && { earlyMs: previous.earlyMs }),
  };
}

/**
 * Returns the failures with those made due that keep `host` from working, or undefined if none may be. An early attempt
 * replaces the failed one in the count, so that it does not lengthen the next delay.
 */
export function planEarlyRetry(state: AcmeState, host: string, now: number): readonly AcmeFailure[] | undefined {
  const { certificate, failures } = state;
  const missing = [host, ...listMainName(state)].filter((name) => certificate?.names.includes(name) !== true);
  const waiting = failures.filter(
    ({ name, retryAtMs }) => retryAtMs > now && (name === ORDER_FAILURE_NAME || missing.includes(name)),
  );
  const recent = ({ earlyMs = [] }: AcmeFailure): number[] => earlyMs.filter((at) => at > now - HOUR_MS);
  // A failure without `isRateLimited` may have been caused by a rate limit.
  const allowed = waiting.filter(
    (each) => each.isRateLimited === false && (each.notBeforeMs ?? 0) <= now && recent(each).length < MAX_EARLY_RETRIES,
  );
  const blocking = waiting.filter(({ name }) => name === host || name === ORDER_FAILURE_NAME);
  if (!missing.includes(host) || blocking.length === 0 || !blocking.every((each) => allowed.includes(each)))
    return undefined;
  return failures.map((each) =>
    allowed.includes(each) ? { ...each, count: each.count - 1, retryAtMs: now, earlyMs: [...recent(each), now] } : each,
  );
}

/** Reports whether `planEarlyRetry` has made a failure due, and the attempt has not ended yet. */
export function isRetryingEarly({ earlyMs, retryAtMs }: AcmeFailure): boolean {
  return earlyMs?.at(-1) === retryAtMs;
}

/**
 * Removes the failure records of names that are no longer wanted. Each record is kept until its retry time, so that
 * removing a name and adding it again does not bypass the retry delay.
 */
export function pruneAcmeFailures({ wanted, failures }: AcmeState, now: number): readonly AcmeFailure[] {
  const isWanted = ({ name }: AcmeFailure): boolean => name === ORDER_FAILURE_NAME || wanted.includes(name);
  const obsolete = failures.filter((failure) => !isWanted(failure) && failure.retryAtMs > now);
  return [...obsolete, ...failures.filter(isWanted)].slice(-MAX_FAILURES);
}

/** Returns the failures that still prevent a wanted name from being covered or renewed. */
export function activeAcmeFailures({ wanted, certificate, failures }: AcmeState, now: number): readonly AcmeFailure[] {
  const isDue = isRenewalDue(certificate, now);
  const missing = wanted.filter((name) => isDue || certificate?.names.includes(name) !== true);
  if (missing.length === 0) return [];
  return failures.filter(({ name }) => name === ORDER_FAILURE_NAME || wanted.includes(name));
}
