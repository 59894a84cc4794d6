import { isSameList } from './memberships.ts';
import { getRuleIndex, subjectKey } from './rule-index.ts';
import type { Policy, Rule, Subject } from './types.ts';

/** Starts the groups with which a registry applies restrictions to users whose memberships it cannot confirm. */
export const UNCONFIRMED_PREFIX = 'unconfirmed:';

/** From this many groups, building their set would take longer than the rest of a decision. */
const MANY_GROUPS = 32;
/** By the list of external groups, which is replaced when it changes. */
const groupSets = new WeakMap<readonly string[], { readonly defined: readonly string[]; readonly all: Set<string> }>();

/** A user and all of the user's groups. */
export interface Principals {
  readonly user: string;
  readonly groups: ReadonlySet<string>;
}

/**
 * Combines the policy's groups for a user with external ones (from the registry or single sign-on). Groups do not nest.
 */
export function resolvePrincipals(policy: Policy, user: string, groups: readonly string[]): Principals {
  const defined = getRuleIndex(policy).groupsOfUser.get(user) ?? [];
  if (groups.length < MANY_GROUPS) return { user, groups: new Set([...groups, ...defined]) };
  let known = groupSets.get(groups);
  if (known === undefined || !isSameList(known.defined, defined)) {
    known = { defined, all: new Set([...groups, ...defined]) };
    groupSets.set(groups, known);
  }
  return { user, groups: known.all };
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
  return isListed(policy.admins, policy, user, groups);
}

/** Whether the user may read what administrators read: an administrator or an auditor. */
export function mayAudit(policy: Policy, user: string, groups: readonly string[]): boolean {
  return isListed([...policy.admins, ...(policy.auditors ?? [])], policy, user, groups);
}

/** Builds no set of the user's groups, because callers check every user against these short lists. */
function isListed(subjects: readonly Subject[], policy: Policy, user: string, groups: readonly string[]): boolean {
  const defined = getRuleIndex(policy).groupsOfUser.get(user) ?? [];
  return subjects.some((subject) =>
    subject.kind === 'group'
      ? groups.includes(subject.group) || defined.includes(subject.group)
      : subject.kind === 'user' && subject.user === user,
  );
}
