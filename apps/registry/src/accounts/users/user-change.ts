/** The `change` of the audit events about a user, from which a restore learns the user's state. */
import { isGroupName } from '@xylem/base';
import * as z from 'zod';
import type { UserRecord } from '../../store/records/user-record.ts';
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

/** Returns the details with which an event says in words what has changed. A restore does not read them. */
export function describeEffect(before: UserRecord | undefined, after: UserRecord): Readonly<Record<string, string>> {
  const state = after.disabled ? 'disabled' : 'enabled';
  const effect = before === undefined ? 'added' : before.disabled === after.disabled ? 'changed' : state;
  const old = before?.groups ?? [];
  const [addedGroups, removedGroups] = [listMissing(after.groups, old), listMissing(old, after.groups)];
  return { effect, ...(addedGroups && { addedGroups }), ...(removedGroups && { removedGroups }) };
}

function listMissing(all: readonly string[], from: readonly string[]): string {
  return all.filter((group) => !from.includes(group)).join(', ');
}
