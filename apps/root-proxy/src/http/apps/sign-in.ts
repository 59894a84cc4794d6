/** Authenticates requests for apps, and extends a browser's web UI login to an app's host name. */
import { readBody, withDeadline } from '@xylem/net';
import type { DialAuthorizer } from '@xylem/proxy/auth/authorizer';
import { checkSecondFactor } from '@xylem/proxy/auth/mfa-check';
import type { BrowserSessions } from '../../auth/browser-sessions.ts';
import { formatExpiredCookie, formatSessionCookie } from '../../auth/cookies.ts';
import type { TokenSessions } from '../../auth/token-sessions.ts';
import { HttpStatusError } from '@xylem/proxy/http/http-error';
import { parseProxyAuthorization } from '../connect/proxy-authorization.ts';
import type { ProxyAuthorization } from '../connect/proxy-authorization.ts';
import { bodyTooLarge, MAX_FORM_BYTES } from '@xylem/proxy/http/respond';
import { createCallbackForm } from './callback-form.ts';
import { explainCrossSiteRefusal, isForbiddenCrossOrigin, listFrameAncestors } from './cors.ts';
import { findPageTarget, isFromProgram, isNavigation, isOwnForm, mayLoadTab, readOrigin } from './fetch-metadata.ts';
import { adviseOnCertificate, keyRequired } from './key-authenticator.ts';
import {
  createProbingRedirect,
  createRedirect,
  createSignedInPage,
  createSignInPrompt,
  createSignInRedirect,
  sendPage,
} from './pages.ts';
import type { Page } from './pages.ts';
import type { AppRequest } from './types.ts';
import { answerLeave, beginHandover, hasOtherOwner, nameOwner } from './handover.ts';
import { readAppCookie } from './form-posts.ts';

export interface AppSignInDeps {
  readonly browsers: Pick<BrowserSessions, 'page' | 'seal'>;
  readonly sessions: Pick<TokenSessions, 'enter'>;
  readonly authorizer: Pick<DialAuthorizer, 'mfaRequirement'>;
}

type Session = Extract<Awaited<ReturnType<TokenSessions['enter']>>, { readonly kind: 'entered' }>;

/** The reserved path to which the web UI posts a sign-in pass. It is never forwarded to the app. */
export const APP_SIGN_IN_PATH = '/.xylem/enter';
/** The reserved path at which the web UI reports that a user has left the browser. */
export const APP_LEAVE_PATH = '/.xylem/leave';

type WebUiForm = Pick<AppRequest, 'exchange' | 'scheme' | 'path'>;
/** Carries a script's access token. Unlike the hop-by-hop `Proxy-Authorization`, it passes through load balancers. */
const TOKEN_HEADER = 'Xylem-Authorization';
/** Lifetime of a sign-in pass, which the web UI submits immediately. */
const PASS_MS = 60_000;
const FORM_TIMEOUT_MS = 30_000;

/** Asks for a sign-in with a page, where a redirect would lose a form or a fragment, or lead a frame to the web UI. */
export class SignInPromptError extends HttpStatusError {
  readonly page: Page;
  declare readonly headers: Readonly<Record<string, string>>;

  constructor(page: Page, headers: Readonly<Record<string, string>> = {}) {
    super(401, 'Sign in first.', { ...headers, 'WWW-Authenticate': 'Bearer', 'Xylem-Outcome': 'denied' });
    this.page = page;
  }
}

/** Authenticates a request by its cookie or access token. Rejects with an HttpStatusError. */
export async function authenticateAppRequest(
  request: AppRequest,
  deps: AppSignInDeps,
): Promise<
  Session & { /** Names the user in cookies. Undefined for an access token. */ readonly owner: string | undefined }
