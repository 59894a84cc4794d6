/** The contents of the user form, and the request that holds only what the administrator changed there. */
import { formatGroupList, parseGroupList } from '@xylem/base';
import type { admin } from '@xylem/wire/admin';

export interface UserForm {
  readonly name: string;
  /** In the format of `parseGroupList`. */
  readonly groups: string;
  /** Comma-separated. The first is the default. */
  readonly logins: string;
  /** One per line. */
  readonly sshKeys: string;
  /** Empty keeps the current password. */
  readonly password: string;
  readonly disabled: boolean;
}

export function toUserForm(user?: admin.User): UserForm {
  return {
    name: user?.name ?? '',
    groups: formatGroupList(user?.groups ?? []),
    logins: user?.details?.logins.join(', ') ?? '',
    sshKeys: user?.sshKeys.join('\n') ?? '',
    password: '',
    disabled: user?.disabled ?? false,
  };
}

export function readLists({ groups, logins, sshKeys }: UserForm): Record<'groups' | 'logins' | 'sshKeys', string[]> {
  return { groups: parseGroupList(groups), logins: splitList(logins, ','), sshKeys: splitList(sshKeys, '\n') };
}

export function createUpdate(name: string, fields: Partial<admin.UpdateUserRequest>): admin.UpdateUserRequest {
  const lists = { addGroups: [], removeGroups: [], addLogins: [], removeLogins: [], addSshKeys: [], removeSshKeys: [] };
  return { name, ...lists, password: '', keepPublications: true, ...fields };
}

/**
 * Returns the difference between the form and the user whom it showed. Throws if that conflicts with a change that
 * someone else has made meanwhile.
 *
 * @param current The user as just read. An entry that is gone already is not removed again.
 */
export function buildUserUpdate(shown: admin.User, form: UserForm, current: admin.User): admin.UpdateUserRequest {
  const { groups, logins, sshKeys } = readLists(form);
  const [shownLogins = [], currentLogins = []] = [shown.details?.logins, current.details?.logins];
  const addSshKeys = subtract(sshKeys, shown.sshKeys);
  // A key with a new comment is added again, which would undo its removal.
  if (addSshKeys.some((line) => hasKey(shown.sshKeys, line) && !hasKey(current.sshKeys, line)))
    throw new Error('Someone else has removed an SSH key that you edited, so nothing was saved. Delete its line.');
  return createUpdate(shown.name, {
    expectedId: shown.details?.id,
    addGroups: subtract(groups, shown.groups),
    removeGroups: subtract(shown.groups, groups).filter((group) => current.groups.includes(group)),
    addLogins: subtract(logins, shownLogins),
    removeLogins: subtract(shownLogins, logins).filter((login) => currentLogins.includes(login)),
    firstLogin: logins[0] === shownLogins[0] ? undefined : logins[0],
    addSshKeys,
    removeSshKeys: shown.sshKeys.filter((line) => !hasKey(sshKeys, line) && hasKey(current.sshKeys, line)),
    password: form.password,
    disabled: form.disabled === shown.disabled ? undefined : form.disabled,
  });
}

export function subtract(all: readonly string[], some: readonly string[]): string[] {
  return all.filter((each) => !some.includes(each));
}

/** Compares the keys without their comments. */
export function hasKey(lines: readonly string[], line: string): boolean {
  return lines.some((each) => each.split(/\s+/)[1] === line.split(/\s+/)[1]);
}

function splitList(text: string, separator: string): string[] {
  return text.split(separator).flatMap((part) => part.trim() || []);
}
