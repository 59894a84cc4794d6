/** Checks that a caller's credential is still valid. Every registry operation runs this check first. */
import { suggest } from '@xylem/base';
import type { Remedy } from '@xylem/base';
import type { StreamPeer } from '@xylem/connection';
import { RegistryRequestError } from '@xylem/operations/errors';
import { ADMIN_PREFIX } from '../../certificates/ca/own-identity.ts';
import type { RegistryRevocationChecker } from '../../certificates/identities/revocation-checker.ts';
import { MAX_BACKDATING_MS } from './issue-times.ts';
import type { StoreMirror } from '../../store/mirror.ts';
import { StoreDownError } from '../../store/registry-store.ts';
import { rolledBackError } from '../../store/rollback-hold.ts';
import type { RollbackHold } from '../../store/rollback-hold.ts';
import type { UserRecord } from '../../store/records/user-record.ts';
import type { UserDirectory } from './user-directory.ts';
import type { UserView } from './user-transaction.ts';

export interface CallerCheckerDeps {
  readonly mirror: Pick<StoreMirror, 'revision'>;
  readonly revoked: Pick<RegistryRevocationChecker, 'checkCredential' | 'checkIssuer'>;
  readonly directory: Pick<UserDirectory, 'get'>;
  /**
   * Whether an external CA issues user certificates. Its users need no record, and a certificate may predate its user's
   * record.
   */
  readonly hasExternalCa: boolean;
  readonly findHold?: () => RollbackHold | undefined;
}

/** Why a login is invalid, and what its holder can do. */
export interface LoginRefusal {
  readonly detail: string;
  readonly remedy: Remedy | string;
}

/** Temporary refusals. Unlike all others, they do not mean that the credential is invalid. */
export const NOT_LOADED = 'the registry has not loaded its users yet; try again';
export const ROLLED_BACK = 'the store was rolled back';
const LOG_IN = suggest('sign-in');
const ASK_ADMINISTRATOR = 'your account is disabled or was removed, so ask an administrator';
const USER = 'user/';
const REVOKED = 'its certificate was revoked';
/** How far a credential's issue time may precede its user's creation, to allow for backdated logins and clock skew. */
const CREATION_TOLERANCE_MS = 2 * MAX_BACKDATING_MS;

/** Checks callers against the store mirror, so it also works while the store is down. */
export class CallerChecker {
  readonly #deps: CallerCheckerDeps;

  constructor(deps: CallerCheckerDeps) {
    this.#deps = deps;
  }

  /**
   * Returns why a credential issued to `identity` (such as `user/alice`) at `issuedAtMs` is invalid, or undefined if it
   * is valid.
   */
  refusal(identity: string, issuedAtMs: number): string | undefined {
    const { mirror, revoked, directory, hasExternalCa, findHold } = this.#deps;
    const revocation = revoked.checkCredential(identity, issuedAtMs);
    if (revocation !== undefined || !identity.startsWith(USER) || identity.startsWith(`${USER}${ADMIN_PREFIX}`))
      return revocation;
    if (mirror.revision === 0n) return NOT_LOADED;
    const name = identity.slice(USER.length);
    if (findHold?.()?.admins.includes(name) === false) return ROLLED_BACK;
    const user = directory.get(name);
    if (!hasExternalCa || user.record?.disabled === true) return findUserRefusal(user, issuedAtMs);
    return issuedAtMs < (user.state?.revokedBeforeMs ?? 0) ? REVOKED : undefined;
  }

  /** Returns why the certificate of a connection is invalid, if its root was distrusted after the handshake. */
  issuerRefusal(peer: Pick<StreamPeer, 'certificate'>): string | undefined {
    return this.#deps.revoked.checkIssuer(peer);
  }

  /** Like `refusal`, for clients that discard a refused login. Throws instead of a temporary refusal. */
  finalRefusal(identity: string, issuedAtMs: number): LoginRefusal | undefined {
    if (this.#deps.mirror.revision === 0n) throw new StoreDownError('the users are not loaded');
    const refusal = this.refusal(identity, issuedAtMs);
    if (refusal === ROLLED_BACK) throw rolledBackError();
    return refusal === undefined
      ? undefined
      : { detail: refusal, remedy: this.isDeactivated(identity) ? ASK_ADMINISTRATOR : LOG_IN };
  }

  /** Whether the identity is a user who is known to be disabled or removed, so that a new login cannot help. */
  isDeactivated(identity: string): boolean {
    const { mirror, directory, hasExternalCa } = this.#deps;
    if (!identity.startsWith(USER) || identity.startsWith(`${USER}${ADMIN_PREFIX}`) || mirror.revision === 0n)
      return false;
    return directory.get(identity.slice(USER.length)).record?.disabled ?? !hasExternalCa;
  }
}

/** Returns the remedy for a reason from `findUserRefusal`. */
export function chooseLoginRemedy({ record }: UserView): Remedy | string {
  return record === undefined || record.disabled ? ASK_ADMINISTRATOR : LOG_IN;
}

/** Returns why a credential issued at `issuedAtMs` is invalid for this user, or undefined if it is valid. */
export function findUserRefusal({ record, state }: UserView, issuedAtMs: number): string | undefined {
  if (record === undefined || state === undefined) return 'the user does not exist';
  if (record.disabled) return 'the user is disabled';
  if (issuedAtMs < state.revokedBeforeMs) return REVOKED;
  return issuedAtMs < state.createdAtMs - CREATION_TOLERANCE_MS
    ? 'the login belongs to an earlier user of this name'
    : undefined;
}

/** Returns the user's record. Throws a RegistryRequestError if `findUserRefusal` finds a reason. */
export function requireValidUser(user: UserView, issuedAtMs: number): UserRecord {
  const refusal = findUserRefusal(user, issuedAtMs);
  if (refusal === undefined && user.record !== undefined) return user.record;
  throw new RegistryRequestError('revoked', refusal ?? REVOKED, chooseLoginRemedy(user));
}