> {
  const { host, key } = request;
  const authorization = readAuthorization(request);
  if (authorization.kind === 'malformed') throw new HttpStatusError(401, authorization.problem);
  const usesCookie = authorization.kind === 'none';
  const token = usesCookie
    ? deps.browsers.seal?.decrypt(readAppCookie(request), `cookie ${host}`)
    : authorization.token;
  if (token === undefined) throw signInRequired(request, deps);
  if (usesCookie && isForbiddenCrossOrigin(request)) throw new HttpStatusError(403, describeCrossSite(request));
  const session = await deps.sessions.enter(token, host, usesCookie ? request.app : undefined, key);
  if (session.kind === 'entered') {
    // The agent checks the second factor only when dialling. Requests reuse connections, so each request is checked
    // here.
    const denial = await checkSecondFactor(deps.authorizer, session, request.app, key);
    if (denial !== undefined) throw secondFactorRequired(request, deps, denial);
    const owner = usesCookie ? nameOwner(session) : undefined;
    // A cross-site request lacks some of the cookies that a handover must expire. The sign-in ends in one that has all.
    const isCrossSite = request.exchange.headers['sec-fetch-site'] === 'cross-site';
    if (owner !== undefined && isCrossSite && hasOtherOwner(request, owner)) throw signInRequired(request, deps);
    return { ...session, owner };
  }
  if (session.cause === 'unavailable') throw new HttpStatusError(503, session.detail);
  throw usesCookie ? signInRequired(request, deps) : new HttpStatusError(401, session.detail);
}

/**
 * Redirects a browser to the web UI, which asks for a second factor and then redirects back. Other clients get a 403
 * with the message `denial`.
 */
export function secondFactorRequired(request: AppRequest, deps: AppSignInDeps, denial: string): HttpStatusError {
  const { exchange } = request;
  const usesCookie = readAuthorization(request).kind === 'none';
  return usesCookie && (isNavigation(exchange) || needsPrompt(request))
    ? signInRequired(request, deps)
    : new HttpStatusError(403, denial);
}

/** Redeems the pass from the web UI, sets the app's cookie and redirects to the original URL. */
export async function redeemSignInPass(request: AppRequest, deps: AppSignInDeps): Promise<void> {
  const { exchange, host } = request;
  const { seal } = deps.browsers;
  const form = await readWebUiForm(request, deps);
  // The browser keeps the cookie that it has, such as a share link's, if the web UI has no member to put in its place.
  if (form.has('isGuest')) return sendPage(exchange, 200, chooseNextPage(request, deps, form));
  const [issuedAt = '', token = ''] = seal?.decrypt(form.get('pass') ?? '', `pass ${host}`)?.split(' ') ?? [];
  if (seal === undefined || token === '' || Date.now() - Number(issuedAt) > PASS_MS)
    throw signInRequired(request, deps);
  const session = await deps.sessions.enter(token, host, request.app, request.key);
  if (session.kind === 'refused') throw new HttpStatusError(session.cause === 'token' ? 401 : 503, session.detail);
  const sealed = seal.encrypt(token, `cookie ${host}`);
  // A registry that could not extend the login just now may do so later. It decides how long the cookie works.
  const untilMs = Math.max(session.notAfterMs, session.issuedAtMs + (request.app.signInTtlMs ?? 0));
  const cookie = ['Set-Cookie', formatSessionCookie(sealed, untilMs, exchange.headers, 'Lax')] as const;
  const handover = beginHandover(request, nameOwner(session), form.has('followsOther'));
  return sendPage(exchange, 200, chooseNextPage(request, deps, form), [cookie, ...handover]);
}

/** Clears what the browser keeps of a user who has signed out, or whom another user has replaced. */
export async function serveLeave(request: WebUiForm, deps: AppSignInDeps): Promise<void> {
  const cleared = answerLeave(request, await readWebUiForm(request, deps));
  const headers = [...cleared, ['Cache-Control', 'no-store']] as const;
  await request.exchange.respond({ status: 204, reason: undefined, headers }, undefined);
}

/**
 * Returns the response to the sign-in form. It is a page, not an HTTP redirect, because the web UI's `form-action` CSP would
 * apply to the whole redirect chain, and the app may redirect anywhere.
 */
function chooseNextPage(request: AppRequest, { browsers }: AppSignInDeps, form: URLSearchParams): Page {
  const { scheme, host, authority } = request;
  const [path, callback] = [form.get('path') ?? '/', form.get('callback')];
  if (callback !== null) return createCallbackForm(callback);
  if (path === APP_SIGN_IN_PATH) return createSignedInPage(Number(form.get('userSince')));
  // The web UI passes back and forth between an app and each app that it embeds. This field names the next one.
  const next = encodeURIComponent(form.get('embedder') ?? '');
  if (next === '') return createRedirect(new URL(`${scheme}://${authority}${path.startsWith('/') ? path : '/'}`).href);
  const home = new URL(formatOrigin(scheme, browsers.page));
  const open = `${home.origin}/open/`;
  if (!form.has('probes')) return createRedirect(open + next);
  // The web UI cannot test this itself, because Chromium keeps a public page from an address in the local network.
  const probed = formatOrigin(scheme, `${next}:${home.port}`) + APP_SIGN_IN_PATH;
  return createProbingRedirect(probed, open + next, open + host);
}

