/** Decides who counts as an administrator who can still sign in. */
import { isAdmin } from '@xylem/policy';
import type { Policy } from '@xylem/policy';
import { getUserGroups, hasUsablePassword } from '../../store/records/user-record.ts';
import type { UserRecord } from '../../store/records/user-record.ts';
import { getServiceAccountId } from '../../store/records/workload-records.ts';

export interface AccountContext {
  readonly policy: Policy;
  readonly hasSingleSignOn: boolean;
  readonly nowMs: number;
}

export const NO_ADMINISTRATOR =
  'no administrator remains; users and the policy can then be changed only on the server or a registry host';

/** Whether someone remains who can change users and the policy. */
export function hasAdministrator(users: readonly UserRecord[], context: AccountContext): boolean {
  return users.some((user) => isEnabledAdmin(user, context) && hasLoginCredential(user, context.hasSingleSignOn));
}

/**
 * Whether a person has a credential with which to administer. An unused link and a single sign-on that has never
 * happened may reach nobody, and an SSH key opens only SSH sessions.
 */
export function hasLoginCredential(user: UserRecord, hasSingleSignOn: boolean): boolean {
  if (getServiceAccountId(user) !== undefined) return false;
  const hasSignedOn = hasSingleSignOn && user.external !== undefined && user.password === undefined;
  return hasUsablePassword(user) || user.passkeys.length > 0 || hasSignedOn;
}

/** Whether the user is enabled and listed under the policy's `admins`, by name or through a group. */
export function isEnabledAdmin(
  record: UserRecord,
  { policy, nowMs }: Pick<AccountContext, 'policy' | 'nowMs'>,
): boolean {
  return !record.disabled && isAdmin(policy, record.name, getUserGroups(record, nowMs));
}
