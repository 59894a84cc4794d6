/**
 * Keeps a policy change from reviving the sign-ins to an app that an earlier change has ended or shortened. Whenever an
 * app's `signInTtl` grows, the logins that have already expired stay limited to the previous value.
 */
import { MAX_ACCESS_LIFETIME_MS } from '@xylem/pki/statements';
import type { AppsChange } from '@xylem/policy';
import type { SignInLimit } from '../../store/records/policy-record.ts';

/** Returns the limits to store with a new policy. */
export function advanceSignInLimits(
  limits: readonly SignInLimit[] = [],
  [before, after]: AppsChange,
  nowMs: number,
): SignInLimit[] {
  const unexpired = limits.filter(({ atMs }) => nowMs < atMs + MAX_ACCESS_LIFETIME_MS);
  return [...(after ?? [])].flatMap(([host, app]) => {
    // An app without the setting needs no limits, because setting it again limits all earlier logins to 0.
    if (app.signInTtlMs === undefined) return [];
    const own = unexpired.filter((limit) => limit.host === host);
    const ttlMs = before?.get(host)?.signInTtlMs ?? 0;
    if (app.signInTtlMs <= ttlMs) return own;
    return [...own.filter((limit) => limit.ttlMs < ttlMs), { host, atMs: nowMs, ttlMs }];
  });
}

/** Returns how long a login that expires at `expiresAtMs` may open an app at most, or Infinity. */
export function findSignInLimitMs(limits: readonly SignInLimit[] = [], host: string, expiresAtMs: number): number {
  return Math.min(...limits.flatMap((limit) => (limit.host === host && expiresAtMs < limit.atMs ? limit.ttlMs : [])));
}
