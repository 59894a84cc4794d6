/**
 * Ends all logins if the audit logs may lack events. A credential names its user but not the user's ID, so one that was
 * issued to a later holder of a name would otherwise stand for the restored user. Revocations cover everything before a
 * time, so the logins from before the backup end too.
 */
import { USERS_PREFIX, decodeRevocation, revocationKey } from '@xylem/pki';
import { decodeUser, encodeUser } from '../../users/user-record.ts';
import { DISABLING_REASON, decodeUserState, userStateKey } from '../../users/user-state-record.ts';
import { keepPublications, viewUser } from '../../users/user-transaction.ts';
import type { RestoredStore } from './restored-store.ts';

export function endUnverifiedLogins(store: RestoredStore): void {
  const users = store.list(USERS_PREFIX, decodeUser);
  for (const [key, user] of users) {
    const [identity, stateKey] = [`user/${user.name}`, userStateKey(user.name)];
    const revocation = store.get(revocationKey(identity), decodeRevocation);
    const stored = { user, state: store.get(stateKey, decodeUserState), revocation };
    // The user's ID and publications may depend on the revocation that is about to be replaced.
    const { record = user, state } = viewUser(stored, store.nowMs);
    if (state !== undefined) store.put(stateKey, JSON.stringify(state));
    const reason = user.disabled ? DISABLING_REASON : 'a backup was restored';
    if (store.revoke({ identity, beforeMs: store.nowMs, reason }))
      store.put(key, encodeUser(keepPublications(record, store.nowMs)));
  }
  if (users.size > 0)
    store.withdrawn.add(
      'all users: ended the logins, which may belong to a later user of the same name; everyone must log in again',
    );
}
