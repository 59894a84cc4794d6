import { indexOf, subjectKey } from './rule-index.ts';
import type { Policy, Subject } from './types.ts';

/** Everything a person can be addressed as in a policy. */
export interface Principals {
  readonly user: string;
  readonly groups: ReadonlySet<string>;
}

/**
 * Who somebody is to a policy: the user, the groups that list the user, and those known from elsewhere (the registry's
 * records, single sign-on). Groups add up and never nest.
 */
export function principalsOf(policy: Policy, user: string, groups: readonly string[]): Principals {
  return { user, groups: new Set([...groups, ...(indexOf(policy).groupsOfUser.get(user) ?? [])]) };
}

/** Everything that rules call this person: the keys of `candidates`. */
export function subjectKeysOf({ user, groups }: Principals): readonly string[] {
  const named = [...groups].map((group) => subjectKey({ kind: 'group', group }));
  return [subjectKey({ kind: 'everyone' }), subjectKey({ kind: 'user', user }), ...named];
}

/** Whether a rule's subject speaks of this person. */
export function isSubject(subject: Subject, principals: Principals): boolean {
  switch (subject.kind) {
    case 'everyone':
      return true;
    case 'user':
      return principals.user === subject.user;
    case 'group':
      return principals.groups.has(subject.group);
  }
}

/**
 * Whether this user administers the deployment. `everyone` makes nobody an administrator, even should a
 * policy that was built by hand list it.
 */
export function isAdmin(policy: Policy, user: string, groups: readonly string[]): boolean {
  const principals = principalsOf(policy, user, groups);
  return policy.admins.some(
    (subject) => (subject.kind === 'user' || subject.kind === 'group') && isSubject(subject, principals),
  );
}
