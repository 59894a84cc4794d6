/** Ends the logins that a withdrawal covered, whatever the clocks of the registries showed. */
import { delegationRevocationName, loginRevocationName } from '@xylem/pki';
import type { LoggedChange } from './logged-change.ts';
import type { RestoredStore } from './restored-store.ts';

/** Revokes the login that an event names. Returns whether that is new, or undefined if the event names none. */
export function revokeLogin(
  store: RestoredStore,
  { subject, values }: LoggedChange,
  reason: string,
): boolean | undefined {
  const { issuedAtMs, notAfterMs, delegation } = values;
  if (issuedAtMs === undefined || notAfterMs === undefined) return undefined;
  const identity =
    delegation === undefined
      ? loginRevocationName(subject, issuedAtMs)
      : delegationRevocationName(subject.slice('user/'.length), delegation);
  return store.revoke({ identity, beforeMs: issuedAtMs + 1, reason }, notAfterMs);
}

/**
 * Returns the time for a user's revocation. A time in the future would lock the user out until then, so logins that a
 * fast clock dated there are revoked one by one. Only a login that its event does not identify moves the time there.
 *
 * @param atMs The time of the withdrawal.
 * @param earlier The user's events before the withdrawal.
 */
export function coverLogins(store: RestoredStore, atMs: number, earlier: readonly LoggedChange[]): number {
  let beforeMs = Math.min(atMs, store.presentMs);
  for (const login of earlier.filter(({ kind }) => kind === 'user.login')) {
    const { issuedAtMs = Date.parse(login.time) } = login.values;
    if (issuedAtMs < store.presentMs || revokeLogin(store, login, 'it was ended after the backup') === undefined)
      beforeMs = Math.max(beforeMs, issuedAtMs + 1);
  }
  return beforeMs;
}
