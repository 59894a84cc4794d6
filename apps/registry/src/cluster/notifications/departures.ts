import type { ActivePolicy } from '../../access/policy/active-policy.ts';
import type { UserDirectory } from '../../accounts/users/user-directory.ts';
import { isAdmin } from '@xylem/policy';
import { ADMIN_PREFIX } from '../../certificates/ca/own-identity.ts';
import type { ReceiverRecord } from '../../store/records/receiver-record.ts';
import { toPolicyUser } from '../../store/records/user-record.ts';
import { isFirstHolder } from '../../store/records/user-state-record.ts';

export interface DepartureDeps {
  readonly directory: Pick<UserDirectory, 'get'>;
  readonly activePolicy: Pick<ActivePolicy, 'rules' | 'known' | 'isUnreadable'>;
}

/**
 * Returns why a receiver must get nothing: it may be the private channel of the administrator who added it, and that
 * administrator has left. Groups of a sign-on that has merely expired still count, so alerts go on between logins.
 */
export function findDeparture(
  { directory, activePolicy }: DepartureDeps,
  { createdBy, createdAtMs }: Pick<ReceiverRecord, 'createdBy' | 'createdAtMs'>,
): string | undefined {
  const name = createdBy.replace(/^user\//, '');
  if (name.startsWith(ADMIN_PREFIX)) return undefined;
  const { record, state } = directory.get(name);
  const isNameReused = state !== undefined && !isFirstHolder(state) && state.createdAtMs > createdAtMs;
  // With an external CA, an administrator may never have had a record.
  if ((record === undefined && state !== undefined) || isNameReused) return `${name}, who added it, was removed`;
  if (record?.disabled === true) return `${name}, who added it, is disabled`;
  // An unreadable policy is itself a problem to notify of.
  if (!activePolicy.known || activePolicy.isUnreadable) return undefined;
  const isStillAdmin = isAdmin(
    activePolicy.rules.policy,
    name,
    record === undefined ? [] : toPolicyUser(record).groups,
  );
  return isStillAdmin ? undefined : `${name}, who added it, is no longer an administrator`;
}
