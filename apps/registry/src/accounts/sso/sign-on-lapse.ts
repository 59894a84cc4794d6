/**
 * Without SCIM, only a sign-on shows that the provider still knows a user. Whatever works without the provider (SSH
 * keys, passkeys, long sign-ins to apps, publications) therefore lapses some time after the last sign-on.
 */
import { RegistryRequestError } from '@xylem/operations/errors';
import type { StoreMirror } from '../../store/mirror.ts';
import type { UserRecord } from '../../store/records/user-record.ts';
import { isManagedByScim } from '../scim/matching.ts';

const DAY_MS = 86_400_000;
const SIGN_ON_LIFETIME_MS = 7 * DAY_MS;

/** Returns when the user must have signed on again, in Unix milliseconds, or Infinity if they need not. */
export function findLapseMs(mirror: StoreMirror, record: UserRecord | undefined): number {
  // A user who was given a password can no longer sign on.
  if (record?.external?.confirmedAtMs === undefined || record.password !== undefined) return Infinity;
  return isManagedByScim(mirror, record) ? Infinity : record.external.confirmedAtMs + SIGN_ON_LIFETIME_MS;
}

/**
 * The remedy is part of the message, because a root proxy's sign-in page shows only that.
 *
 * @param root The web UI's host:port, or an empty string if it is not configured.
 */
export function lapsedError(credential: 'SSH key' | 'passkey', root: string): RegistryRequestError {
  const cause = `your last single sign-on was more than ${SIGN_ON_LIFETIME_MS / DAY_MS} days ago`;
  const where =
    credential === 'passkey'
      ? 'once'
      : `${root === '' ? 'in the web UI' : `at https://${root}`}, or run: xylem login --oidc`;
  return new RegistryRequestError(
    'sign-on-required',
    `your ${credential} has lapsed, because ${cause}; to renew it, use single sign-on ${where}`,
  );
}
