/**
 * Derives the groups from user records and the policy. Groups are not stored: a group exists if a user record or the
 * policy names it.
 */
import type { PolicyOutline, SubjectOutline } from '@xylem/policy/review';
import type { admin } from '@xylem/wire/admin';

export type MembershipSource = 'record' | 'sso' | 'policy';

export interface Group {
  readonly name: string;
  /** Where each membership comes from, by user name. */
  readonly members: ReadonlyMap<string, readonly MembershipSource[]>;
  readonly uses: readonly SubjectOutline[];
}

type Member = Pick<admin.User, 'name' | 'groups' | 'externalGroups'>;

export const SOURCE_NAMES: Readonly<Record<MembershipSource, string>> = {
  record: 'user record',
  sso: 'single sign-on',
  policy: 'policy',
};

export const ROLE_NAMES: Readonly<Record<SubjectOutline['role'], string>> = {
  admin: 'Administers',
  auditor: 'Audits',
  'require-mfa': 'Needs a second factor',
  share: 'May share ports',
  allow: 'Allowed',
  request: 'May request',
  approve: 'Approves requests',
  deny: 'Denied',
  record: 'Recorded',
  seal: 'Encrypted end to end',
};

/** Returns every group that has a member or that the policy names, sorted by name. */
export function buildGroups(users: readonly Member[], policy: PolicyOutline): readonly Group[] {
  const groups = new Map<string, { members: Map<string, MembershipSource[]>; uses: SubjectOutline[] }>();
  const groupOf = (name: string) => {
    const group = groups.get(name) ?? { members: new Map<string, MembershipSource[]>(), uses: [] };
    groups.set(name, group);
    return group;
  };
  const add = (group: string, user: string, source: MembershipSource): void => {
    const { members } = groupOf(group);
    members.set(user, [...(members.get(user) ?? []), source]);
  };
  for (const user of users) {
    for (const group of user.groups) add(group, user.name, 'record');
    for (const group of user.externalGroups) add(group, user.name, 'sso');
  }
  for (const [group, members] of policy.groups) {
    groupOf(group);
    for (const member of members) add(group, member, 'policy');
  }
  for (const use of policy.uses) if (use.subject.kind === 'group') groupOf(use.subject.group).uses.push(use);
  return Array.from(groups, ([name, group]) => ({ name, ...group })).sort((a, b) => a.name.localeCompare(b.name));
}

/** Returns the policy entries that name the user, one of the given groups, or everyone. */
export function findUserUses(
  user: string,
  groups: readonly string[],
  policy: PolicyOutline,
): readonly SubjectOutline[] {
  return policy.uses.filter(
    ({ subject }) =>
      subject.kind === 'everyone' || (subject.kind === 'user' ? subject.user === user : groups.includes(subject.group)),
  );
}
