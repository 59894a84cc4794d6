import type { IncomingHttpHeaders, IncomingMessage, OutgoingHttpHeaders } from 'node:http';
import { HOP_BY_HOP_HEADERS } from '@xylem/connection';
import { isSessionCookie, splitCookies } from '../../auth/cookies.ts';

/** Headers that only the root proxy may set. Some apps treat `_` as `-`. */
const OF_PROXY = /^(?:xylem|x[-_]forwarded|x[-_]real|forwarded)(?:[-_]|$)/;
/** Response headers that would affect other apps on the same domain or port. */
const OF_SITE: ReadonlySet<string> = new Set(['clear-site-data', 'alt-svc']);

/** The identity that the root proxy adds to a request for an app. */
export interface ForwardedIdentity {
  /** User name, or empty for a published app. */
  readonly user: string;
  /** Signed identity assertion (a JWT). */
  readonly assertion: string;
  /** Client IP address. */
  readonly address: string;
  readonly scheme: 'http' | 'https';
}

export function hasBody({ headers }: Pick<IncomingMessage, 'headers'>): boolean {
  return 'content-length' in headers || 'transfer-encoding' in headers;
}

/**
 * Returns the body framing header, which is forwarded even if `Connection` lists it. Otherwise the app would parse the
 * body as a smuggled request.
 */
function lengthOf({ 'content-length': length, 'transfer-encoding': coding }: IncomingHttpHeaders): OutgoingHttpHeaders {
  if (coding !== undefined) return { 'transfer-encoding': 'chunked' };
  return length === undefined ? {} : { 'content-length': length };
}

/** Returns the request headers to send to the app. */
export function buildAppRequestHeaders(
  { headers }: Pick<IncomingMessage, 'headers'>,
  { user, assertion, address, scheme }: ForwardedIdentity,
): OutgoingHttpHeaders {
  const named = namedByConnection(headers);
  const passed = Object.entries(headers).filter(
    ([name]) => !HOP_BY_HOP_HEADERS.has(name) && !named.has(name) && !OF_PROXY.test(name) && name !== 'cookie',
  );
  const { others } = splitCookies(headers);
  return {
    ...Object.fromEntries(passed),
    ...lengthOf(headers),
    ...(others === '' ? {} : { cookie: others }),
    'X-Forwarded-For': address,
    'X-Forwarded-Host': headers.host,
    'X-Forwarded-Proto': scheme,
    ...(user === '' ? {} : { 'Xylem-User': user, 'Xylem-Assertion': assertion }),
  };
}

/** Returns the response headers to send to the browser, as alternating names and values. */
export function buildBrowserResponseHeaders({
  headers,
  rawHeaders,
}: Pick<IncomingMessage, 'headers' | 'rawHeaders'>): string[] {
  const named = namedByConnection(headers);
  const passed: string[] = [];
  for (let index = 0; index + 1 < rawHeaders.length; index += 2) {
    const [name = '', value = ''] = rawHeaders.slice(index, index + 2);
    const key = name.toLowerCase();
    if (HOP_BY_HOP_HEADERS.has(key) || named.has(key) || OF_SITE.has(key)) continue;
    const kept = key === 'set-cookie' ? ownCookie(value) : value;
    if (kept !== undefined) passed.push(name, kept);
  }
  return passed;
}

/** Restricts a cookie to the app's host. Returns undefined if it uses the name of the session cookie. */
function ownCookie(cookie: string): string | undefined {
  const [pair = '', ...attributes] = cookie.split(';');
  if (isSessionCookie(pair.split('=', 1)[0]?.trim() ?? '')) return undefined;
  return [pair, ...attributes.filter((attribute) => !/^\s*domain\s*(?:=|$)/i.test(attribute))].join(';');
}

function namedByConnection({ connection = '' }: IncomingHttpHeaders): ReadonlySet<string> {
  return new Set(connection.toLowerCase().split(/\s*,\s*/));
}
