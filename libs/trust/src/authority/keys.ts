import { escapeUserName } from '@xylem/base';

/** Access tokens bear the name, in 128 characters. */
const MAX_LOGIN_NAME = 100;

/** Everything about authority lives under this prefix; one watch covers it. */
export const AUTHORITY_PREFIX = '/xylem/authority/v1/';
/** First key after the prefix. */
export const AUTHORITY_PREFIX_END = '/xylem/authority/v10';

export const TRUST_KEY = `${AUTHORITY_PREFIX}trust`;
export const POLICY_KEY = `${AUTHORITY_PREFIX}policy`;
export const TOKENS_PREFIX = `${AUTHORITY_PREFIX}tokens/`;
export const IDENTITIES_PREFIX = `${AUTHORITY_PREFIX}identities/`;
export const REVOCATIONS_PREFIX = `${AUTHORITY_PREFIX}revocations/`;
export const USERS_PREFIX = `${AUTHORITY_PREFIX}users/`;
/** Logins that count, by their users: for these to see. */
export const LOGINS_PREFIX = `${AUTHORITY_PREFIX}logins/`;
/** Agents that were attached, by identity. */
export const ROSTER_PREFIX = `${AUTHORITY_PREFIX}roster/`;

/** The certificate that browsers are shown, and what getting it needs. */
export const PAGE_CERTIFICATE_PREFIX = `${AUTHORITY_PREFIX}page-certificate/`;

/** @param hash SHA-256 of the token's secret, lower-case hex. */
export function tokenKey(hash: string): string {
  return `${TOKENS_PREFIX}${hash}`;
}

export function identityKey(identity: string): string {
  return `${IDENTITIES_PREFIX}${identity}`;
}

export function rosterKey(identity: string): string {
  return `${ROSTER_PREFIX}${identity}`;
}

export function revocationKey(identity: string): string {
  return `${REVOCATIONS_PREFIX}${identity}`;
}

/** Names one login of a user, certificate and access token: the second of its issue tells it from others. */
export function loginId(user: string, issuedAtMs: number): string {
  return `${Math.floor(issuedAtMs / 1_000)}-${user.slice(0, MAX_LOGIN_NAME)}`;
}

/** What a revocation names to end one login of `user/alice`, and no other. */
export function loginOf(identity: string, issuedAtMs: number): string {
  return `login/${loginId(identity.slice(identity.indexOf('/') + 1), issuedAtMs)}`;
}

export function userKey(user: string): string {
  return `${USERS_PREFIX}${escapeUserName(user)}`;
}

/** First key behind all that start with `prefix`, which ends in `/`. */
export function endOfPrefix(prefix: string): string {
  return `${prefix.slice(0, -1)}0`;
}
