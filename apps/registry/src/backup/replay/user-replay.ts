/** Updates one user's records in a backup with the events logged since that backup. */
import { randomBytes } from 'node:crypto';
import { decodeRevocation, revocationKey, userKey } from '@xylem/pki';
import { usesMfa } from '@xylem/policy';
import type { Policy } from '@xylem/policy';
import { Secret } from 'otpauth';
import { decodeFactors, factorKey } from '../../accounts/mfa/factor-record.ts';
import type { FactorRecord } from '../../accounts/mfa/factor-record.ts';
import { SCIM_BLOCK, SCIM_LASTING_BLOCK } from '../../accounts/scim/records.ts';
import { FILES_BLOCK } from '../../accounts/users/disabling.ts';
import { signOnChange, userChange } from '../../accounts/users/user-change.ts';
import { UNUSABLE_HASH, encodeUser, extractSshKey, hasUsablePassword } from '../../store/records/user-record.ts';
import type { UserRecord } from '../../store/records/user-record.ts';
import { DISABLING_REASON } from '../../store/records/user-state-record.ts';
import { abbreviatePasskey, abbreviateSshKey } from '../../accounts/users/user-withdrawals.ts';
import { coverLogins } from './ended-logins.ts';
import type { ReplayEvent } from './events.ts';
import { GroupReplay } from './group-replay.ts';
import { isKept } from './logged-change.ts';
import type { LoggedChange } from './logged-change.ts';
import { proveMembership } from './migration/text-memberships.ts';
import { choosePasswordRecovery, describeRecovery } from './recovery.ts';
import { xylem } from './restored-store.ts';
import type { RestoredStore } from './restored-store.ts';

/** The events that `UserReplay` applies. The caller handles logouts and removals. */
export type UserChange = ReplayEvent<'users'> & {
  readonly kind: Exclude<ReplayEvent<'users'>['kind'], 'user.logout' | 'user.removed'>;
};

const TOTP_STEP_MS = 30_000;
const UNUSABLE_PASSWORD = { hash: UNUSABLE_HASH, N: 1_024, r: 8, p: 1 } as const;

export class UserReplay {
  readonly #store: RestoredStore;
  readonly #policy: Policy;
  readonly #saved: UserRecord;
  readonly #savedFactors: FactorRecord | undefined;
  readonly #changedAtMs: number;
  /** The user's state after the events so far. It may allow more than the backup until `finish` limits it. */
  readonly #user: UserRecord;
  readonly #groups: GroupReplay;
  #factors: FactorRecord | undefined;
  #passkeyCount: number;
  #revokedBeforeMs = 0;
  /** The logins since the last withdrawal that ended all of them. */
  readonly #logins: UserChange[] = [];
  #needsPassword = false;
  #isPasskeyLost = false;
  #mayHaveOtherKeys = false;

  constructor(store: RestoredStore, policy: Policy, saved: UserRecord) {
    this.#store = store;
    this.#policy = policy;
    this.#saved = saved;
    this.#user = { ...saved };
    this.#groups = new GroupReplay(store, policy, saved);
    this.#factors = this.#savedFactors = store.get(factorKey(saved.name), decodeFactors);
    this.#passkeyCount = saved.passkeys.length;
    const revocation = store.get(revocationKey(`user/${saved.name}`), decodeRevocation);
    // A record may still have the publications that the user's revocation has ended.
    this.#user.published = saved.published.filter(({ sinceMs }) => sinceMs >= (revocation?.beforeMs ?? 0));
    this.#changedAtMs = Math.max(saved.changedAtMs, revocation?.beforeMs ?? 0);
  }

