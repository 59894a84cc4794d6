/** Second factor requirements: `requireMfa` for logins, and a rule's `mfa` for dials. */
import { formatTarget } from '@xylem/base';
import type { Target } from '@xylem/base';
import { formatAccessDuration } from './expiry.ts';
import { matchesSubject, resolvePrincipals } from './principals.ts';
import type { MfaRequirement, Policy, Rule } from './types.ts';

/** Prefix of every denial that verifying a second factor would resolve. Older clients match it, so it must not change. */
const MFA_DENIAL = 'second factor required';
/** The end of such a denial. Paths on which the user has no CLI put their own remedy in its place. */
export const MFA_REMEDY = 'run: xylem mfa verify';
const MARKER = /^xylem-mfa-([1-9][0-9]{0,7})-([0-9]{1,15})-\*$/;
/** The account names that every agent can read. */
const FORMAT_2_LOGIN = /^(?:\{user\}|[A-Za-z0-9_][A-Za-z0-9._@-]{0,127})$/;

/** Whether the policy requires the user to present a second factor when logging in. */
export function requiresMfaToLogIn(policy: Policy, user: string, groups: readonly string[]): boolean {
  const principals = resolvePrincipals(policy, user, groups);
  return policy.requireMfa?.some((subject) => matchesSubject(subject, principals)) === true;
}

/** Whether the policy requires a second factor anywhere. */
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
 * Returns the denial message if a second factor is required and the last one is too old.
 *
 * @param verifiedAtMs When the login last presented a factor, in Unix milliseconds, or 0 if it never has.
 */
export function findMfaDenial(
  mfa: MfaRequirement | undefined,
  target: Target,
  verifiedAtMs: number,
  nowMs: number,
): string | undefined {
  if (mfa === undefined || nowMs - verifiedAtMs <= mfa.maxAgeMs) return undefined;
  const age = formatAccessDuration(mfa.maxAgeMs);
  return `${MFA_DENIAL}: ${formatTarget(target)} requires verification within the last ${age} (rule ${mfa.rule} of the policy); ${MFA_REMEDY}`;
}

/**
 * Encodes a policy for agents and root proxies that lack the capability `rule-requirements`.
 *
 * Release 0.2 rejects a whole policy that has an unknown key. A rule with `mfa` is therefore sent as a deny rule with
 * the extra leaf cluster pattern `xylem-mfa-<seconds>-<until>-*`. An older component denies exactly the dials that need a
 * second factor, and a current component decodes the original rule. The encoding omits `publish`, which has no effect
 * in such a rule, and `logins`; see `addMfaLoginRules`. A deny rule of 0.2 never ends, so a lapsed rule is left out.
 */
export function encodeMfaRules(source: Policy): Policy {
  const policy = { ...source };
  delete policy.requireMfa;
  const inForce = policy.rules.filter(({ isLapsed }) => isLapsed !== true);
  const rules = inForce.map(({ mfaMs, ...rule }): Rule => {
    // A user-written pattern that looks like the marker must not be decoded as one, so replace it with a broader
    // pattern.
    const leaves = rule.leaves.map((leaf) => (rule.effect === 'deny' && MARKER.test(leaf) ? 'xylem-mfa-*' : leaf));
    // A requestable rule grants no access by itself. The rule created for an approved request includes the `mfa`
    // requirement instead.
    if (mfaMs === undefined || rule.requestable !== undefined) return { ...rule, leaves };
    const { name, subjects, targets, kubernetesGroups, databaseRoles, untilMs = 0 } = rule;
    const marked = [...leaves, `xylem-mfa-${mfaMs / 1_000}-${untilMs}-*`];
    return {
      name,
      effect: 'deny',
      subjects,
      targets,
      leaves: marked,
      ...(kubernetesGroups && { kubernetesGroups }),
      ...(databaseRoles && { databaseRoles }),
    };
  });
  return { ...policy, rules };
}

/**
 * Adds, for each rule with `mfa` and `logins`, an allow rule of the same name without `mfa`, which tells agents the
 * accounts. It allows nothing more: the original matches the same dials, and either denies them or requires the factor.
 */
export function addMfaLoginRules(policy: Policy): Policy {
  const added = policy.rules.flatMap(({ mfaMs, publish: _publish, ...rule }) =>
    mfaMs !== undefined && !rule.isLapsed && rule.logins?.every((login) => FORMAT_2_LOGIN.test(login)) === true
      ? rule
      : [],
  );
  return { ...policy, rules: [...policy.rules, ...added] };
}

/** Reverses `encodeMfaRules` and `addMfaLoginRules`. */
export function decodeMfaRules(policy: Policy): Policy {
  const findMarker = ({ effect, leaves }: Rule): string | undefined =>
    effect === 'deny' ? leaves.find((leaf) => MARKER.test(leaf)) : undefined;
  const encoded = new Set(policy.rules.filter(findMarker).map(({ name }) => name));
  const isAdded = ({ name, effect }: Rule): boolean => effect === 'allow' && encoded.has(name);
  const loginsByRule = new Map(policy.rules.filter(isAdded).map(({ name, logins }) => [name, logins]));
  const rules = policy.rules.flatMap((rule): Rule | readonly Rule[] => {
    const marker = findMarker(rule);
    if (marker === undefined) return isAdded(rule) ? [] : rule;
    const [, seconds, until] = MARKER.exec(marker) ?? [];
    const leaves = rule.leaves.filter((leaf) => leaf !== marker);
    const expiry = until === '0' ? {} : { untilMs: Number(until) };
    const logins = loginsByRule.get(rule.name);
    return { ...rule, effect: 'allow', leaves, mfaMs: Number(seconds) * 1_000, ...expiry, ...(logins && { logins }) };
  });
  return { ...policy, rules };
}
