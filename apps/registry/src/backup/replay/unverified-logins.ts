/** Ends the logins of users whose state cannot be established from the audit logs. */
import { USERS_PREFIX, decodeRevocation, revocationKey, userKey } from '@xylem/pki';
import { decodeUser, encodeUser } from '../../store/records/user-record.ts';
import type { UserRecord } from '../../store/records/user-record.ts';
import { DISABLING_REASON, decodeUserState, userStateKey } from '../../store/records/user-state-record.ts';
import { keepPublications, viewUser } from '../../accounts/users/user-transaction.ts';
import type { RestoredStore } from './restored-store.ts';

/**
 * Ends all logins. Used when the logs may lack events. A credential contains the user's name but not the user's ID, so
 * the credential of a later user with the same name would otherwise be valid for the restored user. A revocation covers
 * everything issued before its time, so the logins from before the backup end too.
 */
export function endAllLogins(store: RestoredStore): void {
  const users = store.list(USERS_PREFIX, decodeUser);
  for (const user of users.values()) endLogins(store, user);
  if (users.size > 0)
    store.withdrawn.add(
      'all users: ended the logins, which may belong to a later user of the same name; everyone must log in again',
    );
}

/** Ends the logins of `subject` if it is a user. Called for an event that cannot be replayed. */
export function endLoginsOfSubject(store: RestoredStore, subject: string): void {
  const user = subject.startsWith('user/') ? store.get(userKey(subject.slice('user/'.length)), decodeUser) : undefined;
  if (user === undefined) return;
  endLogins(store, user);
  store.withdrawn.add(`${subject}: ended the logins, because the log does not prove the user's state`);
}

function endLogins(store: RestoredStore, user: UserRecord): void {
  const [identity, stateKey] = [`user/${user.name}`, userStateKey(user.name)];
  const revocation = store.get(revocationKey(identity), decodeRevocation);
  const stored = { user, state: store.get(stateKey, decodeUserState), revocation };
  // Save the user's ID and publications first, because they may be derived from the revocation that is replaced below.
  const { record = user, state } = viewUser(stored, store.nowMs);
  if (state !== undefined) store.put(stateKey, JSON.stringify(state));
  const reason = user.disabled ? DISABLING_REASON : 'a backup was restored';
  if (store.revoke({ identity, beforeMs: store.nowMs, reason }))
    store.put(userKey(user.name), encodeUser(keepPublications(record, store.nowMs)));
}
