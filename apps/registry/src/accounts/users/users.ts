import { GROUP_NAME_RULE, USER_NAME_RULE, formatGroupList, isGroupName, suggest } from '@xylem/base';
import type { AuditLog } from '@xylem/audit';
import { RegistryRequestError, notFoundError } from '@xylem/operations/errors';
import { POLICY_KEY, USERS_PREFIX, userKey, isUserName } from '@xylem/pki';
import type { TransactionStep, VersionedRecord } from '@xylem/pki';
import { parseLogin } from '@xylem/policy';
import { ADMIN_PREFIX } from '../../certificates/ca/own-identity.ts';
import { chooseChangedBy } from './disabling.ts';
import type { DisablingUpdate } from './disabling.ts';
import type { PasswordHasher } from './passwords.ts';
import { requireValidUser } from './callers.ts';
import { readSshKeys } from './ssh-key.ts';
import { describeEffect, describeUserChange, summarizeUserChange } from './user-change.ts';
import { applyUserEdit, checkMayHavePassword, editEmail } from './user-edit.ts';
import { findUserExcess, measureAdditions, measureUsers } from './user-capacity.ts';
import type { UserEdit } from './user-edit.ts';
import { beginUserTransaction } from './user-transaction.ts';
import type { UserRevocation, UserTransaction, UserView } from './user-transaction.ts';
import { describeWithdrawals } from './user-withdrawals.ts';
import { DISABLING_REASON, REMOVAL_REASON } from '../../store/records/user-state-record.ts';
import { getServiceAccountId } from '../../store/records/workload-records.ts';
import { decodeGroup } from '../../store/records/migration/user-encodings.ts';
import { decodePolicyRecord } from '../../store/records/policy-record.ts';
import { RESERVED_NAMES, decodeUser, extractSshKey } from '../../store/records/user-record.ts';
import type { Passkey, PasswordHash, PublicationRecord, UserRecord } from '../../store/records/user-record.ts';
import { Collection } from '../../store/collection.ts';
import { commitAudited, conflictError, mergeTransactions, retryOnConflict } from '../../store/transaction.ts';
import type { ChangeEntry } from '../../store/transaction.ts';
import { describeKeyChange } from './publication-keys.ts';
import { listUserAccessChanges } from '../../access/policy/change-summary.ts';
import { findHostConflict } from '../../access/policy/host-names.ts';
import type { HostNameDeps } from '../../access/policy/host-names.ts';

export interface UserStoreDeps extends HostNameDeps {
  readonly passwords: PasswordHasher;
  readonly audit: AuditLog;
  /** Lifetime of user credentials. */
  readonly userTtlMs: number;
  /** Returns the wall-clock time in milliseconds. */
  readonly now: () => number;
  /** Removes the records that refer to a service account by name. Called before the account is removed. */
  readonly releaseServiceAccount?: (name: string, actor: string) => Promise<void>;
  /** Rejects if a single sign-on must not create this user. */
  readonly checkExternalUser?: (login: ExternalLogin) => Promise<void>;
  /** Rejects if a new user of this name would inherit from an earlier one. `xylem apply` checks its whole plan instead. */
  readonly checkNewName?: (name: string) => Promise<void>;
  /** Set by `xylem apply`, which logs the effect of its whole plan on access. */
  readonly isPartOfPlan?: boolean;
}

export interface UserUpdate extends DisablingUpdate {
  readonly name: string;
  /** The new groups, or undefined to leave them unchanged. */
  readonly groups: readonly string[] | undefined;
  /** The new per-user logins, or undefined to leave them unchanged. */
  readonly logins?: readonly string[] | undefined;
  /** See `editEmail`. */
  readonly email?: string | undefined;
  /** The new password, or undefined to leave it unchanged. */
  readonly password: string | undefined;
  /** Whether to keep the user's publications when a new password is set. */
  readonly keepsPublications?: boolean | undefined;
  /** The new keys in `authorized_keys` format, or undefined to leave them unchanged. */
  readonly sshKeys: readonly string[] | undefined;
  /** Whether an existing user may be updated. */
  readonly replace: boolean;
  /** See `UserStore.change`. */
  readonly inherits?: boolean | undefined;
}

type HashedUpdate = Omit<UserUpdate, 'password' | 'replace'> & { readonly password: PasswordHash | undefined };

/** A user identity asserted by an OpenID provider. */
export interface ExternalLogin {
  readonly user: string;
  readonly issuer: string;
  readonly subject: string;
  readonly email?: string | undefined;
  /** Undefined if the groups are unknown. */
  readonly groups: readonly string[] | undefined;
}

