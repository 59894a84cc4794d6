import { RateQuota, isUserName, suggest } from '@xylem/base';
import type { AuditLog } from '@xylem/audit';
import { RegistryRequestError, notFoundError } from '@xylem/operations/errors';
import { addressLimitKey } from '@xylem/service';
import { factorKey } from '../mfa/factor-record.ts';
import type { Invitation, Passkey, UserRecord } from '../../store/records/user-record.ts';
import type { PasswordHasher } from './passwords.ts';
import { checkAssignableGroups, checkUserLogins, checkUserName, validatePassword } from './users.ts';
import type { UserStore } from './users.ts';
import { hashSecret, isSameHash, issueSecret } from '../../store/hashed-secrets.ts';
import { editEmail } from './user-edit.ts';

export interface InvitationServiceDeps {
  readonly users: UserStore;
  readonly passwords: PasswordHasher;
  readonly audit: Pick<AuditLog, 'record'>;
  /** Returns the wall-clock time in milliseconds. */
  readonly now: () => number;
}

/**
 * An administrator's request for an invitation. If `groups` or `logins` is undefined, the value from the user's unused
 * invitation is kept.
 */
export interface InvitationRequest {
  readonly name: string;
  readonly groups: readonly string[] | undefined;
  readonly logins: readonly string[] | undefined;
  readonly email?: string | undefined;
  /** Lifetime of the link in seconds, or 0 for the default. */
  readonly ttlSeconds: number;
  /** See `UserStore.change`. */
  readonly inherits?: boolean | undefined;
}

export interface IssuedInvitation {
  /** The URL fragment of the invitation link: the user name and the secret, both in base64url, joined by a dot. */
  readonly token: string;
  readonly expiresAtMs: number;
  readonly record: UserRecord;
}

/** An invitation whose secret has been verified. */
export interface VerifiedInvitation extends Invitation {
  readonly user: string;
}

const HOUR_S = 3_600;
const DEFAULT_TTL_S = { invite: 72 * HOUR_S, reset: 24 * HOUR_S } as const;
const MAX_TTL_S = 30 * 24 * HOUR_S;
/** Rate limit per client network on each replica. Accepting an invitation takes two or three requests. */
const ATTEMPTS = { perSecond: 0.5, burst: 60 } as const;
const MAX_NETWORKS = 10_000;
const ASK_AGAIN = 'ask an administrator for a new link';

/**
 * Issues and redeems single-use links with which users choose their own credentials. The secret's hash is part of the
 * user record, so a single compare-and-swap both invalidates the link and sets the credential.
 */
export class InvitationService {
  readonly #deps: InvitationServiceDeps;
  readonly #attempts = new RateQuota(ATTEMPTS, MAX_NETWORKS);

  constructor(deps: InvitationServiceDeps) {
    this.#deps = deps;
  }

  /** Creates a user who cannot log in yet. Inviting again before the link is used replaces the link. */
  async invite(
    { name, groups, logins, email, ttlSeconds, inherits }: InvitationRequest,
    actor: string,
  ): Promise<IssuedInvitation> {
    const { users, passwords, now } = this.#deps;
    checkUserName(name);
    checkAssignableGroups(groups ?? []);
    checkUserLogins(logins ?? []);
    const { token, invitation } = this.#create(name, 'invite', ttlSeconds);
    const record = await users.change(
      name,
      ({ record: earlier }) => {
        if (earlier !== undefined && earlier.invitation?.purpose !== 'invite') {
          const remedy = suggest('reset-user', name, 'to let the user choose a new password,');
          throw new RegistryRequestError('exists', `user ${name} already exists`, remedy);
        }
        const changed: UserRecord = {
          ...(earlier ?? { name, sshKeys: [], passkeys: [], published: [], disabled: false, createdAtMs: now() }),
          groups: [...new Set(groups ?? earlier?.groups)].sort(),
          logins: [...new Set(logins ?? earlier?.logins)],
          ...editEmail(email),
          password: passwords.unusable(),
          invitation,
          changedBy: actor,
          changedAtMs: now(),
        };
        const details = {
          groups: changed.groups.join(',').slice(0, 200),
          logins: changed.logins?.join(',').slice(0, 200) ?? '',
        };
        return { record: changed, steps: [], entry: { kind: 'user.invited', actor, subject: `user/${name}`, details } };
      },
      inherits,
    );
    return { token, expiresAtMs: invitation.expiresAtMs, record };
  }

