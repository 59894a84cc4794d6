import { formatGroupList, explain, formatExplanation, suggest } from '@xylem/base';
import type { Explanation } from '@xylem/base';
import { listSubjectUses } from '@xylem/policy';
import type { Policy } from '@xylem/policy';
import { hasAdministrator, isEnabledAdmin } from '../../access/policy/administrators.ts';
import type { AccountContext } from '../../access/policy/administrators.ts';
import { canSignIn } from '../../store/records/user-record.ts';
import type { UserRecord } from '../../store/records/user-record.ts';
import { getServiceAccountId } from '../../store/records/workload-records.ts';

const namedGroupsCache = new WeakMap<Policy, ReadonlySet<string>>();

/** Returns one line for each likely mistake in an enabled user's groups and credentials. */
export function findUserWarnings(record: UserRecord, context: AccountContext): string[] {
  return explainUserWarnings(record, context).map((warning) => formatExplanation(warning));
}

/** Like `findUserWarnings`, as fields. */
export function explainUserWarnings(record: UserRecord, context: AccountContext): Explanation[] {
  if (record.disabled) return [];
  const { name, groups, invitation } = record;
  const named = namedGroups(context.policy);
  const warnings = groups
    .filter((group) => !named.has(group))
    .map((group) => {
      const meant = group.toLowerCase().replace(/^group:/, '');
      const similar = [...named].find((other) => other.toLowerCase() === meant);
      const remedy = similar === undefined ? 'check the name, or add a rule' : `did you mean ${similar}?`;
      return explain(`no policy rule names group ${formatGroupList([group])}, so it grants ${name} nothing`, remedy);
    });
  if (canSignIn(record, context) || getServiceAccountId(record) !== undefined) return warnings;
  const cause = invitation === undefined ? 'no password, passkey, SSH key or single sign-on' : 'the link has expired';
  const reset = suggest('reset-user', name, 'to create a link,', `create a link with: xylem users reset ${name}`);
  return [...warnings, explain(`${name} has no way to sign in (${cause})`, reset)];
}

/**
 * Returns a warning if a change leaves no administrator who can sign in.
 *
 * @param after The changed user, or undefined if the user is removed.
 */
export function findLastAdminWarnings(
  before: UserRecord,
  after: UserRecord | undefined,
  everyone: readonly UserRecord[],
  context: AccountContext,
): string[] {
  if (!isEnabledAdmin(before, context) || (after !== undefined && isEnabledAdmin(after, context))) return [];
  const others = everyone.filter(({ name }) => name !== before.name);
  if (hasAdministrator(others, context)) return [];
  return [
    `user ${before.name} is the last administrator; without one, users and the policy can be changed only on the server or a registry host`,
  ];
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
