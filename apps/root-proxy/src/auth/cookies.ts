import { randomBytes } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import { extractHost, isLoopback } from '@xylem/proxy/net/clients';

/** The `__Host-` prefix prevents other sites and plain HTTP responses from setting the cookie. */
const COOKIE = { https: '__Host-xylem', http: 'xylem' } as const;
/** A copy of an app's session cookie that browsers also send with a cross-site POST. */
export const FORM_POST_COOKIE = '__Host-xylem-post';
const SIGN_ON_COOKIE_SUFFIX = '-sign-on';
const LOCAL_HOST = /^(?:127\.[0-9.]+|\[::1\]|(?:[a-z0-9-]+\.)*localhost)(?::[0-9]+)?$/;
const BEARER = /^Bearer ([A-Za-z0-9_-]+\.[A-Za-z0-9_-]+\.[A-Za-z0-9_-]+)$/i;
const MS_PER_SECOND = 1_000;

type Headers = IncomingMessage['headers'];

export function readBearerToken({ authorization = '' }: Headers): string | undefined {
  return BEARER.exec(authorization)?.[1];
}

/** Splits the Cookie header into the session cookie's value (empty if absent) and all other cookies. */
export function splitCookies({ cookie = '', host = '' }: Headers): { readonly own: string; readonly others: string } {
  const pairs = cookie.split(/; */).map((pair) => [pair.slice(0, pair.indexOf('=')), pair] as const);
  // The cookie without the `__Host-` prefix is accepted only on localhost, because a sibling domain could set it.
  const name = LOCAL_HOST.test(host) ? COOKIE.http : COOKIE.https;
  const own = pairs.find(([each]) => each === name)?.[1] ?? '';
  return {
    own: own.slice(own.indexOf('=') + 1),
    others: pairs.flatMap(([each, pair]) => (isSessionCookie(each) ? [] : [pair])).join('; '),
  };
}

export function isSessionCookie(name: string): boolean {
  return name === COOKIE.https || name === COOKIE.http || name === FORM_POST_COOKIE;
}

/**
 * Reports whether a request is same-origin, or comes from a non-browser client with its own token. Other websites can
 * neither forge nor omit the Origin header. An http:// origin is accepted only from loopback, because a network
 * attacker could inject content into a plain HTTP page.
 *
 * @param source Client address as host:port.
 */
export function isSameOriginRequest({ origin, host, authorization }: Headers, source: string): boolean {
  if (origin === undefined) return authorization !== undefined;
  if (host === undefined) return false;
  return origin === `https://${host}` || (isLoopback(extractHost(source)) && origin === `http://${host}`);
}

/** Reports whether the host is local, where the session cookie must also work over plain HTTP. */
function isPlain({ host = '' }: Headers): boolean {
  return LOCAL_HOST.test(host);
}

/**
 * Formats the `Set-Cookie` header for a session.
 *
 * @param notAfterMs Expiry of the login in Unix milliseconds.
 * @param sameSite Use `Lax` if links from other sites must work.
 */
export function formatSessionCookie(
  value: string,
  notAfterMs: number,
  headers: Headers,
  sameSite: 'Strict' | 'Lax' = 'Strict',
): string {
  const seconds = Math.max(0, Math.floor((notAfterMs - Date.now()) / MS_PER_SECOND));
  const rules = `Path=/; Max-Age=${seconds}; HttpOnly; SameSite=${sameSite}`;
  return isPlain(headers) ? `${COOKIE.http}=${value}; ${rules}` : `${COOKIE.https}=${value}; ${rules}; Secure`;
}

/** Formats a `Set-Cookie` header that deletes the session cookie. */
export function formatExpiredCookie(headers: Headers): string {
  return formatSessionCookie('', 0, headers);
}

/**
 * Returns the random value that ties a single sign-on attempt to the browser that started it, and the `Set-Cookie`
 * header that stores the value. An existing value is reused, so that attempts in several tabs do not cancel each other.
 */
export function signOnCookie(headers: Headers): { readonly value: string; readonly header: string } {
  const name = `${isPlain(headers) ? COOKIE.http : COOKIE.https}${SIGN_ON_COOKIE_SUFFIX}`;
  const known = new RegExp(`(?:^|; *)${name}=([\\w-]{43})(?:;|$)`).exec(headers.cookie ?? '')?.[1];
  const value = known ?? randomBytes(32).toString('base64url');
  const secure = isPlain(headers) ? '' : '; Secure';
  return { value, header: `${name}=${value}; Path=/; HttpOnly; SameSite=Strict${secure}` };
}
