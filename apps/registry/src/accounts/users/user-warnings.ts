import { formatGroupList, explain, formatExplanation, suggest } from '@xylem/base';
import type { Explanation } from '@xylem/base';
import { listSubjectUses } from '@xylem/policy';
import type { Policy } from '@xylem/policy';
import { hasAdministrator, isEnabledAdmin } from '../../access/policy/administrators.ts';
import type { AccountContext } from '../../access/policy/administrators.ts';
import { canSignIn } from '../../store/records/user-record.ts';
import type { UserRecord } from '../../store/records/user-record.ts';
import { getServiceAccountId } from '../../store/records/workload-records.ts';

/** A list of users carries each user's warnings, and a user can be in hundreds of groups. */
const MAX_GROUP_WARNINGS = 3;

interface NamedGroups {
  readonly names: ReadonlySet<string>;
  readonly byLowerCase: ReadonlyMap<string, string>;
}

const namedGroupsCache = new WeakMap<Policy, NamedGroups>();

/** Returns one line for each likely mistake in an enabled user's groups and credentials. */
export function findUserWarnings(record: UserRecord, context: AccountContext): string[] {
  return explainUserWarnings(record, context).map((warning) => formatExplanation(warning));
}

/** Like `findUserWarnings`, as fields. */
export function explainUserWarnings(record: UserRecord, context: AccountContext): Explanation[] {
  if (record.disabled) return [];
  const { name, groups, invitation } = record;
  const warnings = explainUnnamedGroups(name, groups, context.policy);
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

/** Groups whose names resemble one in the policy come first, because they are the most likely mistakes. */
function explainUnnamedGroups(user: string, groups: readonly string[], policy: Policy): Explanation[] {
  const { names, byLowerCase } = indexNamedGroups(policy);
  const unnamed = groups
    .filter((group) => !names.has(group))
    .map((group) => ({ group, similar: byLowerCase.get(group.toLowerCase().replace(/^group:/, '')) }))
    .toSorted((a, b) => Number(a.similar === undefined) - Number(b.similar === undefined));
  const warnings = unnamed.slice(0, MAX_GROUP_WARNINGS).map(({ group, similar }) => {
    const remedy = similar === undefined ? 'check the name, or add a rule' : `did you mean ${similar}?`;
    return explain(`no policy rule names group ${formatGroupList([group])}, so it grants ${user} nothing`, remedy);
  });
  const others = unnamed.length - warnings.length;
  if (others === 0) return warnings;
  return [
    ...warnings,
    explain(`no policy rule names ${others} more of ${user}'s groups`, 'check the names, or add rules'),
  ];
}

function indexNamedGroups(policy: Policy): NamedGroups {
  return namedGroupsCache.getOrInsertComputed(policy, () => {
    const names = listSubjectUses(policy).flatMap(({ subject }) => (subject.kind === 'group' ? [subject.group] : []));
    return { names: new Set(names), byLowerCase: new Map(names.map((name) => [name.toLowerCase(), name])) };
  });
}
