import { getRuleIndex, subjectKey } from './rule-index.ts';
import type { Policy, Rule, Subject } from './types.ts';

/** Starts the groups with which a registry applies restrictions to users whose memberships it cannot confirm. */
export const UNCONFIRMED_PREFIX = 'unconfirmed:';

/** A user and all of the user's groups. */
export interface Principals {
  readonly user: string;
  readonly groups: ReadonlySet<string>;
}

/**
 * Combines the policy's groups for a user with external ones (from the registry or single sign-on). Groups do not nest.
 */
export function resolvePrincipals(policy: Policy, user: string, groups: readonly string[]): Principals {
  return { user, groups: new Set([...groups, ...(getRuleIndex(policy).groupsOfUser.get(user) ?? [])]) };
}

/** Returns the rule index keys of every subject that matches the user. */
export function listSubjectKeys({ user, groups }: Principals): readonly string[] {
  const named = [...groups].map((group) => subjectKey({ kind: 'group', group }));
  return [subjectKey({ kind: 'everyone' }), subjectKey({ kind: 'user', user }), ...named];
}

export function matchesSubject(subject: Subject, principals: Principals): boolean {
  switch (subject.kind) {
    case 'everyone':
      return true;
    case 'user':
      return principals.user === subject.user;
    case 'group':
      return principals.groups.has(subject.group);
  }
}

/** Whether a rule that matches the user does so only through a group with `UNCONFIRMED_PREFIX`. */
export function matchesOnlyUnconfirmed({ subjects }: Pick<Rule, 'subjects'>, principals: Principals): boolean {
  return subjects.every(
    (each) => (each.kind === 'group' && each.group.startsWith(UNCONFIRMED_PREFIX)) || !matchesSubject(each, principals),
  );
}

/** Whether the user is an administrator. `everyone` is ignored, even if a programmatically built policy lists it. */
export function isAdmin(policy: Policy, user: string, groups: readonly string[]): boolean {
  return isListed(policy.admins, resolvePrincipals(policy, user, groups));
}

/** Whether the user may read what administrators read: an administrator or an auditor. */
export function mayAudit(policy: Policy, user: string, groups: readonly string[]): boolean {
  return isListed([...policy.admins, ...(policy.auditors ?? [])], resolvePrincipals(policy, user, groups));
}

function isListed(subjects: readonly Subject[], principals: Principals): boolean {
  return subjects.some((subject) => subject.kind !== 'everyone' && matchesSubject(subject, principals));
}
