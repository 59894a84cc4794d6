/** Reports to an administrator which credentials and publications a change has removed from a user. */
import { fingerprintSshKey } from './ssh-key.ts';
import type { UserRecord } from '../../store/records/user-record.ts';

interface Sources {
  readonly users: { read(name: string): Promise<{ readonly record: UserRecord | undefined }> };
  readonly factors: {
    of(name: string): Promise<{ readonly totp?: unknown; readonly recoveryCodes: readonly unknown[] }>;
  };
}

export function describePublications(record: UserRecord | undefined): string[] {
  return (record?.published ?? []).map(({ at, keys = [] }) =>
    keys.length === 0 ? at : `${at} (keys and share links: ${keys.map(({ name }) => name).join(', ')})`,
  );
}

/**
 * Call this before a change, and the returned function after it. That function returns a warning that lists what was
 * removed.
 */
export async function trackLosses({ users, factors }: Sources, name: string): Promise<() => Promise<string[]>> {
  const list = async (): Promise<readonly string[]> => {
    const [{ record }, { totp, recoveryCodes }] = await Promise.all([users.read(name), factors.of(name)]);
    if (record === undefined) return [];
    return [
      ...describePublications(record).map((each) => `the publication at ${each}`),
      ...record.passkeys.map((each) => `the passkey ${JSON.stringify(each.name)}`),
      ...record.sshKeys.map((line) => `the SSH key ${fingerprintSshKey(line)}`),
      ...(totp === undefined ? [] : ['the authenticator app']),
      ...(recoveryCodes.length === 0 ? [] : ['the recovery codes']),
      ...(record.invitation === undefined ? [] : ['the unused invitation or reset link']),
    ];
  };
  // Ignore read errors. They must neither prevent the removal of access nor make a stored change appear to have failed.
  const before = await list().catch(() => []);
  return async () => {
    const after = before.length === 0 ? [] : await list().catch(() => undefined);
    const lost = before.filter((each) => after?.includes(each) !== true);
    return lost.length === 0 ? [] : [`this ${after ? 'removed' : 'may have removed'} from ${name}: ${lost.join('; ')}`];
  };
}
