import { matchesSubject, resolvePrincipals } from '@xylem/policy';
import type { Policy, Subject } from '@xylem/policy';
import type { RollbackHold } from '../../store/rollback-hold.ts';

/**
 * Returns a policy that grants only what `policy` grants to the administrators of the hold. They could grant themselves
 * the same access anyway, so it does not matter that the policy may be out of date.
 */
export function restrictToHold(
  policy: Policy,
  groups: ReadonlyMap<string, readonly string[]>,
  { admins, rollback }: RollbackHold,
): Policy {
  const principals = admins.map((user) => resolvePrincipals(policy, user, groups.get(user) ?? []));
  const narrow = (subjects: readonly Subject[]): Subject[] =>
    principals.flatMap((each) =>
      subjects.some((subject) => matchesSubject(subject, each)) ? { kind: 'user', user: each.user } : [],
    );
  const rules = policy.rules.flatMap((rule) => {
    if (rule.effect !== 'allow') return rule;
    const subjects = rule.requestable === undefined ? narrow(rule.subjects) : [];
    return subjects.length === 0 ? [] : { ...rule, subjects };
  });
  // Open connections were allowed by the newer policy, unless the store was served before the rollback was detected.
  // Even then they stay until the administrators are known, who would otherwise lose theirs.
  const cutOpenConnections = policy.cutOpenConnections && rollback.isFromRootProxy && admins.length > 0;
  return { ...policy, admins: narrow(policy.admins), auditors: [], rules, cutOpenConnections };
}
