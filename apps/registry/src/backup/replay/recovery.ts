/** Describes the commands that let a user log in again after a restore, and what the user loses with each command. */
import { decodeFactors, factorKey } from '../../accounts/mfa/factor-record.ts';
import { extractSshKey } from '../../store/records/user-record.ts';
import type { UserRecord } from '../../store/records/user-record.ts';
import { xylem } from './restored-store.ts';
import type { RestoreItem, RestoredStore } from './restored-store.ts';

type Recovery = 'set-password' | 'reset' | 'reset-mfa';

/** @param user The user as restored. The user's second factors must be in `store` already. */
export function describeRecovery(
  store: RestoredStore,
  user: UserRecord,
  problem: string,
  recovery: Recovery,
): RestoreItem {
  const { name } = user;
  const losses = listLosses(store, user, recovery);
  // The restore lost the credential, and nobody stole it.
  const keep = user.published.length === 0 ? [] : ['--keep-publications'];
  return {
    text: `user/${name} ${problem}${losses.length === 0 ? '' : `; the command also removes: ${losses.join(', ')}`}`,
    command:
      recovery === 'set-password' ? xylem('users', 'set', name, '--password') : xylem('users', recovery, name, ...keep),
  };
}

/**
 * Prefers a reset link, so that the administrator does not learn the password. Chooses `set-password` if a reset would
 * remove more of the user's credentials.
 */
export function choosePasswordRecovery(store: RestoredStore, user: UserRecord): Recovery {
  const isGentler = listLosses(store, user, 'set-password').join() !== listLosses(store, user, 'reset').join();
  return isGentler ? 'set-password' : 'reset';
}

function listLosses(store: RestoredStore, user: UserRecord, recovery: Recovery): readonly string[] {
  const selfAddedKeys = user.sshKeys.filter((line) => user.selfAddedKeys?.includes(extractSshKey(line)) === true);
  const sshKeys = { 'set-password': selfAddedKeys, reset: user.sshKeys, 'reset-mfa': [] }[recovery];
  const hasApp = store.get(factorKey(user.name), decodeFactors)?.totp !== undefined;
  const count = ({ length }: readonly unknown[], noun: string): string[] =>
    length === 0 ? [] : [`${length} ${noun}${length === 1 ? '' : 's'}`];
  return [
    ...(hasApp && recovery === 'reset' ? ['the authenticator app'] : []),
    ...count(user.passkeys, 'passkey'),
    ...count(sshKeys, 'SSH key'),
  ];
}
