import { escapeUserName } from '@xylem/base';

/** Maximum length of the user name in a login ID, which must fit in a 128-character access token claim. */
export const MAX_LOGIN_NAME = 100;

/** All CA state is stored under this prefix, so one watch covers it. */
export const AUTHORITY_PREFIX = '/xylem/authority/v1/';
/** First key after the prefix. */
export const AUTHORITY_PREFIX_END = '/xylem/authority/v10';

export const TRUST_KEY = `${AUTHORITY_PREFIX}trust`;
export const POLICY_KEY = `${AUTHORITY_PREFIX}policy`;
/** Whether browsers get HTTP/2 for apps and published hosts. */
export const HTTP2_KEY = `${AUTHORITY_PREFIX}http2`;
export const TOKENS_PREFIX = `${AUTHORITY_PREFIX}tokens/`;
export const IDENTITIES_PREFIX = `${AUTHORITY_PREFIX}identities/`;
export const REVOCATIONS_PREFIX = `${AUTHORITY_PREFIX}revocations/`;
export const USERS_PREFIX = `${AUTHORITY_PREFIX}users/`;
/** Active logins, stored by user so that users can list their own. */
export const LOGINS_PREFIX = `${AUTHORITY_PREFIX}logins/`;
/** Inventory of agents that have connected, by identity. */
export const INVENTORY_PREFIX = `${AUTHORITY_PREFIX}roster/`;

/** The web UI's TLS certificate and the state needed to obtain it. */
export const WEB_CERTIFICATE_PREFIX = `${AUTHORITY_PREFIX}page-certificate/`;

/** @param hash SHA-256 of the token's secret, lower-case hex. */
export function tokenKey(hash: string): string {
  return `${TOKENS_PREFIX}${hash}`;
}

export function identityKey(identity: string): string {
  return `${IDENTITIES_PREFIX}${identity}`;
}

export function inventoryKey(identity: string): string {
  return `${INVENTORY_PREFIX}${identity}`;
}

export function revocationKey(identity: string): string {
  return `${REVOCATIONS_PREFIX}${identity}`;
}

/** Returns the ID shared by a login's certificate and access token: the issue time in seconds and the user name. */
export function loginId(user: string, issuedAtMs: number): string {
  return `${Math.floor(issuedAtMs / 1_000)}-${user.slice(0, MAX_LOGIN_NAME)}`;
}

/**
 * The entry of a leaf policy's revocations that stands for those that did not fit. Agents refuse new dials with user
 * certificates from before its time. A session needs no such check, because a registry issued it in the last 15 minutes.
 */
export const REVOCATION_FLOOR = 'floor/certificates';

/** Returns the name under which a single login of a user identity, such as `user/alice`, is revoked. */
export function loginRevocationName(identity: string, issuedAtMs: number): string {
  return `login/${loginId(identity.slice(identity.indexOf('/') + 1), issuedAtMs)}`;
}

/**
 * Returns the name under which one delegated login is revoked. It uses the `login/` prefix, which older releases also
 * forward to agents.
 */
export function delegationRevocationName(user: string, id: string): string {
  return `login/${id}-${user.slice(0, MAX_LOGIN_NAME)}`;
}

export function userKey(user: string): string {
  return `${USERS_PREFIX}${escapeUserName(user)}`;
}

/** Returns the exclusive end of the key range for `prefix`, which must end in `/`. */
export function endOfPrefix(prefix: string): string {
  return `${prefix.slice(0, -1)}0`;
}
