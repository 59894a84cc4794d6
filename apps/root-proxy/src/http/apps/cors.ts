/** Decides which other origins may call or embed a web app, and adds the response headers that tell browsers so. */
import { quoteShellWord } from '@xylem/base';
import { headerTokens, headerValues, withHeader, withoutHeaders } from '@xylem/http-proxy';
import type { HeaderList } from '@xylem/http-proxy';
import { hasOwnScheme, isShareSite } from '@xylem/policy';
import { readAuthorizationKey } from '../../published/keys.ts';
import { findPageTarget, isEmbedding, isFormPost, mayLoadTab, readOrigin } from './fetch-metadata.ts';
import { isPublicOrigin } from './redirects.ts';
import type { AppRequest } from './types.ts';
import { isAllowedFormPost, nameOrigin } from './form-posts.ts';

/** How long a browser may cache a preflight response. */
const PREFLIGHT_MAX_AGE_S = 600;

/** Reports whether the request comes from the app's own pages, from the address bar, or from no browser at all. */
function isOwnOrigin(request: AppRequest): boolean {
  const { exchange } = request;
  const { origin, 'sec-fetch-site': site } = exchange.headers;
  if (site === undefined) return origin === undefined || isPublicOrigin(origin, request);
  return (site === 'same-origin' && readOrigin(exchange) === origin) || site === 'none';
}

/**
 * Reports whether a request comes from an origin that the app does not allow, and is not a navigation. SameSite cookies
 * cannot isolate apps from each other, because all apps share one registrable domain.
 */
export function isForbiddenCrossOrigin(request: AppRequest): boolean {
  if (isOwnOrigin(request) || allowedOrigin(request) !== undefined) return false;
  const { exchange } = request;
  const isLink = exchange.method === 'GET' && exchange.headers['sec-fetch-mode'] === 'navigate' && mayLoadTab(exchange);
  return !isLink && !isAllowedFormPost(request) && !isAllowedEmbedding(request);
}

function isAllowedEmbedding({ app, exchange }: AppRequest): boolean {
  const origins = app.options?.embedOrigins;
  if (origins === undefined || !isEmbedding(exchange) || exchange.headers['sec-fetch-site'] !== 'same-site')
    return false;
  const embedder = URL.parse(exchange.headers.referer ?? '')?.origin;
  // A frame needs no referrer, because the browser checks `frame-ancestors`.
  return embedder === undefined ? findPageTarget(exchange) === 'frame' : origins.includes(embedder);
}

/** Includes `corsOrigins`, whose pages may post a form into a frame. */
export function listFrameAncestors({ app: { options } }: AppRequest): string {
  const origins = [...(options?.embedOrigins ?? []), ...(options?.corsOrigins ?? [])];
  // A URL's host may contain the separators of directives and policies.
  return ["'self'", ...origins.filter((origin) => !/[;,]/.test(origin))].join(' ');
}

/** Makes the browser refuse the frames that the root proxy cannot see, because of a service worker or a cache. */
export function restrictFraming(headers: HeaderList, status: number, request: AppRequest): HeaderList {
  const sent = request.exchange.headers;
  if (sent['sec-fetch-mode'] === undefined || findPageTarget(request.exchange) === undefined) return headers;
  const policies = headerValues(headers, 'content-security-policy');
  // Any policy in a 304 replaces all that the browser has cached, so it must have both the app's and this one, or neither.
  if (status === 304 && policies.length === 0) return headers;
  // Credentials that a browser does not attach by itself are valid from any origin.
  const credentials = sent['xylem-key'] ?? sent['xylem-authorization'] ?? sent['proxy-authorization'];
  const { authorization = '' } = sent;
  const hasBearerKey =
    /^bearer /i.test(authorization) && readAuthorizationKey(['authorization', authorization]) !== undefined;
  if (credentials !== undefined || hasBearerKey) return headers;
  // Browsers ignore X-Frame-Options once any policy has `frame-ancestors`.
  const isStricter =
    headerTokens(headers, 'x-frame-options').some((value) => value === 'deny' || value === 'sameorigin') &&
    !/frame-ancestors/i.test(policies.join());
  return isStricter
    ? headers
    : [...headers, ['Content-Security-Policy', `frame-ancestors ${listFrameAncestors(request)}`]];
}