  /** Removes all of a user's credentials, revokes their logins, and issues a new invitation link. */
  async reset(name: string, ttlSeconds: number, actor: string, keepsPublications = false): Promise<IssuedInvitation> {
    const { users, passwords, now } = this.#deps;
    checkUserName(name);
    const { token, invitation } = this.#create(name, 'reset', ttlSeconds);
    const record = await users.change(name, ({ record: earlier }) => {
      const changed: UserRecord = {
        ...requireResettable(name, earlier),
        password: passwords.unusable(),
        sshKeys: [],
        selfAddedKeys: [],
        passkeys: [],
        invitation,
        changedBy: actor,
        changedAtMs: now(),
      };
      return {
        record: changed,
        steps: [{ type: 'delete', key: factorKey(name) }],
        revocation: { reason: 'the credentials were reset', keepsPublications },
        entry: { kind: 'user.reset', actor, subject: `user/${name}`, details: { keepsPublications } },
      };
    });
    return { token, expiresAtMs: invitation.expiresAtMs, record };
  }

  /** Verifies a token without redeeming it. Unknown users, wrong secrets and used links all get the same error. */
  async verify(token: string, address: string): Promise<VerifiedInvitation> {
    const permit = this.#attempts.take(addressLimitKey(address), performance.now());
    if (permit.kind !== 'granted') {
      const remedy = `try again in ${Math.ceil(permit.retryAfterMs / 1_000)} s`;
      throw new RegistryRequestError('unavailable', 'too many attempts from this network', remedy);
    }
    const [encoded = '', secret = ''] = token.split('.');
    const user = Buffer.from(encoded, 'base64url').toString();
    const record = isUserName(user) ? (await this.#deps.users.find(user)).record : undefined;
    return { ...this.#requireValid(record, hashSecret(secret), address).invitation, user };
  }

  /** Redeems an invitation. If several calls run concurrently, exactly one succeeds. */
  async redeem(
    { user, hash, purpose }: VerifiedInvitation,
    credential: { readonly password: string } | { readonly passkey: Passkey },
    address: string,
  ): Promise<void> {
    const { users, passwords } = this.#deps;
    const chosen =
      'password' in credential
        ? { password: await passwords.hash(user, validatePassword(credential.password)) }
        : { passkeys: [credential.passkey] };
    await users.change(user, (read) => {
      const { record } = this.#requireValid(read.record, hash, address);
      const details = { address, purpose, credential: 'password' in credential ? 'password' : 'passkey' };
      const entry = { kind: 'user.invitation', actor: `user/${user}`, subject: `user/${user}`, details } as const;
      return { record: { ...record, ...chosen, invitation: undefined }, steps: [], entry };
    });
  }

  #requireValid(
    record: UserRecord | undefined,
    hash: string,
    address: string,
  ): { readonly record: UserRecord; readonly invitation: Invitation } {
    const invitation = record?.disabled === false ? record.invitation : undefined;
    const isMatch = invitation !== undefined && isSameHash(invitation.hash, hash);
    if (record !== undefined && isMatch && invitation.expiresAtMs > this.#deps.now()) return { record, invitation };
    const cause = isMatch ? 'this link has expired' : 'this link is invalid or has already been used';
    const subject = record === undefined ? 'anonymous' : `user/${record.name}`;
    const details = { address, cause };
    this.#deps.audit.record({ kind: 'user.invitation', actor: 'anonymous', subject, outcome: 'denied', details });
    throw new RegistryRequestError('denied', cause, ASK_AGAIN);
  }

  #create(
    name: string,
    purpose: Invitation['purpose'],
    ttlSeconds: number,
  ): { readonly token: string; readonly invitation: Invitation } {
    if (ttlSeconds > MAX_TTL_S) throw new RegistryRequestError('invalid', 'a link can be valid for at most 30 days');
    const { secret, hash } = issueSecret();
    const expiresAtMs = this.#deps.now() + 1_000 * (ttlSeconds === 0 ? DEFAULT_TTL_S[purpose] : ttlSeconds);
    const token = `${Buffer.from(name).toString('base64url')}.${secret}`;
    return { token, invitation: { purpose, hash, expiresAtMs } };
  }
}

function requireResettable(name: string, record: UserRecord | undefined): UserRecord {
  if (record === undefined)
    throw notFoundError('absent', `user ${name} not found`, suggest('invite-user', name, 'to add them,'));
  if (record.disabled)
    throw new RegistryRequestError('absent', `user ${name} is disabled`, suggest('enable-user', name, 'first'));
  if (record.external !== undefined && record.password === undefined) {
    const remedy = `reset the password at ${record.external.issuer}`;
    throw new RegistryRequestError('invalid', `user ${name} logs in with single sign-on`, remedy);
  }
  return record;
}
