/** Describes in an audit event what a change removed from a user, so that a restore can repeat the removal. */
import { createHash } from 'node:crypto';
import { extractSshKey } from '../../store/records/user-record.ts';
import type { Passkey, UserRecord } from '../../store/records/user-record.ts';

/** The audit log truncates any value in `details` that is longer than this. */
const MAX_DETAIL_CHARACTERS = 256;
/** Placeholder for a list that is too long for the audit log. */
export const UNLISTED = '*';

/** Returns the start of the key's fingerprint, as `ssh-keygen -l` prints it. */
export function abbreviateSshKey(line: string): string {
  return createHash('sha256').update(extractSshKey(line), 'base64').digest('base64').slice(0, 12);
}

export function abbreviatePasskey({ id }: Passkey): string {
  return createHash('sha256').update(id).digest('hex').slice(0, 12);
}

/**
 * Returns the audit details for a change. `endsLogins` is always present, which distinguishes these events from those
 * of earlier releases. Lists are comma-separated, and omitted if empty.
 */
export function describeWithdrawals(
  before: UserRecord | undefined,
  after: UserRecord,
  endsLogins: boolean,
): Readonly<Record<string, string | boolean>> {
  const list = (name: string, read: (record: UserRecord) => readonly string[]): Record<string, string> => {
    const text = (before === undefined ? [] : read(before)).filter((each) => !read(after).includes(each)).join(',');
    return text === '' ? {} : { [name]: text.length > MAX_DETAIL_CHARACTERS ? UNLISTED : text };
  };
  return {
    endsLogins,
    ...list('removedGroups', ({ groups }) => groups),
    ...list('removedLogins', ({ logins = [] }) => logins),
    ...list('removedSshKeys', ({ sshKeys }) => sshKeys.map(abbreviateSshKey)),
    ...list('removedPasskeys', ({ passkeys }) => passkeys.map(abbreviatePasskey)),
  };
}
