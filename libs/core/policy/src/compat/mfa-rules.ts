import type { Policy, Rule } from '../rules/types.ts';

const MARKER = /^xylem-mfa-([1-9][0-9]{0,7})-([0-9]{1,15})-\*$/;
/** Matches the account names that agents of every release accept. */
const FORMAT_2_LOGIN = /^(?:\{user\}|[A-Za-z0-9_][A-Za-z0-9._@-]{0,127})$/;

/**
 * Encodes a policy for agents and root proxies that lack the capability `rule-requirements`.
 *
 * Release 0.2 rejects a whole policy that has an unknown key. A rule with `mfa` is therefore sent as a deny rule with
 * the extra leaf cluster pattern `xylem-mfa-<seconds>-<until>-*`. An older component denies exactly the dials that need a
 * second factor, and a current component decodes the original rule. The encoding omits `publish`, which has no effect
 * in such a rule, and `logins`; see `addMfaLoginRules`. A deny rule of 0.2 never ends, so a lapsed rule is left out.
 * So is an app rule, which these components cannot enforce.
 */
export function encodeMfaRules(source: Policy): Policy {
  const policy = { ...source };
  delete policy.requireMfa;
  const inForce = policy.rules.filter(({ isLapsed, apps }) => isLapsed !== true && apps === undefined);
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
 * For each rule with both `mfa` and `logins`, adds an allow rule of the same name without `mfa`, to carry the logins to
 * agents. The added rule grants no extra access: the original rule matches the same dials, and either denies them (on
 * older agents) or requires the second factor.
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