/** Xylem's own header takes precedence, because `Proxy-Authorization` may be meant for another proxy. */
function readAuthorization({ exchange }: AppRequest): ProxyAuthorization {
  const rawHeaders = exchange.fields.flat();
  const own = parseProxyAuthorization(rawHeaders, TOKEN_HEADER);
  return own.kind === 'none' ? parseProxyAuthorization(rawHeaders) : own;
}

/** Refuses other origins, which could sign the user in to a different account, or clear the app's storage. */
async function readWebUiForm({ exchange, scheme }: WebUiForm, { browsers }: AppSignInDeps): Promise<URLSearchParams> {
  if (exchange.method !== 'POST' || readOrigin(exchange) !== formatOrigin(scheme, browsers.page))
    throw new HttpStatusError(403, 'This address can only be opened from the sign-in page.');
  const read = readBody(exchange.body?.chunks ?? null, MAX_FORM_BYTES, () => bodyTooLarge(MAX_FORM_BYTES));
  const body = await withDeadline(read, FORM_TIMEOUT_MS);
  if (body === undefined) throw new HttpStatusError(408, 'Timed out reading the request body.');
  return new URLSearchParams(String(body));
}

function needsPrompt(request: AppRequest): boolean {
  const { exchange } = request;
  if (exchange.method !== 'GET') return isOwnForm(exchange);
  return findPageTarget(exchange) === 'frame' && !isForbiddenCrossOrigin(request);
}

/** Redirects a browser to the sign-in page, and gives other clients instructions. */
function signInRequired(request: AppRequest, { browsers }: AppSignInDeps): HttpStatusError {
  const { exchange, scheme, host, authority, path, publications } = request;
  const { page } = browsers;
  if (page === '')
    return new HttpStatusError(
      503,
      'The sign-in address is not configured. Set the "root" key in the registry configuration.',
    );
  // The path may hold a secret, so it goes in the fragment, which browsers never send to a server.
  const signInFor = (wanted: string): string =>
    `${formatOrigin(scheme, page)}/open/${host}#${encodeURIComponent(wanted)}`;
  if (needsPrompt(request))
    return new SignInPromptError(
      createSignInPrompt(signInFor(APP_SIGN_IN_PATH), exchange.method === 'POST', listFrameAncestors(request)),
    );
  // A program may imitate an old browser.
  const isRefused = request.app.missingKeyStatus !== undefined && isFromProgram(exchange);
  if (!isNavigation(exchange) || !mayLoadTab(exchange) || isRefused) {
    const remedy = `send an access token (xylem login --print-token) in the header ${TOKEN_HEADER}: Bearer <token>`;
    const isCrossSite = isForbiddenCrossOrigin(request) && path !== APP_SIGN_IN_PATH;
    // git sends a key only after a Basic challenge. Browsers must not get that challenge, or they would prompt for a
    // password.
    const mayHaveKey = publications.length > 0 && isFromProgram(exchange);
    const text = isCrossSite
      ? describeCrossSite(request)
      : `Sign in at ${scheme}://${authority}, ${publications.length > 0 ? 'send a key in the Xylem-Key header, ' : ''}or ${remedy}${adviseOnCertificate(request)}`;
    return keyRequired(request, text, { 'WWW-Authenticate': mayHaveKey ? `Basic realm="${host}"` : 'Bearer' });
  }
  const forget = { 'Set-Cookie': formatExpiredCookie(exchange.headers) };
  // A client without this header may run no scripts.
  return exchange.headers['sec-fetch-dest'] === undefined
    ? new HttpStatusError(302, 'Sign in first.', { Location: signInFor(path), ...forget })
    : new SignInPromptError(createSignInRedirect(signInFor(path)), forget);
}

/** Formats an origin as browsers do, without the default port. */
export function formatOrigin(scheme: AppRequest['scheme'], page: string): string {
  return URL.parse(`${scheme}://${page}`)?.origin ?? '';
}

function describeCrossSite(request: AppRequest): string {
  return `Cross-site requests to this app are not allowed. ${explainCrossSiteRefusal(request)}`;
}
