/** Implements CORS (Fetch standard) for web apps: checks the origin of requests and adds the response headers. */
import { headerTokens, withHeader } from '@xylem/http-proxy';
import type { HeaderList, HttpExchange } from '@xylem/http-proxy';
import type { AppRequest } from './types.ts';
import { isAllowedFormPost } from './form-posts.ts';

/** How long a browser may cache a preflight response. */
const PREFLIGHT_MAX_AGE_S = 600;

export function isNavigation({ method, headers }: HttpExchange): boolean {
  const mode = headers['sec-fetch-mode'];
  return (
    method === 'GET' && (mode === undefined ? headers.accept?.includes('text/html') === true : mode === 'navigate')
  );
}

/**
 * Reports whether a request comes from an origin that the app does not allow, and is not a navigation. SameSite cookies
 * cannot isolate apps from each other, because all apps share one registrable domain.
 */
export function isForbiddenCrossOrigin(request: AppRequest): boolean {
  if (allowedOrigin(request) !== undefined || isAllowedFormPost(request)) return false;
  const { exchange, scheme, authority } = request;
  const { origin, 'sec-fetch-site': site, 'sec-fetch-dest': destination } = exchange.headers;
  if (site === undefined) return origin !== undefined && origin !== `${scheme}://${authority}`;
  if (site === 'same-origin' || site === 'none') return false;
  return !isNavigation(exchange) || destination !== 'document';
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
  return app.options?.corsOrigins?.find((origin) => origin === exchange.headers.origin);
}
