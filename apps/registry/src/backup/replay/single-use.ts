/** Invalidates the secrets that work only once, because they may have been used since the backup. */
import { AUTHORITY_PREFIX, TOKENS_PREFIX, USERS_PREFIX, decodeToken } from '@xylem/pki';
import { isTokenUsable } from '../../machines/joining/join-tokens.ts';
import { decodeFactors, factorKey } from '../../accounts/mfa/factor-record.ts';
import { OPENID_TOKENS_PREFIX } from '../../store/records/openid-records.ts';
import { OUTBOX_PREFIX } from '../../store/records/receiver-record.ts';
import { decodeUser, encodeUser } from '../../store/records/user-record.ts';
import { describeRecovery } from './recovery.ts';
import type { RestoredStore } from './restored-store.ts';

/** Key prefixes of logins and enrolments in progress. These records last only minutes, and users can start again. */
const PENDING = ['device-logins/', 'mfa-challenges/', 'pending-passkeys/'].map((name) => `${AUTHORITY_PREFIX}${name}`);

export function invalidateSingleUseSecrets(store: RestoredStore): void {
  for (const token of store.list(TOKENS_PREFIX, decodeToken).values())
    if (isTokenUsable(token, store.nowMs)) store.withdrawn.add(`join token ${token.hash.slice(0, 8)}: removed`);
  for (const prefix of [TOKENS_PREFIX, OPENID_TOKENS_PREFIX, OUTBOX_PREFIX, ...PENDING])
    for (const key of store.list(prefix, String).keys()) store.delete(key);
  for (const [key, { invitation, ...user }] of store.list(USERS_PREFIX, decodeUser)) {
    if (invitation === undefined) continue;
    store.put(key, encodeUser(user));
    const link = invitation.purpose === 'invite' ? 'invitation' : 'reset link';
    store.withdrawn.add(`user/${user.name}: cancelled the ${link}`);
    const item = describeRecovery(store, user, 'needs a new link', 'reset');
    if (!user.disabled && !store.lost.some(({ command }) => command === item.command)) store.lost.push(item);
  }
}

/** Removes all recovery codes. Used when the logs are incomplete and may not show that a code was used. */
export function distrustRecoveryCodes(store: RestoredStore): void {
  for (const { name } of store.list(USERS_PREFIX, decodeUser).values()) {
    const factors = store.get(factorKey(name), decodeFactors);
    if (factors === undefined || factors.recoveryCodes.length === 0) continue;
    store.put(factorKey(name), JSON.stringify({ ...factors, recoveryCodes: [] }));
    store.withdrawn.add(`user/${name}: removed the recovery codes`);
  }
}
