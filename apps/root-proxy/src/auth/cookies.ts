import { randomBytes } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import { extractHost, isLoopback } from '@xylem/proxy/net/clients';

/** The `__Host-` prefix prevents other sites and plain HTTP responses from setting the cookie. */
const COOKIE = { https: '__Host-xylem', http: 'xylem' } as const;
/** A copy of an app's session cookie that browsers also send with a cross-site POST. */
export const FORM_POST_COOKIE = '__Host-xylem-post';
/** Names the last user who entered an app. It outlasts that user's session. */
export const OWNER_COOKIE = '__Host-xylem-owner';
/** Says that an app has installed a service worker in this browser. */
export const WORKER_COOKIE = '__Host-xylem-worker';
/** Starts the name of a cookie that records the owner and place of one of an app's cookies. */
export const MARKER_PREFIX = 'xylem-owner.';
const PROXY_COOKIES: readonly string[] = [COOKIE.https, COOKIE.http, FORM_POST_COOKIE, OWNER_COOKIE, WORKER_COOKIE];
/** The longest lifetime that browsers accept, which is 400 days. */
const LASTING_S = 34_560_000;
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
    others: pairs.flatMap(([each, pair]) => (isProxyCookie(each) ? [] : [pair])).join('; '),
  };
}

/** Returns the names and values in a Cookie header. Browsers send a cookie without a name as its bare value. */
export function parseCookies(header = ''): readonly (readonly [name: string, value: string])[] {
  return header.split(';').flatMap((pair) => {
    const at = pair.indexOf('=');
    return pair.trim() === '' ? [] : [[pair.slice(0, Math.max(0, at)).trim(), pair.slice(at + 1).trim()] as const];
  });
}

/** Reports whether a cookie is the root proxy's, which an app may neither read nor set. */
export function isProxyCookie(name: string): boolean {
  return PROXY_COOKIES.includes(name) || name.replace(/^__Host-/, '').startsWith(MARKER_PREFIX);
}

/** Formats the `Set-Cookie` header for a cookie that grants nothing, and that cross-site requests must carry too. */
export function formatLastingCookie(name: string, value: string): string {
  return `${name}=${value}; Path=/; Max-Age=${LASTING_S}; HttpOnly; SameSite=None; Secure`;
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