/** Asks for the whole of an embedded page. After a 304, the browser would obey the `frame-ancestors` in its cache. */
export function removeFrameValidators(headers: HeaderList, request: AppRequest): HeaderList {
  return isAllowedEmbedding(request) && findPageTarget(request.exchange) === 'frame'
    ? withoutHeaders(headers, 'if-none-match', 'if-modified-since')
    : headers;
}

/** Returns the one setting that would admit a refused request, or says why there is none. */
export function explainCrossSiteRefusal({ app, key, path, exchange }: AppRequest): string {
  if (isShareSite(app.leaf)) return 'Other websites can call a share only if it is public.';
  const origin = readOrigin(exchange) ?? '';
  const { referer = '', 'sec-fetch-site': site } = exchange.headers;
  // Replace unsafe values with placeholders: another website controls the origin and path, and an administrator may
  // paste the suggested command into a shell.
  const orElse = (text: string, placeholder = 'https://ORIGIN'): string =>
    /^[\w:/.-]+$/.test(text) ? text : placeholder;
  const allow = `administrator can allow it, repeating the flags for any values that are already set: xylem apps set ${quoteShellWord(key)}`;
  if (hasOwnScheme(origin))
    return `If this extension or program is trusted, an ${allow} --cors-origin ${orElse(origin)}`;
  if (isFormPost(exchange)) {
    const flags = `--form-post-origin ${orElse(nameOrigin(origin), 'https://PROVIDER')} --form-post-path ${orElse(path.replace(/\?.*/, ''), 'PATH')}`;
    const caveat =
      origin === 'null'
        ? 'The sender hides its origin, so allowing this request lets every website post to this path. '
        : '';
    return `${caveat}If this request is part of the app's own login, an ${allow} ${flags}`;
  }
  if (site === 'cross-site')
    return "Browsers do not send the app's cookie from another domain. Serve both pages over HTTPS under one domain.";
  const [flag, sender] = isEmbedding(exchange) ? ['--embed-origin', referer] : ['--cors-origin', origin];
  const named = URL.parse(sender)?.origin;
  return named === undefined
    ? `The requesting page hides its origin. It needs the referrer policy strict-origin, no sandbox, and to be listed with ${flag}.`
    : `If the requesting page is trusted, an ${allow} ${flag} ${orElse(named)}`;
}

/**
 * Returns the response headers for a preflight request from an allowed origin, or undefined for any other request. The
 * root proxy answers preflights itself, because browsers send them without cookies.
 */
export function preflightHeaders(request: AppRequest): HeaderList | undefined {
  const { method, headers } = request.exchange;
  const { 'access-control-request-method': wantedMethod, 'access-control-request-headers': wantedHeaders } = headers;
  if (method !== 'OPTIONS' || wantedMethod === undefined || allowedOrigin(request) === undefined) return undefined;
  const allowed: HeaderList = [
    ['Access-Control-Allow-Methods', wantedMethod],
    ...(wantedHeaders === undefined ? [] : [['Access-Control-Allow-Headers', wantedHeaders] as const]),
    ['Access-Control-Max-Age', String(PREFLIGHT_MAX_AGE_S)],
  ];
  return addCorsHeaders(allowed, request);
}

/** Lets an allowed origin read a response. Apps without `corsOrigins` keep their own CORS headers. */
export function addCorsHeaders(headers: HeaderList, request: AppRequest): HeaderList {
  if (request.app.options?.corsOrigins === undefined) return headers;
  const varied: HeaderList = headerTokens(headers, 'vary').includes('origin')
    ? headers
    : [...headers, ['Vary', 'Origin']];
  const origin = allowedOrigin(request);
  if (origin === undefined) return varied;
  return withHeader(
    withHeader(varied, 'Access-Control-Allow-Origin', origin),
    'Access-Control-Allow-Credentials',
    'true',
  );
}

function allowedOrigin({ app, exchange }: AppRequest): string | undefined {
  const origin = readOrigin(exchange) ?? '';
  return app.options?.corsOrigins?.includes(origin.toLowerCase()) === true ? origin : undefined;
}
