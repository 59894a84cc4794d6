/** Edits that add and remove single entries of a user's lists. */
import { RegistryRequestError } from '@xylem/operations/errors';
import { extractSshKey, isEmailAddress } from '../../store/records/user-record.ts';
import type { UserRecord } from '../../store/records/user-record.ts';
import { getServiceAccountId } from '../../store/records/workload-records.ts';
import { fingerprintSshKey } from './ssh-key.ts';

interface ListEdit {
  readonly add: readonly string[];
  readonly remove: readonly string[];
}

/** An administrator's request to change some fields of a user. */
export interface UserEdit {
  readonly name: string;
  /** The ID of the user whom the administrator was shown. */
  readonly expectedId?: string | undefined;
  readonly groups: ListEdit;
  readonly logins: ListEdit;
  /** The login that becomes the default. */
  readonly firstLogin?: string | undefined;
  /** See `editEmail`. */
  readonly email?: string | undefined;
  /** Keys in `authorized_keys` format. A key to remove may also be given by its fingerprint. */
  readonly sshKeys: ListEdit;
  /** The new password, or undefined to leave it unchanged. */
  readonly password: string | undefined;
  /** Whether to keep the user's publications when a new password is set. */
  readonly keepsPublications?: boolean | undefined;
  /** Whether the user is disabled, or undefined to leave that unchanged. */
  readonly disabled?: boolean | undefined;
}

/** Returns the user's lists after an edit. Throws a RegistryRequestError if an entry cannot be removed. */
export function applyUserEdit(
  record: UserRecord,
  { groups, logins, firstLogin, sshKeys }: UserEdit,
): Record<'groups' | 'logins' | 'sshKeys', readonly string[]> {
  const { name, external } = record;
  const fromProvider = groups.remove.find(
    (group) => !record.groups.includes(group) && external?.groups.includes(group),
  );
  if (fromProvider !== undefined) {
    const problem = `group ${JSON.stringify(fromProvider)} of ${name} comes from single sign-on`;
    throw new RegistryRequestError('invalid', problem, `remove the membership at ${external?.issuer}`);
  }
  const identifyKey = (text: string): string => (extractSshKey(text) === '' ? text : fingerprintSshKey(text));
  const all = editList(name, 'SSH login', record.logins ?? [], logins);
  const others = editList(name, 'SSH login', all, { add: [], remove: firstLogin === undefined ? [] : [firstLogin] });
  return {
    groups: editList(name, 'group', record.groups, groups),
    logins: firstLogin === undefined ? all : [firstLogin, ...others],
    sshKeys: editList(name, 'SSH key', record.sshKeys, sshKeys, identifyKey),
  };
}

/** Returns the field to store. An empty `email` removes the address, and undefined keeps it. */
export function editEmail(email: string | undefined): Pick<UserRecord, 'email'> {
  if (email === undefined) return {};
  if (email === '' || isEmailAddress(email)) return { email: email || undefined };
  const problem = `invalid email address ${JSON.stringify(email.slice(0, 100))}`;
  throw new RegistryRequestError('invalid', problem, 'write one address in ASCII, such as carol@example.com');
}

/** Throws a RegistryRequestError if a password would replace the way in which the user logs in. */
export function checkMayHavePassword(record: UserRecord): void {
  const { name, external, password } = record;
  if (getServiceAccountId(record) !== undefined) {
    const remedy = `create an API key instead: xylem api-keys add ${name}`;
    throw new RegistryRequestError('invalid', `${name} is a service account, which has no password`, remedy);
  }
  if (external !== undefined && password === undefined) {
    const remedy = `change the password at ${external.issuer}`;
    throw new RegistryRequestError('invalid', `user ${name} logs in with single sign-on`, remedy);
  }
}

/** An entry that is added again keeps its position. Removing an absent one is an error, because it may be a typo. */
function editList(
  user: string,
  noun: string,
  current: readonly string[],
  { add, remove }: ListEdit,
  identify = (entry: string): string => entry,
): readonly string[] {
  const entries = new Map(current.map((entry) => [identify(entry), entry]));
  for (const id of new Set(remove.map(identify))) {
    const shown = `${noun} ${JSON.stringify(id.slice(0, 100))}`;
    if (add.some((entry) => identify(entry) === id))
      throw new RegistryRequestError('invalid', `cannot both add and remove ${shown}`, 'choose one');
    if (!entries.delete(id))
      throw new RegistryRequestError('invalid', `user ${user} has no ${shown}`, 'see: xylem users ls --json');
  }
  for (const entry of add) entries.set(identify(entry), entry);
  return [...entries.values()];
}