  apply(event: UserChange): void {
    const user = this.#user;
    const isIncluded = this.#store.includes(event, this.#changedAtMs);
    // A change made during the backup can wrongly appear to be included, so apply the event's state anyway. Applying it
    // twice is harmless.
    if (!isIncluded || event.atMs >= this.#changedAtMs) this.#applyState(event, isIncluded);
    if (event.kind === 'user.login') this.#logins.push(event);
    if (isIncluded) return;
    if (event.values.endsLogins === true) this.endLogins(event.atMs);
    switch (event.kind) {
      case 'user.put':
      case 'user.invited':
        return this.#put(event);
      case 'user.reset':
        this.#dropPassword();
        user.sshKeys = [];
        return this.#resetFactors(event);
      case 'user.mfa-reset':
        return this.#resetFactors(event);
      case 'user.invitation':
        this.#needsPassword ||= !this.#store.includes(event);
        return;
      case 'user.credentials':
        return this.#changeCredentials(event);
      case 'user.passkeys':
        return this.#changePasskeys(event);
      case 'user.mfa':
        return this.#spendCode(event);
      case 'user.deactivated':
      case 'user.reactivated':
      case 'user.groups-withdrawn':
        return this.#applyScim(event);
      case 'user.signed-on':
      case 'user.mfa-challenged':
      case 'user.login':
        return this.#logIn(event);
      case 'identity.revoked':
        this.#dropSelfAddedCredentials(event);
        return this.endLogins(event.atMs);
      case 'api-key.revoked':
        user.published = [];
        return this.endLogins(event.atMs);
    }
  }

  /** Ends the logins that began before the given time, or all logins if the store has since lost that withdrawal. */
  endLogins(atMs: number): void {
    const { revivedAtMs, nowMs } = this.#store;
    const beforeMs = coverLogins(this.#store, atMs, this.#logins.splice(0));
    this.#revokedBeforeMs = Math.max(this.#revokedBeforeMs, beforeMs, atMs < revivedAtMs ? nowMs : 0);
  }

  /**
   * Removes what someone with a withdrawn credential may have added to the account on a rolled-back store.
   *
   * @param misuses The events about this user that needed a withdrawn credential.
   */
  reverse(misuses: readonly LoggedChange[]): void {
    const [user, { backupAtMs, nowMs }] = [this.#user, this.#store];
    this.endLogins(nowMs);
    user.passkeys = user.passkeys.filter(({ addedAtMs }) => addedAtMs < backupAtMs);
    for (const { kind, values, atMs } of misuses) {
      const { action, password } = values;
      const setsPassword = kind === 'user.invitation' || action === 'set-password' || password === 'set';
      if (setsPassword && hasUsablePassword(user)) this.#dropPassword();
      if (action === 'add-ssh-key') this.#dropSelfAddedKeys();
      if (action === 'new-recovery-codes') this.#factors &&= { ...this.#factors, recoveryCodes: [] };
      if (action === 'add-totp' && this.#factors?.totp !== undefined) this.#replaceApp(atMs);
      const mayCreate = kind === 'user.put' || kind === 'user.invited' || kind === 'user.signed-on';
      const isCreated = mayCreate && (user.createdAtMs ?? 0) >= backupAtMs;
      if ((isCreated || kind === 'user.reactivated') && !user.disabled) {
        user.disabled = true;
        this.#lose('may have been added or enabled with a withdrawn credential', xylem('users', 'enable', user.name));
      }
    }
  }

  /** Stores the result and reports it. */
  finish(): void {
    const [store, saved, user] = [this.#store, this.#saved, this.#user];
    const { name } = saved;
    if (saved.disabled && !user.disabled) this.#lose('was enabled', xylem('users', 'enable', name));
    if (user.disabled && !saved.disabled) {
      if (user.changedBy !== SCIM_LASTING_BLOCK) user.changedBy = 'restore';
      user.changedAtMs = store.nowMs;
      this.endLogins(store.nowMs);
    }
    user.disabled ||= saved.disabled;
    const { isProven, ...groups } = this.#groups.finish();
    Object.assign(user, groups);
    if (!isProven) this.endLogins(store.nowMs);
    user.logins = saved.logins?.filter((login) => user.logins?.includes(login) === true);
    if (user.email !== saved.email) {
      if (user.email !== undefined)
        this.#lose('got another email address', xylem('users', 'set', name, '--email', user.email));
      user.email = undefined;
    }
    user.selfAddedKeys = user.selfAddedKeys?.filter((key) => user.sshKeys.some((line) => extractSshKey(line) === key));
    const reason = user.disabled ? DISABLING_REASON : 'its logins were ended after the backup';
    if (store.revoke({ identity: `user/${name}`, beforeMs: this.#revokedBeforeMs, reason })) {
      store.withdrawn.add(
        `user/${name}: ended the logins from before ${new Date(this.#revokedBeforeMs).toISOString()}`,
      );
      // Advance `sinceMs` of the remaining publications past the revocation, because older publications count as
      // revoked.
      const sinceMs = Math.ceil(this.#revokedBeforeMs / 1_000) * 1_000;
      user.published = user.published.map((each) => ({ ...each, sinceMs: Math.max(each.sinceMs, sinceMs) }));
    }
    // Without a second factor, anyone with the user's password could enrol one.
    const hasFactor = user.passkeys.length > 0 || this.#factors?.totp !== undefined;
    this.#isPasskeyLost = this.#passkeyCount > 0 && !hasFactor && usesMfa(this.#policy);
    if (this.#isPasskeyLost) this.#replaceApp(store.nowMs);
    store.put(userKey(name), encodeUser(user));
    if (this.#factors === undefined) store.delete(factorKey(name));
    else store.put(factorKey(name), JSON.stringify(this.#factors));
    this.#reportWithdrawals();
    if (!user.disabled) this.#reportCredentials();
  }

  /** Applies the groups and logins in an event's `change`, or else what its text proves. */
  #applyState(event: UserChange, isIncluded: boolean): void {
    const user = this.#user;
    const state = userChange.safeParse(event.change).data;
    if (state !== undefined) {
      // Other events only repeat the state, which may be that of a store that had lost a withdrawal.
      const isEdit = event.kind === 'user.put' || event.kind === 'user.invited';
      if (!isEdit && !isIncluded && event.atMs < this.#store.revivedAtMs) return;
      this.#groups.assign(state.groups);
      user.logins = state.logins;
      user.email = state.email;
      if (isIncluded) user.disabled = state.disabled;
    } else if (event.kind === 'user.signed-on') this.#groups.signOn(signOnChange.safeParse(event.change).data);
    else if (!isIncluded && (event.kind === 'user.put' || event.kind === 'user.invited')) {
      this.#groups.assignFromText(event.memberships?.groups);
      const [list, had] = [event.memberships?.logins, user.logins ?? []];
      user.logins = this.#saved.logins?.filter((each) => proveMembership(list, each, had.includes(each)));
    }
  }

  #logIn(event: UserChange): void {
    if (event.signOn === undefined || this.#store.includes(event)) return;
    this.#groups.lapse(event.atMs);
    // A user with a password cannot use single sign-on.
    if (event.signOn === 'unknown-groups' && this.#user.password === undefined) this.#groups.signOn(undefined);
  }

  #applyScim(event: UserChange): void {
    const user = this.#user;
    if (event.kind === 'user.reactivated') return void (user.disabled = false);
    this.#groups.lapse(event.atMs);
    if (event.kind === 'user.groups-withdrawn') return;
    [user.disabled, user.sshKeys, user.passkeys, user.published, this.#passkeyCount] = [true, [], [], [], 0];
    const isSavedBlock = this.#saved.disabled && user.changedBy === SCIM_BLOCK;
    if (!isSavedBlock || event.values.isLasting === true) user.changedBy = SCIM_LASTING_BLOCK;
  }

  /**
   * Prevents SCIM or `xylem apply` from re-enabling a user that it disabled, once an administrator has changed that
   * user.
   */
  #takeOverBlock(): void {
    const user = this.#user;
    if (user.disabled && user.changedBy === SCIM_BLOCK) user.changedBy = SCIM_LASTING_BLOCK;
    else if (user.changedBy === FILES_BLOCK) user.changedBy = 'restore';
  }

  #put(event: UserChange): void {
    const user = this.#user;
    this.#takeOverBlock();
    const { disabled, password } = event.values;
    if (typeof disabled === 'boolean') user.disabled = disabled;
    if (disabled === true) user.published = [];
    if (disabled === true || (password === 'set' && user.password !== undefined)) this.endLogins(event.atMs);
    if (password === 'set') {
      this.#dropPassword();
      this.#dropSelfAddedCredentials(event);
    }
    const count = event.values.sshKeys ?? Infinity;
    if (event.removesSshKeys !== undefined || count < user.sshKeys.length) this.#dropSshKeys(event);
    else this.#mayHaveOtherKeys ||= count !== Infinity;
  }

  #changeCredentials(event: UserChange): void {
    const { action } = event.values;
    const isIncluded = this.#store.includes(event, this.#savedFactors?.totp?.addedAtMs ?? 0);
    if (action === 'set-password') {
      this.#dropPassword();
      this.endLogins(event.atMs);
    } else if (action === 'remove-ssh-key') {
      // An administrator removes keys this way only as part of a revocation, which has its own event.
      if (event.actor === event.subject) this.#dropSshKeys(event);
    } else if (action === 'add-totp') {
      // The backup lacks the new TOTP secret.
      if (!isIncluded) this.#replaceApp(event.atMs);
    } else if (action === 'remove-totp') {
      if (!isIncluded) this.#factors = undefined;
    } else if (action === 'new-recovery-codes') {
      if (!isIncluded) this.#factors &&= { ...this.#factors, recoveryCodes: [] };
    } else if (action !== 'add-ssh-key' && action !== 'cancel-invitation')
      this.#store.cannotReplay(event, 'has an unknown action');
  }

  /** Stores a TOTP secret that nobody knows, so that the password alone does not suffice. */
  #replaceApp(addedAtMs: number): void {
    const totp = { secret: new Secret({ size: 20 }).base32, lastStep: 0, addedAtMs };
    this.#factors = { totp, recoveryCodes: [], failures: {} };
  }

  #changePasskeys(event: UserChange): void {
    const user = this.#user;
    const count = event.values.passkeys ?? 0;
    // If only the number of passkeys is known, remove all of them when it falls.
    const kept = event.keptPasskeys ?? (count < this.#passkeyCount ? { only: [] } : { except: [] });
    user.passkeys = user.passkeys.filter((each) => isKept(kept, abbreviatePasskey(each)));
    this.#passkeyCount = count;
  }

  #spendCode(event: UserChange): void {
    const factors = this.#factors;
    const { method } = event.values;
    if (factors === undefined || this.#store.includes(event)) return;
    if (method === 'recovery-code') this.#factors = { ...factors, recoveryCodes: [] };
    if (method !== 'totp' || factors.totp === undefined) return;
    // Mark the next time step as used too, because its code would also have been accepted.
    const usedAtMs = Math.min(event.atMs, this.#store.presentMs);
    const lastStep = Math.max(factors.totp.lastStep, Math.floor(usedAtMs / TOTP_STEP_MS) + 1);
    this.#factors = { ...factors, totp: { ...factors.totp, lastStep } };
  }

  #resetFactors({ atMs, values }: UserChange): void {
    [this.#user.passkeys, this.#factors, this.#passkeyCount] = [[], undefined, 0];
    if (values.keepsPublications !== true) this.#user.published = [];
    this.endLogins(atMs);
  }

  #dropPassword(): void {
    this.#user.password = { ...UNUSABLE_PASSWORD, salt: randomBytes(16).toString('base64') };
    this.#needsPassword = true;
  }

  #dropSelfAddedKeys(): void {
    const user = this.#user;
    user.sshKeys = user.sshKeys.filter((line) => user.selfAddedKeys?.includes(extractSshKey(line)) !== true);
  }

  #dropSelfAddedCredentials({ values }: UserChange): void {
    const user = this.#user;
    this.#dropSelfAddedKeys();
    [user.passkeys, this.#passkeyCount] = [[], 0];
    if (values.keepsPublications !== true) user.published = [];
  }

  /**
   * Removes the SSH keys that the event names. If the event does not identify the removed keys, removes all of the
   * user's SSH keys.
   */
  #dropSshKeys({ removesSshKeys, keptSshKeys: kept, atMs }: UserChange): void {
    if (removesSshKeys === false) return;
    const user = this.#user;
    if (kept === undefined && user.sshKeys.length > 0)
      this.#lose(
        'lost an SSH key, and the log does not say which',
        xylem('users', 'set', user.name, '--add-ssh-key', 'FILE'),
      );
    user.sshKeys = user.sshKeys.filter((line) => kept !== undefined && isKept(kept, abbreviateSshKey(line)));
    this.endLogins(atMs);
  }

  #reportWithdrawals(): void {
    const [saved, user] = [this.#saved, this.#user];
    const add = (text: string): void => void this.#store.withdrawn.add(`user/${user.name}: ${text}`);
    const compare = (noun: string, read: (record: UserRecord) => readonly string[]): void => {
      for (const each of read(saved)) if (!read(user).includes(each)) add(`removed ${noun} ${each}`);
    };
    if (user.disabled && !saved.disabled) add('disabled');
    if (hasUsablePassword(saved) && !hasUsablePassword(user)) add('removed the old password');
    compare('the group', ({ groups }) => groups);
    compare('the login', ({ logins = [] }) => logins);
    compare('the email address', ({ email }) => (email === undefined ? [] : [email]));
    compare('the SSH key', ({ sshKeys }) => sshKeys.map((line) => `SHA256:${abbreviateSshKey(line)}...`));
    compare('the publication at', ({ published }) => published.map(({ at }) => at));
    for (const each of saved.passkeys) if (!user.passkeys.includes(each)) add(`removed the passkey ${each.name}`);
    for (const group of user.groups) if (!saved.groups.includes(group)) add(`added the restricting group ${group}`);
    if (user.external !== saved.external) add('ended the groups of an earlier single sign-on');
    const [before, after] = [this.#savedFactors, this.#factors];
    if (before?.totp !== undefined && before.totp.secret !== after?.totp?.secret) add('removed the authenticator app');
    else if ((before?.recoveryCodes.length ?? 0) > (after?.recoveryCodes.length ?? 0))
      add('removed the recovery codes');
  }

  #reportCredentials(): void {
    const [store, user] = [this.#store, this.#user];
    const { name, sshKeys } = user;
    const totp = this.#factors?.totp;
    const isAppLost = totp !== undefined && totp.secret !== this.#savedFactors?.totp?.secret;
    if (this.#needsPassword) {
      const needsReset = isAppLost || user.invitation !== undefined;
      const recovery = needsReset ? 'reset' : choosePasswordRecovery(store, user);
      store.lost.push(describeRecovery(store, user, 'got a new password or link', recovery));
    } else if (isAppLost) {
      const problem = `added ${this.#isPasskeyLost ? 'a passkey' : 'an authenticator app'} that cannot be restored`;
      store.lost.push(describeRecovery(store, user, problem, 'reset-mfa'));
    }
    if (this.#mayHaveOtherKeys && sshKeys.length > 0) {
      const command = xylem('users', 'set', name, '--remove-ssh-key', 'FINGERPRINT');
      const text = `user/${name} was changed by an earlier release, which does not log whether an SSH key was replaced`;
      store.undecided.push({ text, command });
    }
  }

  #lose(text: string, command: string): void {
    this.#store.lost.push({ text: `user/${this.#saved.name} ${text}`, command });
  }
}
