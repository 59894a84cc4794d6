import { headerValues, withHeader, withoutHeaders, foldHeaderName } from '@xylem/http-proxy';
import type { HeaderField, HeaderList } from '@xylem/http-proxy';
import { isProxyCookie, parseCookies } from '../../auth/cookies.ts';
import { markPrivate, removeCacheFields } from './caching.ts';
import type { CookieOwners } from './cookie-owners.ts';
import { findPageTarget } from './fetch-metadata.ts';
import { addCorsHeaders, removeFrameValidators, restrictFraming } from './cors.ts';
import { rewriteRedirect, toUpstreamUrl } from './redirects.ts';
import { dependsOnSource } from './auth-method.ts';
import type { AppRequest } from './types.ts';
import { readAuthorizationKey } from '../../published/keys.ts';
import { limitPageEncodings } from './manifest-links.ts';
import { offerFormPostCookie } from './form-posts.ts';
import { listIdentityHeaders } from './identity.ts';

/** Matches the folded names of the headers that only the root proxy may set. */
const PROXY_HEADER = /^(?:xylem|x-forwarded|x-real|forwarded)(?:-|$)/;
/** Request headers that hold one of the app's own URLs, which apps compare with `Host`. */
const URL_HEADER = /^(?:origin|referer|destination)$/i;

/** The identity that the root proxy adds to a request for an app. */
export interface ForwardedIdentity {
  /** User name, or empty for a published app. */
  readonly user: string;
  /** Signed identity assertion (a JWT). */
  readonly assertion: string;
}

/**
 * Removes from a request's headers or trailers the session cookie, keys, and every spelling of the headers that the root
 * proxy or the app's `requestHeaders` control.
 */
export function removeProxyFields(fields: HeaderList, { app }: Pick<AppRequest, 'app'>): HeaderList {
  const configured = Object.keys(app.options?.requestHeaders ?? {}).map(foldHeaderName);
  return fields.flatMap((field): HeaderField[] => {
    const folded = foldHeaderName(field[0]);
    if (PROXY_HEADER.test(folded) || configured.includes(folded) || readAuthorizationKey(field) !== undefined)
      return [];
    return removeCookies(field, (cookie) => isProxyCookie(cookieName(cookie)));
  });
}

/** Removes from a request's headers the cookies that the app set for another person at the browser. */
export function removeForeignCookies(fields: HeaderList, owners: CookieOwners): HeaderList {
  return fields.flatMap((field) =>
    removeCookies(field, (cookie) => parseCookies(cookie).some(([name]) => owners.hides(name))),
  );
}

function removeCookies(field: HeaderField, isRemoved: (cookie: string) => boolean): HeaderField[] {
  const [name, value] = field;
  if (name.toLowerCase() !== 'cookie') return [field];
  const cookies = value.split(';');
  const others = cookies.filter((cookie) => !isRemoved(cookie));
  if (others.length === cookies.length) return [field];
  return others.length === 0 ? [] : [[name, others.join(';').replace(/^ +/, '')]];
}

export function buildAppRequestHeaders(
  fields: HeaderList,
  request: AppRequest,
  { user, assertion }: ForwardedIdentity,
): HeaderList {
  const { hostHeader, requestHeaders } = request.app.options ?? {};
  let headers = withHeader(
    limitPageEncodings(removeFrameValidators(removeProxyFields(fields, request), request), request),
    'Host',
    hostHeader ?? request.authority,
  );
  if (hostHeader !== undefined || request.app.webdav === true) {
    const rewritten = hostHeader === undefined ? /^destination$/i : URL_HEADER;
    headers = headers.map(([name, value]) => [
      name,
      rewritten.test(name) ? toUpstreamUrl(value, request, hostHeader ?? request.authority) : value,
    ]);
  }
  const added: HeaderField[] = [
    ['X-Forwarded-For', request.clientAddress],
    ['X-Forwarded-Host', request.authority],
    ['X-Forwarded-Proto', request.scheme],
  ];
  if (user !== '')
    for (const [name, value] of listIdentityHeaders(user, assertion, request.app))
      added.push([name, toHeaderBytes(value)]);
  return applyConfigured([...headers, ...added], requestHeaders);
}