interface Change {
  readonly record: UserRecord;
  /** Additional writes for the same transaction. */
  readonly steps: readonly TransactionStep[];
  /** Set if the change ends all of the user's logins. */
  readonly revocation?: UserRevocation | undefined;
  /** The audit entry, or undefined if there is none. Its `change` defaults to the user's new state. */
  readonly entry: ChangeEntry | undefined;
}

const MIN_PASSWORD_CHARACTERS = 8;
const MAX_PASSWORD_BYTES = 1_024;
export const MAX_GROUPS = 256;
export const MAX_SSH_KEYS = 32;
const MAX_LOGINS = 32;

/** Manages user records. Every method rejects with a RegistryRequestError or a StoreDownError. */
export class UserStore {
  readonly #deps: UserStoreDeps;

  constructor(deps: UserStoreDeps) {
    this.#deps = deps;
  }

  find(user: string): Promise<VersionedRecord<UserRecord>> {
    return this.#deps.store.read(userKey(user), decodeUser);
  }

  /** Reads a user and their state from the store, which unlike the mirror is never stale. */
  read(name: string): Promise<UserTransaction> {
    return beginUserTransaction(this.#deps.store, name, this.#deps.now);
  }

  /** Returns all users, sorted by name. */
  list(): Promise<readonly UserRecord[]> {
    return new Collection(this.#deps.store, USERS_PREFIX, decodeUser).list();
  }

  /** Creates or updates a user. Disabling a user revokes their credentials and closes their connections. */
  async put(update: UserUpdate, actor: string): Promise<UserRecord> {
    const { name } = update;
    checkUserName(name);
    const sshKeys = update.sshKeys && (await this.checkedSshKeys(name, update.sshKeys));
    const password = await this.#hash(name, update.password);
    return this.change(
      name,
      ({ record }) => {
        if (record !== undefined && !update.replace)
          throw new RegistryRequestError(
            'exists',
            `user ${name} already exists; replace the user or choose another name`,
          );
        return this.#planUpdate(record, { ...update, sshKeys, password }, actor);
      },
      update.inherits,
    );
  }

  /** Adds and removes single groups, logins and SSH keys of an existing user, so that concurrent edits all apply. */
  async edit(edit: UserEdit, actor: string): Promise<UserRecord> {
    const { name } = edit;
    checkUserName(name);
    const added = edit.sshKeys.add.length === 0 ? [] : await this.checkedSshKeys(name, edit.sshKeys.add);
    const password = await this.#hash(name, edit.password);
    return this.change(name, ({ record, state }) => {
      if (record === undefined) throw notFoundError('absent', `user ${name} not found`, suggest('see-users'));
      if ((edit.expectedId ?? state?.id) !== state?.id)
        throw new RegistryRequestError('conflict', `user ${name} was removed, and another user has the name now`);
      if (password !== undefined) checkMayHavePassword(record);
      const lists = applyUserEdit(record, { ...edit, sshKeys: { ...edit.sshKeys, add: added } });
      if (lists.sshKeys.length > MAX_SSH_KEYS)
        throw new RegistryRequestError('invalid', `a user can have at most ${MAX_SSH_KEYS} SSH keys`);
      return this.#planUpdate(record, { ...edit, ...lists, password, disabled: edit.disabled }, actor);
    });
  }

  async #hash(name: string, password: string | undefined): Promise<PasswordHash | undefined> {
    return password === undefined ? undefined : this.#deps.passwords.hash(name, validatePassword(password));
  }

  #planUpdate(record: UserRecord | undefined, update: HashedUpdate, actor: string): Change {
    const { now } = this.#deps;
    const { name, password, disabled = record?.disabled ?? false } = update;
    checkAssignableGroups(update.groups ?? []);
    checkUserLogins(update.logins ?? []);
    // Removing an SSH key keeps the publications, because a login with an SSH key cannot have created them.
    const keepsPublications = !disabled && (password === undefined || update.keepsPublications === true);
    const passwordHash = password ?? record?.password;
    const listed = [...(update.sshKeys ?? record?.sshKeys ?? [])];
    const selfAddedKeys = record?.selfAddedKeys?.filter((key) => listed.some((line) => extractSshKey(line) === key));
    const changed: UserRecord = {
      ...(record ?? { createdAtMs: now() }),
      name,
      groups: [...new Set(update.groups ?? record?.groups ?? [])].sort(),
      ...(passwordHash === undefined ? {} : { password: passwordHash }),
      ...(update.logins === undefined ? {} : { logins: [...new Set(update.logins)] }),
      ...editEmail(update.email),
      invitation: password === undefined && !disabled ? record?.invitation : undefined,
      // A new password clears self-added SSH keys and passkeys, because an attacker who knew the old password may have
      // added them.
      ...(password === undefined ? { sshKeys: listed, selfAddedKeys } : withoutSelfAddedKeys(listed, selfAddedKeys)),
      passkeys: password === undefined ? (record?.passkeys ?? []) : [],
      published: keepsPublications ? (record?.published ?? []) : [],
      disabled,
      changedBy: chooseChangedBy(record, update, actor),
      changedAtMs: now(),
    };
    const details = {
      groups: changed.groups.join(',').slice(0, 200),
      disabled,
      password: password === undefined ? 'kept' : 'set',
      sshKeys: changed.sshKeys.length,
      ...describeEffect(record, changed),
      ...(password !== undefined && keepsPublications && { keepsPublications }),
      ...(update.logins === undefined ? {} : { logins: update.logins.join(',').slice(0, 200) }),
    };
    // Changing the password or removing an SSH key revokes existing credentials, in case the old password or key was
    // compromised.
    const keptKeys = changed.sshKeys.map(extractSshKey);
    const isKeyGone = record?.sshKeys.some((line) => !keptKeys.includes(extractSshKey(line))) === true;
    const mustRevoke = disabled || isKeyGone || (password !== undefined && record?.password !== undefined);
    const credential = password === undefined ? 'an SSH key was removed' : 'the password was changed';
    const reason = disabled ? DISABLING_REASON : credential;
    const entry = { kind: 'user.put', actor, subject: `user/${name}`, details } as const;
    const revocation = mustRevoke ? { reason, keepsPublications } : undefined;
    return { record: changed, steps: [], revocation, entry };
  }

