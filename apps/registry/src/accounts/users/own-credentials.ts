import { suggest } from '@xylem/base';
import { RegistryRequestError, notFoundError } from '@xylem/operations/errors';
import type { AccessToken } from '@xylem/pki/statements';
import { extractSshKey } from '../../store/records/user-record.ts';
import type { UserRecord } from '../../store/records/user-record.ts';
import type { PasswordHasher } from './passwords.ts';
import { fingerprintSshKey } from './ssh-key.ts';
import { validatePassword } from './users.ts';
import type { UserStore } from './users.ts';

/** The authenticated user who is changing their own account. */
export interface AccountOwner {
  /** The record against which the request was authorized. */
  readonly record: UserRecord;
  /** Client IP address. */
  readonly address: string;
}

/** Applies the changes that users make to their own password and SSH keys. */
export class OwnCredentials {
  readonly #users: UserStore;
  readonly #passwords: PasswordHasher;

  constructor(users: UserStore, passwords: PasswordHasher) {
    this.#users = users;
    this.#passwords = passwords;
  }

  /** Sets the password and revokes all of the user's logins, including the caller's. */
  async setPassword(owner: AccountOwner, text: string): Promise<UserRecord> {
    const { external, password: current } = owner.record;
    if (external !== undefined && current === undefined) {
      const remedy = `change your password at ${external.issuer}`;
      throw new RegistryRequestError('denied', 'your account uses single sign-on', remedy);
    }
    const password = await this.#passwords.hash(owner.record.name, validatePassword(text));
    const change = (): Partial<UserRecord> => ({ password, invitation: undefined });
    return this.update(owner, 'set-password', change, 'the password was changed');
  }

  /** Adds keys in `authorized_keys` format. Adding a key again only updates its comment. */
  async addSshKeys(owner: AccountOwner, text: string): Promise<UserRecord> {
    const { name, sshKeys: known } = owner.record;
    if (text.trim() === '')
      throw new RegistryRequestError('invalid', 'no SSH key was given', 'use a file such as ~/.ssh/id_ed25519.pub');
    const sshKeys = await this.#users.checkedSshKeys(name, [...known, text], false);
    const added = sshKeys.map(extractSshKey).filter((key) => !known.map(extractSshKey).includes(key));
    return this.update(owner, 'add-ssh-key', (record) => {
      if (record.sshKeys.join('\n') !== known.join('\n')) throw changedConcurrently();
      return { sshKeys, selfAddedKeys: [...(record.selfAddedKeys ?? []), ...added] };
    });
  }

  /**
   * Removes an SSH key and revokes all of the user's logins, because any of them may have been created with that key.
   */
  removeSshKey(owner: AccountOwner, fingerprint: string): Promise<UserRecord> {
    const change = ({ sshKeys, selfAddedKeys }: UserRecord): Partial<UserRecord> => {
      const line = sshKeys.find((each) => fingerprintSshKey(each) === fingerprint);
      if (line === undefined) throw notFoundError('invalid', 'you have no SSH key with this fingerprint');
      return {
        sshKeys: sshKeys.filter((each) => each !== line),
        selfAddedKeys: selfAddedKeys?.filter((key) => key !== extractSshKey(line)),
      };
    };
    return this.update(owner, 'remove-ssh-key', change, 'an SSH key was removed');
  }

  /**
   * Applies and audits a change. It fails if the user was disabled or reset after the request was authorized.
   *
   * @param revocationReason If set, the same transaction revokes all of the user's logins. Publications stay.
   */
  update(
    { record: { name, password }, address }: AccountOwner,
    action: string,
    change: (record: UserRecord) => Partial<UserRecord>,
    revocationReason?: string,
  ): Promise<UserRecord> {
    return this.#users.change(name, ({ record }) => {
      if (record === undefined || record.disabled || record.password?.salt !== password?.salt)
        throw changedConcurrently();
      const identity = `user/${name}`;
      const details = { action, address };
      const entry = { kind: 'user.credentials', actor: identity, subject: identity, details } as const;
      const revocation =
        revocationReason === undefined ? undefined : { reason: revocationReason, keepsPublications: true };
      return { record: { ...record, ...change(record) }, steps: [], revocation, entry };
    });
  }
}

function changedConcurrently(): RegistryRequestError {
  return new RegistryRequestError('conflict', 'your account was modified concurrently', 'try again');
}

/** Throws unless a login of this kind may change credentials. Failures use status 403, because the login remains valid. */
export function checkMayChangeCredentials(record: UserRecord, { by }: Pick<AccessToken, 'by'>): void {
  if (by === 'ssh-key') {
    const message = 'you cannot change credentials when logged in with an SSH key or as a service account';
    throw new RegistryRequestError('denied', message, suggest('sign-in'));
  }
  if (record.invitation !== undefined)
    throw new RegistryRequestError('denied', 'your credentials were reset', 'use the link from your administrator');
}
