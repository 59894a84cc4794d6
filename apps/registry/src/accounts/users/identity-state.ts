import { userKey } from '@xylem/pki';
import type { IdentityRecord } from '@xylem/pki';
import type { admin } from '@xylem/wire/admin';
import { decodeUser } from '../../store/records/user-record.ts';
import type { StoreMirror } from '../../store/mirror.ts';
import { ADMIN_PREFIX } from '../../certificates/ca/own-identity.ts';

/**
 * Whether an identity record was revoked before the current user of that name was added. The user's first login
 * replaces such a record.
 */
export function isRevokedPredecessor(mirror: Pick<StoreMirror, 'get'>, { identity, revoked }: IdentityRecord): boolean {
  if (revoked === undefined || !identity.startsWith('user/')) return false;
  const text = mirror.get(userKey(identity.slice('user/'.length)));
  return text !== undefined && (decodeUser(text)?.createdAtMs ?? 0) > revoked.atMs;
}

/** Returns whether a user is disabled or removed. The user's identity record does not contain this information. */
export function getUserState(
  mirror: Pick<StoreMirror, 'get' | 'revision'>,
  { identity, state }: admin.IdentityRecord,
): Pick<admin.IdentityRecord, 'state'> | undefined {
  const isUser = identity.startsWith('user/') && !identity.startsWith(`user/${ADMIN_PREFIX}`);
  if (!isUser || state !== 'active' || mirror.revision === 0n) return undefined;
  const text = mirror.get(userKey(identity.slice('user/'.length)));
  if (text === undefined) return { state: 'removed' };
  return decodeUser(text)?.disabled === true ? { state: 'disabled' } : undefined;
}
