/** What the audit events about a user say: the `change` from which a restore learns the user's state, and the words. */
import type { ChangeSummary } from '@xylem/audit';
import { isGroupName } from '@xylem/base';
import * as z from 'zod';
import type { UserRecord } from '../../store/records/user-record.ts';
import { fingerprintSshKey } from './ssh-key.ts';
import { abbreviatePasskey, abbreviateSshKey } from './user-withdrawals.ts';

const names = z.array(z.string());
const groups = z.array(z.string().refine(isGroupName)).max(256);
const identifier = z.string().min(1).max(512);

/** The user's state after the change. `groups` excludes the groups from single sign-on. */
export const userChange = z.object({
  groups,
  logins: names,
  sshKeys: names,
  passkeys: names,
  disabled: z.boolean(),
  email: z.string().optional(),
});

/** What the identity provider reported at a single sign-on. `complete` is false if it sent no groups claim. */
export const signOnChange = z.object({
  issuer: identifier,
  subject: identifier,
  groups,
  complete: z.boolean().optional(),
});

export type SignOnChange = z.output<typeof signOnChange>;

export function describeUserChange(record: UserRecord): z.output<typeof userChange> {
  return {
    groups: record.groups,
    logins: record.logins ?? [],
    sshKeys: record.sshKeys.map(abbreviateSshKey),
    passkeys: record.passkeys.map(abbreviatePasskey),
    disabled: record.disabled,
    ...(record.email !== undefined && { email: record.email }),
  };
}

/** Returns the details that name a change of a user. A restore does not read them. */
export function describeEffect(before: UserRecord | undefined, after: UserRecord): Readonly<Record<string, string>> {
  const state = after.disabled ? 'disabled' : 'enabled';
  const effect = before === undefined ? 'added' : before.disabled === after.disabled ? 'changed' : state;
  const addedGroups = after.groups.filter((group) => before?.groups.includes(group) !== true).join(', ');
  return { effect, ...(addedGroups && { addedGroups }) };
}

/** The words for an entry that was added to, and removed from, each list of a user. */
const LISTS: readonly (readonly [added: string, removed: string, read: (user: UserRecord) => readonly string[]])[] = [
  ['joins group', 'leaves group', (user) => user.groups],
  ["joins the provider's group", "leaves the provider's group", listProviderGroups],
  ['gains the SSH login', 'loses the SSH login', ({ logins = [] }) => logins],
  ['gains the SSH key', 'loses the SSH key', ({ sshKeys }) => sshKeys.map(fingerprintSshKey)],
  ['gains the passkey', 'loses the passkey', listPasskeys],
  ['gains the email address', 'loses the email address', ({ email }) => (email === undefined ? [] : [email])],
];

/** @param access The effect of the change on the user's access. */
export function summarizeUserChange(
  before: UserRecord | undefined,
  after: UserRecord,
  { actor, subject }: { readonly actor: string; readonly subject: string },
  access: readonly string[],
): ChangeSummary {
  const fields = LISTS.flatMap(([added, removed, read]) => {
    const [old, fresh] = [new Set(before && read(before)), new Set(read(after))];
    return [
      ...[...fresh.difference(old)].map((entry) => `${added} ${entry}`),
      ...[...old.difference(fresh)].map((entry) => `${removed} ${entry}`),
    ];
  });
  const [summary, identity] = [[...fields, ...access], `user/${after.name}`];
  return {
    ...(summary.length > 0 && { summary }),
    ...(actor !== identity && subject !== identity && { affected: [identity] }),
  };
}

function listProviderGroups({ external }: UserRecord): readonly string[] {
  return external?.groups.filter((group) => external.withdrawnGroups?.includes(group) !== true) ?? [];
}

/** Two passkeys can have the same name. */
function listPasskeys({ passkeys }: UserRecord): readonly string[] {
  return passkeys.map((passkey) => `${passkey.name} (${abbreviatePasskey(passkey)})`);
}
