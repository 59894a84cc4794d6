import type { IncomingMessage } from 'node:http';
import { extractHost, isLoopback } from '../net/listen.ts';

/** Browsers keep the first name from every site but this one, and from plain HTTP. */
const COOKIE = { https: '__Host-xylem', http: 'xylem' } as const;
const LOCAL_HOST = /^(?:127\.[0-9.]+|\[::1\]|(?:[a-z0-9-]+\.)*localhost)(?::[0-9]+)?$/;
const BEARER = /^Bearer ([A-Za-z0-9_-]+\.[A-Za-z0-9_-]+\.[A-Za-z0-9_-]+)$/i;
const MS_PER_SECOND = 1_000;
/** As every other connection that was made with an access token. */
const GRACE_MS = 30_000;
const LONGEST_TIMER_MS = 2 ** 31 - 1;

type Headers = IncomingMessage['headers'];

/** The access token that a program shows. */
export function readBearerToken({ authorization = '' }: Headers): string | undefined {
  return BEARER.exec(authorization)?.[1];
}

/** What this root proxy gave to the browser, or an empty text, and the cookies of others. */
export function splitCookies({ cookie = '', host = '' }: Headers): { readonly own: string; readonly others: string } {
  const pairs = cookie.split(/; */).map((pair) => [pair.slice(0, pair.indexOf('=')), pair] as const);
  // Any site beside this one can give browsers the second name, except on their own machine.
  const name = LOCAL_HOST.test(host) ? COOKIE.http : COOKIE.https;
  const own = pairs.find(([each]) => each === name)?.[1] ?? '';
  return {
    own: own.slice(own.indexOf('=') + 1),
    others: pairs.flatMap(([each, pair]) => (isSessionCookie(each) ? [] : [pair])).join('; '),
  };
}

export function isSessionCookie(name: string): boolean {
  return name === COOKIE.https || name === COOKIE.http;
}

/**
 * Whether the page of this very address makes the request, or a program that shows its own token. Another site's page can neither
 * set this header nor leave it out. On the way to a browser elsewhere, a stranger can write the page of this address for plain HTTP.
 *
 * @param source host:port of the browser.
 */
export function isSameOriginRequest({ origin, host, authorization }: Headers, source: string): boolean {
  if (origin === undefined) return authorization !== undefined;
  if (host === undefined) return false;
  return origin === `https://${host}` || (isLoopback(extractHost(source)) && origin === `http://${host}`);
}

/** Plain HTTP is for browsers on this root proxy's own machine, though that may have a certificate as well. */
function isPlain({ host = '' }: Headers): boolean {
  return LOCAL_HOST.test(host);
}

/**
 * A `Set-Cookie` header.
 *
 * @param notAfterMs End of the login, milliseconds since 1970.
 * @param sameSite `Lax`: links on other sites lead to what the cookie opens.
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

/** Makes the browser forget the login. */
export function formatExpiredCookie(headers: Headers): string {
  return formatSessionCookie('', 0, headers);
}

/** Ends what a login has opened a little after the login itself. Returns the way to stop waiting. @param notAfterMs As of `cookieOf`. */
export function scheduleLoginExpiry(notAfterMs: number, end: () => void): () => void {
  const timer = setTimeout(end, Math.min(notAfterMs + GRACE_MS - Date.now(), LONGEST_TIMER_MS));
  return () => clearTimeout(timer);
}
