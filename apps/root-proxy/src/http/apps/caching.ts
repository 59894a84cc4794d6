/**
 * Keeps the responses of protected apps out of shared caches (RFC 9111). An app does not know that the root proxy
 * requires authentication, so a CDN that obeyed the app's cache headers could serve one user's response to everyone.
 */
import { headerTokens, headerValues, withHeader, withoutHeaders, foldHeaderName } from '@xylem/http-proxy';
import type { HeaderList } from '@xylem/http-proxy';

/**
 * Headers that override `Cache-Control` in a CDN or a reverse proxy: the targeted fields of RFC 9213, such as
 * `CDN-Cache-Control`, and their predecessors.
 */
const SHARED_CACHE_HEADER = /^(?:.+-cache-control|surrogate-control|edge-control|x-accel-expires)$/i;
/**
 * The Cache-Control directives that browsers obey. Other directives are dropped, because they may target shared caches.
 */
const BROWSER_DIRECTIVE =
  /^(?:no-cache|no-store|no-transform|must-revalidate|immutable|(?:max-age|stale-while-revalidate|stale-if-error)=[\d.+-]+)$/;
const NOT_MODIFIED = 304;

/**
 * Returns the headers of a final response, changed so that only the user's browser may cache the response.
 *
 * @param isPage A page is always revalidated, because nothing clears the cache when a login expires or is revoked.
 */
export function markPrivate(headers: HeaderList, status: number, isPage = false): HeaderList {
  const directives = headerTokens(headers, 'cache-control')
    .map((directive) =>
      directive.replace(/^no-cache=.*/, 'no-cache').replace(/^([\w-]+)\s*=\s*"?([\d.+-]+).*/, '$1=$2'),
    )
    .filter((directive) => BROWSER_DIRECTIVE.test(directive));
  // `Expires` becomes `max-age`, because a cache that ignores `Cache-Control` would still obey `Expires`.
  const [expires] = headerValues(headers, 'expires');
  if (expires !== undefined && !directives.some((directive) => directive.startsWith('max-age=')))
    directives.push(`max-age=${secondsUntil(expires, headers)}`);
  // A 304's Cache-Control replaces the header of the browser's stored response. Send no-cache in case the stored header
  // required revalidation.
  if (status === NOT_MODIFIED && directives.length === 0) directives.push('no-cache');
  const others = withoutHeaders(headers, 'expires').filter(([name]) => !SHARED_CACHE_HEADER.test(name));
  // A browser never sees the identity headers, so it cannot tell when a response that varies by them is outdated.
  const isPersonal = headerTokens(headers, 'vary').some((name) => foldHeaderName(name).startsWith('xylem-'));
  const strictest = isPersonal ? 'no-store' : 'no-cache';
  const allowed =
    isPersonal || isPage ? [strictest, ...directives.filter((each) => /^no-[st]/.test(each))] : directives;
  return withHeader(others, 'Cache-Control', ['private', ...new Set(allowed)].join(', '));
}

/**
 * Removes caching fields from trailers or an interim response, so that they cannot override the final response's
 * headers.
 */
export function removeCacheFields(fields: HeaderList): HeaderList {
  return withoutHeaders(fields, 'cache-control', 'expires').filter(([name]) => !SHARED_CACHE_HEADER.test(name));
}

/** An invalid date, such as `0`, means that the response has already expired (RFC 9111, 5.3). */
function secondsUntil(expires: string, headers: HeaderList): number {
  const sentAtMs = parseHttpDate(headerValues(headers, 'date')[0] ?? '') ?? Date.now();
  return Math.max(0, Math.floor(((parseHttpDate(expires) ?? 0) - sentAtMs) / 1_000));
}

/** Browsers accept any time zone, and assume GMT if there is none. */
function parseHttpDate(text: string): number | undefined {
  if (!/[a-z]{3}/i.test(text) || !/\d:\d/.test(text)) return undefined;
  const ms = Date.parse(/(?:GMT|UTC?|[ECMP][SD]T|[+-]\d{4})$/i.test(text) ? text : `${text} GMT`);
  return Number.isNaN(ms) ? undefined : ms;
}
