/** Second factor requirements: `requireMfa` for logins, and a rule's `mfa` for dials. */
import { formatTarget, REMEDY_COMMANDS } from '@xylem/base';
import type { Target } from '@xylem/base';
import { formatAccessDuration } from './expiry.ts';
import { matchesSubject, resolvePrincipals } from './principals.ts';
import type { MfaRequirement, Policy, PolicyQuery, Rule } from './types.ts';

/** Starts every denial that a second factor would resolve. The web UI of 0.8 matches it, so it must not change. */
const MFA_DENIAL = 'second factor required';
/** The remedy at the end of a second-factor denial. Access paths without the CLI replace it with their own remedy. */
export const MFA_REMEDY = `run: ${REMEDY_COMMANDS['verify-second-factor']}`;

/** Whether the policy requires the user to present a second factor when logging in. */
export function requiresMfaToLogIn(policy: Policy, user: string, groups: readonly string[]): boolean {
  const principals = resolvePrincipals(policy, user, groups);
  return policy.requireMfa?.some((subject) => matchesSubject(subject, principals)) === true;
}

export function usesMfa({ requireMfa = [], rules }: Policy): boolean {
  return requireMfa.length > 0 || rules.some(({ mfaMs }) => mfaMs !== undefined);
}

/**
 * Returns the stricter of two second-factor requirements: `found`, and the requirement of another matching allow rule.
 */
export function stricterMfa(found: MfaRequirement | undefined, { name, mfaMs }: Rule): MfaRequirement | undefined {
  if (mfaMs === undefined) return found;
  const isStricter = found === undefined || mfaMs < found.maxAgeMs || (mfaMs === found.maxAgeMs && name < found.rule);
  return isStricter ? { rule: name, maxAgeMs: mfaMs } : found;
}

/**
 * Returns the denial message if a second factor is required and the last verification is too old.
 *
 * @param verifiedAtMs When the login last presented a factor, in Unix milliseconds, or 0 if it never has.
 */
export function findMfaDenial(
  mfa: MfaRequirement | undefined,
  target: Target & Pick<PolicyQuery, 'app'>,
  verifiedAtMs: number,
  nowMs: number,
): string | undefined {
  if (mfa === undefined || nowMs - verifiedAtMs <= mfa.maxAgeMs) return undefined;
  const age = formatAccessDuration(mfa.maxAgeMs);
  return `${MFA_DENIAL}: ${target.app ?? formatTarget(target)} requires verification within the last ${age} (rule ${mfa.rule} of the policy); ${MFA_REMEDY}`;
}
