import { formatGroupList } from '@xylem/base';
import { isAdmin, listSubjectUses } from '@xylem/policy';
import type { Policy } from '@xylem/policy';
import { canSignIn, getUserGroups } from '../../store/records/user-record.ts';
import type { UserRecord } from '../../store/records/user-record.ts';
import { getServiceAccountId } from '../../store/records/workload-records.ts';

export interface UserWarningContext {
  readonly policy: Policy;
  readonly hasSingleSignOn: boolean;
  readonly nowMs: number;
}

const namedGroupsCache = new WeakMap<Policy, ReadonlySet<string>>();

/** Returns one line for each likely mistake in an enabled user's groups and credentials. */
export function findUserWarnings(record: UserRecord, context: UserWarningContext): string[] {
  if (record.disabled) return [];
  const { name, groups, invitation } = record;
  const named = namedGroups(context.policy);
  const warnings = groups
    .filter((group) => !named.has(group))
    .map((group) => {
      const meant = group.toLowerCase().replace(/^group:/, '');
      const similar = [...named].find((other) => other.toLowerCase() === meant);
      const remedy = similar === undefined ? 'check the name, or add a rule' : `did you mean ${similar}?`;
      return `no policy rule names group ${formatGroupList([group])}, so it grants ${name} nothing; ${remedy}`;
    });
  if (canSignIn(record, context) || getServiceAccountId(record) !== undefined) return warnings;
  const cause = invitation === undefined ? 'no password, passkey, SSH key or single sign-on' : 'the link has expired';
  return [...warnings, `${name} has no way to sign in (${cause}); create a link with: xylem users reset ${name}`];
}

/**
 * Returns a warning if a change leaves no enabled user who is an administrator.
 *
 * @param after The changed user, or undefined if the user is removed.
 */
export function findLastAdminWarnings(
  before: UserRecord,
  after: UserRecord | undefined,
  everyone: readonly UserRecord[],
  context: UserWarningContext,
): string[] {
  if (!isEnabledAdmin(before, context) || (after !== undefined && isEnabledAdmin(after, context))) return [];
  const others = everyone.filter(({ name }) => name !== before.name);
  if (others.some((other) => isEnabledAdmin(other, context) && canSignIn(other, context))) return [];
  return [
    `${before.name} is the last administrator; without one, users and the policy can be changed only on the server or a registry host`,
  ];
}

/** Whether the user is enabled and listed under the policy's `admins`, by name or through a group. */
export function isEnabledAdmin(
  record: UserRecord,
  { policy, nowMs }: Pick<UserWarningContext, 'policy' | 'nowMs'>,
): boolean {
  return !record.disabled && isAdmin(policy, record.name, getUserGroups(record, nowMs));
}

function namedGroups(policy: Policy): ReadonlySet<string> {
  const cached = namedGroupsCache.get(policy);
  if (cached !== undefined) return cached;
  const groups = new Set(
    listSubjectUses(policy).flatMap(({ subject }) => (subject.kind === 'group' ? [subject.group] : [])),
  );
  namedGroupsCache.set(policy, groups);
  return groups;
}
