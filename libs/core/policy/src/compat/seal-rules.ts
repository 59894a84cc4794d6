import type { Policy, Rule } from '../rules/types.ts';

const MARKER = 'xylem-sealed-only-*';

/**
 * Encodes a rule for agents and root proxies that lack the capability `rule-requirements`. They reject a whole policy that
 * has an unknown key, so a seal rule is sent as a deny rule with one extra leaf cluster pattern. An older component then refuses exactly the
 * dials that must be sealed, and a current one restores the rule.
 */
export function encodeSealRule(rule: Rule): Rule {
  if (rule.effect === 'seal') return { ...rule, effect: 'deny', leaves: [...rule.leaves, MARKER] };
  // A user-written pattern that looks like the seal marker must not be decoded as one, so replace it with an equivalent
  // pattern.
  return isEncoded(rule)
    ? { ...rule, leaves: rule.leaves.map((leaf) => (leaf === MARKER ? `${MARKER}*` : leaf)) }
    : rule;
}

export function decodeSealRules(policy: Policy): Policy {
  const rules = policy.rules.map((rule): Rule => {
    if (!isEncoded(rule)) return rule;
    const leaves = rule.leaves.filter((leaf) => leaf !== MARKER);
    return { ...rule, effect: 'seal', leaves: leaves.length > 0 ? leaves : [MARKER] };
  });
  return { ...policy, rules };
}

function isEncoded({ effect, leaves }: Rule): boolean {
  return effect === 'deny' && leaves.includes(MARKER);
}