  /** Deletes a user and closes their connections. Returns false if the user does not exist. */
  async remove(name: string, actor: string): Promise<boolean> {
    return retryOnConflict(async () => {
      const read = await this.read(name);
      if (read.record === undefined) return false;
      if (getServiceAccountId(read.record) !== undefined) await this.#deps.releaseServiceAccount?.(name, actor);
      const plan = read.plan(undefined, { reason: REMOVAL_REASON });
      const summary = this.#listAccessChanges(read.record, undefined);
      const entry = { kind: 'user.removed', actor, subject: `user/${name}`, summary } as const;
      return (await commitAudited(this.#deps, plan, entry)) || undefined;
    });
  }

  /**
   * Creates or updates a user from an SSO login. A name stays bound to the first subject that used it, and users with
   * a password cannot log in through SSO. Otherwise, a provider that lets people choose their names would allow
   * account takeover.
   */
  async recordExternal(login: ExternalLogin): Promise<UserRecord> {
    const { now, userTtlMs } = this.#deps;
    checkUserName(login.user);
    checkGroups(login.groups ?? []);
    if ((await this.find(login.user)).record === undefined) await this.#deps.checkExternalUser?.(login);
    return this.change(login.user, ({ record }) => {
      if (record?.disabled === true)
        throw new RegistryRequestError('denied', 'the user is disabled; ask an administrator');
      if (record?.password !== undefined) {
        throw new RegistryRequestError(
          'denied',
          `user ${login.user} has a password and cannot use single sign-on; ask an administrator`,
        );
      }
      const { issuer, subject } = record?.external ?? login;
      if (issuer !== login.issuer || subject !== login.subject) {
        throw new RegistryRequestError(
          'denied',
          `the name ${login.user} belongs to a different single sign-on account; ask an administrator`,
        );
      }
      const [groups, complete] = [[...new Set(login.groups)].sort(), login.groups !== undefined];
      // Without a groups claim, the earlier groups stay as restrictions.
      const earlier = complete ? [] : (record?.external?.groups ?? []);
      const changed: UserRecord = {
        ...(record ?? { createdAtMs: now() }),
        name: login.user,
        groups: record?.groups ?? [],
        external: {
          issuer,
          subject,
          groups,
          ...(earlier.length > 0 && { groups: earlier, withdrawnGroups: earlier }),
          untilMs: now() + userTtlMs,
          complete,
          confirmedAtMs: now(),
          ...(login.email && { email: login.email }),
        },
        sshKeys: record?.sshKeys ?? [],
        passkeys: record?.passkeys ?? [],
        published: record?.published ?? [],
        disabled: false,
        changedBy: record?.changedBy ?? 'single sign-on',
        changedAtMs: record?.changedAtMs ?? now(),
      };
      const [identity, change] = [`user/${login.user}`, { issuer, subject, groups, ...(!complete && { complete }) }];
      const details = { groups: complete ? formatGroupList(groups) : 'unknown (no groups claim)' };
      const entry = { kind: 'user.signed-on', actor: identity, subject: identity, details, change } as const;
      return { record: changed, steps: [], entry };
    });
  }

  /** Updates a user's passkeys. `change` may throw a RegistryRequestError to reject the update. */
  changePasskeys(
    name: string,
    change: (passkeys: readonly Passkey[]) => Passkey[],
    actor = `user/${name}`,
  ): Promise<UserRecord> {
    return this.change(name, ({ record }) => {
      if (record === undefined) throw new RegistryRequestError('denied', 'the user was removed');
      const passkeys = change(record.passkeys);
      const details = { passkeys: passkeys.length };
      const entry = { kind: 'user.passkeys', actor, subject: `user/${name}`, details } as const;
      return { record: { ...record, passkeys }, steps: [], entry };
    });
  }

  /**
   * Updates a user's publications. `subject` is the port or host name, or else identifies the change in the audit log.
   *
   * @param issuedAtMs The issue time of the user's login, if the change must not outlast a concurrent revocation.
   */
  async changePublished(
    name: string,
    actor: string,
    subject: string,
    change: (published: readonly PublicationRecord[]) => PublicationRecord[],
    issuedAtMs = Infinity,
  ): Promise<UserRecord> {
    const conflict = await findHostConflict(this.#deps, 'publication', subject, name);
    return this.change(name, (read) => {
      const record = requireValidUser(read, issuedAtMs);
      const published = change(record.published);
      const [before, after] = [record.published, published].map((all) => all.find(({ at }) => at === subject));
      // Keys can still be revoked where an earlier release stored a conflict.
      const isReduced =
        after === undefined ||
        (after.sinceMs === before?.sinceMs && (after.keys?.length ?? 0) <= (before.keys?.length ?? 0));
      if (conflict !== undefined && !isReduced) throw new RegistryRequestError('exists', conflict);
      const keys = describeKeyChange(before, after);
      const details = { published: published.map(({ at }) => at).join(' '), ...keys.details };
      const entry = { kind: 'user.published', actor, subject, details, change: keys.change } as const;
      return { record: { ...record, published }, steps: [], entry };
    });
  }

  /** Removes a publication, if the user still has it. */
  async unpublish(name: string, actor: string, at: string): Promise<void> {
    const { record } = await this.read(name);
    if (record?.published.some((each) => each.at === at) !== true) return;
    await this.changePublished(name, actor, at, (own) => own.filter((each) => each.at !== at));
  }

  /**
   * Removes what an attacker may have added or stolen: publications, passkeys, self-added SSH keys, and any unused
   * invitation or reset link.
   */
  async withdraw(name: string, actor: string): Promise<void> {
    const { record } = await this.find(name);
    if (record === undefined) return;
    if (!record.disabled && record.published.length > 0)
      await this.changePublished(name, actor, `user/${name}`, () => []);
    if (record.passkeys.length > 0) await this.changePasskeys(name, () => [], actor);
    if ((record.selfAddedKeys ?? []).length > 0) {
      await this.#withdrawCredential(name, actor, 'remove-ssh-key', ({ sshKeys, selfAddedKeys }) =>
        withoutSelfAddedKeys(sshKeys, selfAddedKeys),
      );
    }
    if (record.invitation !== undefined)
      await this.#withdrawCredential(name, actor, 'cancel-invitation', () => ({ invitation: undefined }));
  }

  #withdrawCredential(
    name: string,
    actor: string,
    action: string,
    change: (record: UserRecord) => Partial<UserRecord>,
  ): Promise<UserRecord> {
    return this.change(name, ({ record }) => {
      if (record === undefined) throw conflictError();
      const entry = { kind: 'user.credentials', actor, subject: `user/${name}`, details: { action } } as const;
      return { record: { ...record, ...change(record) }, steps: [], entry };
    });
  }

  /** Validates SSH keys. A key identifies its user at login, so two users cannot share one. */
  async checkedSshKeys(name: string, lines: readonly string[], mayNameHolder = true): Promise<string[]> {
    const keys = await readSshKeys(lines, MAX_SSH_KEYS);
    const own = new Set(keys.map(extractSshKey));
    const others = (await this.list()).filter((other) => other.name !== name);
    const holder = others.find((other) => other.sshKeys.some((entry) => own.has(extractSshKey(entry))));
    if (holder === undefined) return keys;
    const who = mayNameHolder ? `user ${holder.name}` : 'another user';
    throw new RegistryRequestError('exists', `this SSH key already belongs to ${who}`);
  }

  /**
   * Writes the record that `decide` returns. If the user changes concurrently, `decide` is called again.
   *
   * @param inherits Whether a new user may get what an earlier user of the name has left.
   */
  async change(name: string, decide: (read: UserView) => Change, inherits = false): Promise<UserRecord> {
    return retryOnConflict(async () => {
      const read = await this.read(name);
      const { record, steps, revocation, entry: given } = decide(read);
      if (read.record === undefined && !inherits) await this.#deps.checkNewName?.(name);
      this.#checkCapacity(read.record, record);
      const withdrawals = describeWithdrawals(read.record, record, revocation !== undefined);
      const entry = given && {
        change: describeUserChange(record),
        ...summarizeUserChange(read.record, record, given, this.#listAccessChanges(read.record, record)),
        ...given,
        details: { ...given.details, ...withdrawals },
      };
      const plan = mergeTransactions(read.plan(record, revocation), { compares: [], steps });
      return (await commitAudited(this.#deps, plan, entry)) ? record : undefined;
    });
  }

  /** `xylem apply` checks its whole plan instead. */
  #checkCapacity(before: UserRecord | undefined, after: UserRecord): void {
    const { store, isPartOfPlan } = this.#deps;
    if (isPartOfPlan === true) return;
    const added = measureAdditions([[before, after]], store.mirror.decode(POLICY_KEY, decodePolicyRecord)?.yaml);
    if (added <= 0) return;
    const excess = findUserExcess(measureUsers(store.mirror.decodeUnder(USERS_PREFIX, decodeUser)), added);
    if (excess !== undefined) throw excess;
  }

  #listAccessChanges(before: UserRecord | undefined, after: UserRecord | undefined): readonly string[] {
    const { store, now, isPartOfPlan } = this.#deps;
    return isPartOfPlan === true ? [] : listUserAccessChanges(store.mirror, [before, after], now());
  }
}

function withoutSelfAddedKeys(
  lines: readonly string[],
  selfAdded: readonly string[] = [],
): Pick<UserRecord, 'sshKeys' | 'selfAddedKeys'> {
  return { sshKeys: lines.filter((line) => !selfAdded.includes(extractSshKey(line))), selfAddedKeys: undefined };
}

/** Throws a RegistryRequestError unless every login is a valid account name. */
export function checkUserLogins(logins: readonly string[]): void {
  if (logins.length > MAX_LOGINS)
    throw new RegistryRequestError('invalid', `a user can have at most ${MAX_LOGINS} logins`);
  const invalid = logins.find((login) => login === '{user}' || !parseLogin(login).ok);
  if (invalid === undefined) return;
  const remedy = 'write the name of an account on the nodes, such as deploy';
  throw new RegistryRequestError('invalid', `invalid login name ${JSON.stringify(invalid.slice(0, 60))}`, remedy);
}

export function checkUserName(name: string): void {
  if (!isUserName(name)) throw new RegistryRequestError('invalid', `invalid user name; ${USER_NAME_RULE}`);
  if (RESERVED_NAMES.has(name))
    throw new RegistryRequestError('invalid', `${name} is a reserved word in policies; choose another name`);
  if (name.startsWith(ADMIN_PREFIX)) {
    throw new RegistryRequestError(
      'invalid',
      `names that begin with ${ADMIN_PREFIX} are reserved for the registries' local administrators`,
    );
  }
}

function checkGroups(groups: readonly string[]): void {
  if (groups.length > MAX_GROUPS)
    throw new RegistryRequestError('invalid', `a user can have at most ${MAX_GROUPS} groups`);
  if (!groups.every(isGroupName)) {
    throw new RegistryRequestError('invalid', `invalid group name; ${GROUP_NAME_RULE}`);
  }
}

export function checkAssignableGroups(groups: readonly string[]): void {
  checkGroups(groups);
  const ambiguous = groups.find((group) => decodeGroup(group) !== group);
  if (ambiguous === undefined) return;
  throw new RegistryRequestError(
    'invalid',
    `group name ${JSON.stringify(ambiguous)} is reserved, because a user record encodes another name that way`,
    'choose a name that does not start with "b64:"',
  );
}

export function validatePassword(password: string): string {
  if (password.length < MIN_PASSWORD_CHARACTERS) {
    throw new RegistryRequestError('invalid', `the password must have at least ${MIN_PASSWORD_CHARACTERS} characters`);
  }
  if (Buffer.byteLength(password) > MAX_PASSWORD_BYTES) {
    throw new RegistryRequestError('invalid', `the password must have at most ${MAX_PASSWORD_BYTES} bytes`);
  }
  return password;
}
