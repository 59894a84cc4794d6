/** Tells from the `Sec-Fetch-*` headers what a browser will do with a response. */
import type { HttpExchange } from '@xylem/http-proxy';

type Request = Pick<HttpExchange, 'method' | 'headers'>;

const NAVIGATION_HEADERS = ['sec-fetch-mode', 'sec-fetch-dest', 'upgrade-insecure-requests'];
/** Before 16.4, Safari and the other browsers of iOS send none of those. Chromium and its imitators name version 537. */
const WEBKIT = /\bAppleWebKit\/6/;

/**
 * Returns where the browser will show the response, or undefined if the request loads no page. A service worker that
 * passes a request on hides the destination, and in Firefox it also changes the mode to `same-origin`.
 */
export function findPageTarget({ headers }: Request): 'tab' | 'frame' | 'unknown' | undefined {
  const { 'sec-fetch-mode': mode = 'same-origin', 'sec-fetch-dest': destination = 'empty', accept = '' } = headers;
  if (destination === 'document') return 'tab';
  if (mode !== 'navigate' && !(mode === 'same-origin' && accept.includes('text/html'))) return undefined;
  return destination === 'empty' ? 'unknown' : 'frame';
}

/** Safari before 16.4 and Chromium's WebSockets count as programs. `Sec-Fetch-Mode` proves nothing: Node's fetch sends it. */
export function isFromProgram({ headers }: Request): boolean {
  return headers['sec-fetch-site'] === undefined;
}

export function mayLoadTab(request: Request): boolean {
  const target = findPageTarget(request);
  return target === 'tab' || target === 'unknown';
}

/** `Accept` alone proves nothing, because many programs list HTML in it. */
export function isNavigation(request: Request): boolean {
  const { headers, method } = request;
  const isFromBrowser =
    NAVIGATION_HEADERS.some((name) => headers[name] !== undefined) || WEBKIT.test(headers['user-agent'] ?? '');
  return method === 'GET' && isFromBrowser && findPageTarget(request) !== undefined;
}

/** Reports whether the request is a top-level form submission. A POST without `Sec-Fetch-Dest` is assumed to be one. */
export function isFormPost(request: Request): boolean {
  return request.method === 'POST' && (request.headers['sec-fetch-dest'] === undefined || mayLoadTab(request));
}

/** Firefox labels a form that passes through a service worker as same-origin, wherever it came from. */
function isRelabelledForm(request: Request): boolean {
  return request.headers['sec-fetch-mode'] === 'same-origin' && isFormPost(request);
}

/** Returns the origin of the page that made the request. Only `Referer` still names that of a relabelled form. */
export function readOrigin(request: Request): string | undefined {
  const { origin, referer = '' } = request.headers;
  return (isRelabelledForm(request) ? URL.parse(referer)?.origin : undefined) ?? origin;
}

/**
 * Reports whether a form certainly comes from the app's own page. No other form may be repeated by a reload, which
 * would send it with the app's cookies.
 */
export function isOwnForm(request: Request): boolean {
  const { 'sec-fetch-site': site, origin, referer } = request.headers;
  if (request.method !== 'POST' || site !== 'same-origin' || findPageTarget(request) === undefined) return false;
  return !isRelabelledForm(request) || (referer !== undefined && readOrigin(request) === origin);
}

/** Reports whether a page includes the response without CORS, as a frame, picture, video, style sheet or script. */
export function isEmbedding(request: Request): boolean {
  return (
    request.method === 'GET' && (request.headers['sec-fetch-mode'] === 'no-cors' || findPageTarget(request) === 'frame')
  );
}
