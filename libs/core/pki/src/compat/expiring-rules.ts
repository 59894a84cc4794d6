/**
 * Encodes expiring allow rules in a leaf policy for agents that lack the capability `rule-requirements`.
 *
 * A 0.2 agent rejects a whole policy that has an unknown key, which would block all dials to its leaf cluster. The
 * expiry is therefore encoded in `leaves`. Normally, every rule in a leaf policy names the agent's own leaf cluster; an
 * expiring rule names `until-<Unix milliseconds>` instead. A current agent decodes the original rule. An older agent
 * treats it as a rule for another leaf cluster, so the rule grants nothing.
 */
import type { Policy, Rule } from '@xylem/policy';

const MARKER = /^until-([1-9][0-9]{0,14})$/;

/** Encodes the result of `slicePolicyForLeaf`. */
export function encodeExpiringRules(policy: Policy, leaf: string): Policy {
  const rules = policy.rules.flatMap(({ untilMs, ...rule }): Rule | readonly Rule[] => {
    // Deny and record rules are sent without an expiry. They apply until a registry signs a policy that omits them.
    if (untilMs === undefined || rule.effect !== 'allow') return rule;
    const marker = `until-${untilMs}`;
    return marker === leaf ? [] : { ...rule, leaves: [marker] };
  });
  return { ...policy, rules };
}

export function decodeExpiringRules(policy: Policy, leaf: string): Policy {
  const rules = policy.rules.map((rule) => {
    const [marker = ''] = rule.leaves;
    const until = marker === leaf ? undefined : MARKER.exec(marker)?.[1];
    return until === undefined ? rule : { ...rule, leaves: [leaf], untilMs: Number(until) };
  });
  return { ...policy, rules };
}
