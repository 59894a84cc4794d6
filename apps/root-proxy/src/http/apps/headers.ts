import type { IncomingHttpHeaders, IncomingMessage, OutgoingHttpHeaders } from 'node:http';
import { OF_CONNECTION } from '@xylem/connection';
import { isSessionCookie, splitCookies } from '../../auth/cookies.ts';

/** Only this root proxy says these. Some apps take `_` for `-`. */
const OF_PROXY = /^(?:xylem|x[-_]forwarded|x[-_]real|forwarded)(?:[-_]|$)/;
/** Would act on more than the app: on all cookies of its domain, and on the port that leads to it. */
const OF_SITE: ReadonlySet<string> = new Set(['clear-site-data', 'alt-svc']);

/** What a root proxy tells an app beside what the browser says. */
export interface ForwardedIdentity {
  /** Empty where everybody may come. */
  readonly user: string;
  /** JWT. */
  readonly assertion: string;
  /** Of the browser, without the port. */
  readonly address: string;
  readonly scheme: 'http' | 'https';
}

export function hasBody({ headers }: Pick<IncomingMessage, 'headers'>): boolean {
  return 'content-length' in headers || 'transfer-encoding' in headers;
}

/**
 * Where the body ends, whatever the browser says of this header in `Connection`. Without it an app takes the body for another request, whose headers this
 * root proxy has never seen.
 */
function lengthOf({ 'content-length': length, 'transfer-encoding': coding }: IncomingHttpHeaders): OutgoingHttpHeaders {
  if (coding !== undefined) return { 'transfer-encoding': 'chunked' };
  return length === undefined ? {} : { 'content-length': length };
}

/** The headers of a request as the app gets them. */
export function buildAppRequestHeaders(
  { headers }: Pick<IncomingMessage, 'headers'>,
  { user, assertion, address, scheme }: ForwardedIdentity,
): OutgoingHttpHeaders {
  const named = namedByConnection(headers);
  const passed = Object.entries(headers).filter(
    ([name]) => !OF_CONNECTION.has(name) && !named.has(name) && !OF_PROXY.test(name) && name !== 'cookie',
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

/** The headers of an answer as the browser gets them: names and values in turn. */
export function buildBrowserResponseHeaders({
  headers,
  rawHeaders,
}: Pick<IncomingMessage, 'headers' | 'rawHeaders'>): string[] {
  const named = namedByConnection(headers);
  const passed: string[] = [];
  for (let index = 0; index + 1 < rawHeaders.length; index += 2) {
    const [name = '', value = ''] = rawHeaders.slice(index, index + 2);
    const key = name.toLowerCase();
    if (OF_CONNECTION.has(key) || named.has(key) || OF_SITE.has(key)) continue;
    const kept = key === 'set-cookie' ? ownCookie(value) : value;
    if (kept !== undefined) passed.push(name, kept);
  }
  return passed;
}

/** A cookie for the app's host alone, whatever domain it was meant for; undefined for one with a name of ours. */
function ownCookie(cookie: string): string | undefined {
  const [pair = '', ...attributes] = cookie.split(';');
  if (isSessionCookie(pair.split('=', 1)[0]?.trim() ?? '')) return undefined;
  return [pair, ...attributes.filter((attribute) => !/^\s*domain\s*(?:=|$)/i.test(attribute))].join(';');
}

function namedByConnection({ connection = '' }: IncomingHttpHeaders): ReadonlySet<string> {
  return new Set(connection.toLowerCase().split(/\s*,\s*/));
}
