/** A group or label can grant access, restrict it, or both. Removing one that restricts would give access. */
import { USERS_PREFIX } from '@xylem/pki';
import { matchesLabelSelector } from '@xylem/policy/labels';
import type { Labels } from '@xylem/policy/labels';
import { isRestrictingRule, listSubjectUses, matchesSubject, resolvePrincipals } from '@xylem/policy';
import type { Policy, Rule, Subject } from '@xylem/policy';
import { listGroups } from '../../access/policy/named-groups.ts';
import { decodeUser } from '../../store/records/user-record.ts';
import type { UserRecord } from '../../store/records/user-record.ts';
import type { RestoredStore } from './restored-store.ts';

export type PolicyEffect = 'none' | 'grants' | 'restricts' | 'both';

export function getGroupEffect(policy: Policy, group: string): PolicyEffect {
  const names = (subjects: readonly Subject[] = []): boolean =>
    subjects.some((subject) => subject.kind === 'group' && subject.group === group);
  const rules = policy.rules.filter(({ subjects }) => names(subjects));
  const isPrivileged =
    names(policy.admins) ||
    names(policy.auditors) ||
    (policy.sharing ?? []).some(({ subjects }) => names(subjects)) ||
    policy.rules.some(({ requestable }) => names(requestable?.approvers));
  return combine(rules, isPrivileged, names(policy.requireMfa));
}

export function getLabelEffect(policy: Policy, key: string, value: string): PolicyEffect {
  return combine(
    policy.rules.filter((rule) => selects(rule, { [key]: value })),
    false,
    false,
  );
}

/** Like `nameUsers`, for the users whom a label may restrict. */
export function nameUsersRestrictedBy(store: RestoredStore, policy: Policy): string {
  const subjects = policy.rules
    .filter((rule) => isRestrictingRule(rule) && rule.labels)
    .flatMap((rule) => rule.subjects);
  return nameUsers(store, (user) => {
    const principals = resolvePrincipals(policy, user.name, listAllGroups(user));
    return subjects.some((subject) => matchesSubject(subject, principals));
  });
}

function selects({ labels: selector = [] }: Rule, labels: Labels): boolean {
  return selector.some((requirement) => matchesLabelSelector([requirement], labels));
}

export function listNamedGroups(policy: Policy): readonly string[] {
  return listGroups(listSubjectUses(policy).map(({ subject }) => subject));
}

/** Returns all of a user's groups. Expired single sign-on groups are included, because they still restrict access. */
function listAllGroups({ groups, external }: UserRecord): readonly string[] {
  return [...groups, ...(external?.groups ?? [])];
}

/** Returns a suffix for an `UndecidedItem`'s text that names the enabled users for whom `mayGain` is true. */
export function nameUsers(store: RestoredStore, mayGain: (user: UserRecord) => boolean): string {
  const users = [...store.list(USERS_PREFIX, decodeUser).values()].filter((user) => !user.disabled && mayGain(user));
  const names = users.map(({ name }) => `user/${name}`).sort();
  return names.length === 0 ? '' : `; these users may gain access: ${names.join(', ')}`;
}

function combine(rules: readonly Rule[], alsoGrants: boolean, alsoRestricts: boolean): PolicyEffect {
  const grants = alsoGrants || rules.some(({ effect }) => effect === 'allow');
  if (alsoRestricts || rules.some(isRestrictingRule)) return grants ? 'both' : 'restricts';
  return grants ? 'grants' : 'none';
}