/**
 * Returns the headers with which to repeat a refused COPY or MOVE. Some WebDAV servers expect the public URL in
 * `Destination`, and others the URL that they see. They refuse the other with 502 (RFC 4918, 9.8.5), or with 400 as nginx
 * does, before they change anything.
 */
export function respellDestination(sent: HeaderList, status: number, request: AppRequest): HeaderList | undefined {
  const { method, headers } = request.exchange;
  if ((method !== 'COPY' && method !== 'MOVE') || (status !== 400 && status !== 502)) return undefined;
  const original = String(headers['destination'] ?? '');
  const rewritten = toUpstreamUrl(original, request, request.app.options?.hostHeader ?? request.authority);
  const [refused] = headerValues(sent, 'destination');
  if (original === rewritten || (refused !== original && refused !== rewritten)) return undefined;
  return withHeader(sent, 'Destination', refused === original ? rewritten : original);
}

/** Rewrites redirects, and keeps a response's headers or trailers from affecting other apps on the same domain. */
function confineResponseFields(fields: HeaderList, request: AppRequest): HeaderList {
  return withoutHeaders(fields, 'alt-svc').flatMap(([name, value]): HeaderField[] => {
    if (name.toLowerCase() === 'clear-site-data') return /"(?:storage|\*)"/.test(value) ? [[name, '"storage"']] : [];
    if (name.toLowerCase() !== 'set-cookie') return [[name, rewriteRedirect(name, value, request)]];
    // Browsers return a cookie without a name as its bare value, so `=a=b` comes back as `a=b`.
    if (isProxyCookie(cookieName(value.replace(/^\s*=/, '')))) return [];
    const [cookie = '', ...attributes] = value.split(';');
    const kept = attributes.filter((attribute) => {
      const domain = /^\s*domain\s*(?:=|$)\s*\.?(.*)/is.exec(attribute)?.[1];
      return domain === undefined || domain.trim().toLowerCase() === request.app.options?.cookieDomain;
    });
    return [[name, [cookie, ...kept].join(';')]];
  });
}

export function buildClientResponseHeaders(fields: HeaderList, status: number, request: AppRequest): HeaderList {
  const headers = applyConfigured(confineResponseFields(fields, request), request.app.options?.responseHeaders);
  if (request.authMethod === 'public')
    return addCorsHeaders(dependsOnSource(request) ? markPrivate(headers, status) : headers, request);
  const isPage = findPageTarget(request.exchange) !== undefined;
  const guarded = restrictFraming(markPrivate(headers, status, isPage), status, request);
  return addCorsHeaders([...guarded, ...offerFormPostCookie(request)], request);
}

/** Returns the trailers, or the headers of an interim response, to send to the client. */
export function buildClientResponseFields(fields: HeaderList, request: AppRequest): HeaderList {
  const isPublic = request.authMethod === 'public' && !dependsOnSource(request);
  return confineResponseFields(isPublic ? fields : removeCacheFields(fields), request);
}

function cookieName(cookie: string): string {
  return cookie.split('=', 1)[0]?.trim() ?? '';
}

/** Applies an app's `requestHeaders` or `responseHeaders`. An empty value removes the header. */
function applyConfigured(headers: HeaderList, configured: Readonly<Record<string, string>> = {}): HeaderList {
  return Object.entries(configured).reduce(
    (result, [name, value]) =>
      value === '' ? withoutHeaders(result, name.toLowerCase()) : withHeader(result, name, toHeaderBytes(value)),
    headers,
  );
}

/** Encodes text as UTF-8, and returns the bytes as a Latin-1 string. */
function toHeaderBytes(text: string): string {
  return Buffer.from(text).toString('latin1');
}
