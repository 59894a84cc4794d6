import { userKey } from '@xylem/trust/pki';
import type { admin } from '@xylem/wire/admin';
import { decodeUser } from '../../state/user-record.ts';
import type { StoreMirror } from '../../state/mirror.ts';
import { ADMIN_PREFIX } from '../../ca/own-identity.ts';

/** The state of a user's identity if the user is disabled or removed: the identity record itself outlives both. */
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
