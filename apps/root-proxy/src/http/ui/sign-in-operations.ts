/** Web UI operations for signing in, signing out and managing the user's own account. */
import type { IncomingMessage } from 'node:http';
import * as z from 'zod';
import { ACCESS_REQUESTS_PATH, ACCOUNT_PATH, LOGINS_PATH, PASSKEYS_PATH, SIGN_ON_CALLBACK_PATH } from '@xylem/api';
import { parseJson } from '@xylem/base';
import type { TokenSessions } from '../../auth/token-sessions.ts';
import { extractHost } from '@xylem/proxy/net/clients';
import { readJsonBody, sendJsonResponse, sendResponse } from '@xylem/proxy/http/respond';
import type { BrowserSessions } from '../../auth/browser-sessions.ts';
import type { BinaryDownload } from './binary-download.ts';
import { serveDeviceApproval } from './device-approval.ts';
import { describeEndedSession } from './ended-session.ts';
import { SecondFactorChallengeError, formatFactorRefusal } from '../../auth/sign-in.ts';
import type { SignInClient, SignInSuccess, SignInFailure, WebSignIn } from '../../auth/sign-in.ts';
import { formatSessionCookie, formatExpiredCookie, signOnCookie } from '../../auth/cookies.ts';
import { HttpStatusError } from '@xylem/proxy/http/http-error';
import { webOperation } from '@xylem/proxy/operations/operation';
import type { Operation, UserWebCall, WebCall } from '@xylem/proxy/operations/operation';

export interface SignInServices {
  readonly proxy: string;
  readonly browsers: BrowserSessions;
  readonly sessions: Pick<TokenSessions, 'enter'>;
  readonly signIn: WebSignIn;
  readonly program: Pick<BinaryDownload, 'describe'>;
}

/** A browser that has just signed in. */
interface Login {
  readonly token: string;
  /** The browser's public key, in the format of `BrowserSessions.passFor`. */
  readonly key: string;
  readonly notAfterMs: number;
  readonly recoveryCodes?: SignInSuccess['recoveryCodes'];
}

const browser = {
  /** The browser's public key. A P-256 key takes 124 characters in Base64. */
  key: z.base64().max(200).default(''),
  /** Describes the browser in the user's list of active logins. */
  client: z.string().max(64).default(''),
};
const credentials = z.union([
  z.strictObject({ user: z.string().min(1).max(256), password: z.string().min(1).max(1_024), ...browser }),
  z.strictObject({ link: z.string().min(1).max(128), ...browser }),
  z.strictObject({ passkey: z.unknown(), ...browser }),
  z.strictObject({ mfa: z.looseObject({}), ...browser }),
  z.strictObject({ returned: z.url(), ...browser }),
  z.strictObject({ challenge: z.string().max(128), pass: z.string().max(8_192), signature: z.base64().max(128) }),
]);

const invitedUser = z.object({ user: z.string() });
/** Lifetime of the download link on the invitation page. */
const INVITED_DOWNLOAD_MS = 24 * 3_600_000;

const JSON_TYPE = { 'Content-Type': 'application/json' };

export const SIGN_IN_OPERATIONS: readonly Operation<SignInServices>[] = [
  webOperation({
    route: 'GET /api/ways',
    caller: 'anyone',
    isRateLimited: true,
    handle: async ({ response }, { signIn }) => sendJsonResponse(response, await signIn.fetchLoginMethods()),
  }),
  webOperation({
    route: 'GET /api/challenge',
    caller: 'anyone',
    handle: ({ response }, { proxy, browsers }) =>
      sendJsonResponse(response, { proxy, challenge: browsers.challenge() }),
  }),
  webOperation({ route: 'POST /api/sign-in', caller: 'anyone', isRateLimited: true, handle: signBrowserIn }),
  webOperation({ route: 'POST /api/leave', caller: 'anyone', isRateLimited: true, handle: startSignOn }),
  webOperation({ route: 'POST /api/invitation', caller: 'anyone', isRateLimited: true, handle: serveInvitation }),
  webOperation({
    route: 'POST /api/device',
    caller: 'anyone',
    isRateLimited: true,
    handle: ({ request, response, source }, { signIn }) => serveDeviceApproval(signIn, request, response, source),
  }),
  webOperation({
    route: 'POST /api/mfa',
    caller: 'anyone',
    isRateLimited: true,
    handle: async (call, { signIn }) => forwardSecondFactor(await readJsonBody(call.request), call, signIn),
  }),
  webOperation({
    route: 'POST /api/mfa/start',
    caller: 'user',
    handle: (call, { signIn }) => forwardSecondFactor({ accessToken: call.principal.token }, call, signIn),
  }),
  webOperation({
    route: 'POST /api/link',
    caller: 'user',
    handle: ({ response, principal }, { signIn }) => sendJsonResponse(response, { link: signIn.makeLink(principal) }),
  }),
  webOperation({ route: 'POST /api/sign-out', caller: 'anyone', handle: signOut }),
  webOperation({ route: 'POST /api/access-requests', caller: 'user', handle: forwardAsUser(ACCESS_REQUESTS_PATH) }),
  webOperation({ route: 'POST /api/account', caller: 'user', handle: forwardAsUser(ACCOUNT_PATH) }),
  webOperation({ route: 'POST /api/passkeys', caller: 'user', handle: forwardAsUser(PASSKEYS_PATH) }),
  webOperation({ route: 'POST /api/logins', caller: 'user', handle: forwardAsUser(LOGINS_PATH) }),
];

async function signBrowserIn(call: WebCall, services: SignInServices): Promise<void> {
  const { request, response } = call;
  const parsed = credentials.safeParse(await readJsonBody(request));
  if (!parsed.success) throw new HttpStatusError(400, 'Enter your name and your password.');
  const { proxy, browsers } = services;
  const login = await findLogin(parsed.data, call, services).catch((error: unknown) => {
    if (error instanceof SecondFactorChallengeError) return error;
    throw error;
  });
  if (login instanceof SecondFactorChallengeError) {
    const body = JSON.stringify({ code: 'mfa-required', error: login.message, mfa: login.challenge });
    return sendResponse(response, 401, body, JSON_TYPE);
  }
  const { token, key, notAfterMs, recoveryCodes } = login;
  const cookie = formatSessionCookie(browsers.cookieFor(token), notAfterMs, request.headers);
  sendJsonResponse(response, { proxy, pass: browsers.passFor(token, key), recoveryCodes }, { 'Set-Cookie': cookie });
}

async function findLogin(
  presented: z.output<typeof credentials>,
  { request, source }: WebCall,
  { browsers, sessions, signIn }: SignInServices,
): Promise<Login> {
  if ('pass' in presented) {
    const known = browsers.returning(presented);
    if (known === undefined) throw new HttpStatusError(401, 'Sign in first.');
    const entered = await sessions.enter(known.token);
    if (entered.kind === 'entered') return { ...known, notAfterMs: entered.notAfterMs };
    if (entered.cause === 'unavailable') throw new HttpStatusError(503, entered.detail);
    throw new HttpStatusError(401, describeEndedSession(entered));
  }
  const outcome = await prove(signIn, presented, request, { address: extractHost(source), client: presented.client });
  if (outcome.kind === 'refused') throw new HttpStatusError(outcome.status, outcome.detail);
  return { ...outcome, key: presented.key };
}

async function prove(
  signIn: WebSignIn,
  presented: Exclude<z.output<typeof credentials>, { readonly pass: string }>,
  { headers }: IncomingMessage,
  from: SignInClient,
): Promise<SignInSuccess | SignInFailure> {
  if ('link' in presented) return signIn.withLink(presented.link);
  if ('mfa' in presented) return signIn.withSecondFactor(presented.mfa, from.address);
  if ('passkey' in presented) return signIn.withPasskey(presented.passkey, from);
  if ('returned' in presented)
    return signIn.finishSignOn(new URL(presented.returned), signOnCookie(headers).value, from);
  return signIn.withPassword(presented.user, presented.password, from);
}

async function startSignOn({ request, response, source }: WebCall, { signIn }: SignInServices): Promise<void> {
  const { headers, url = '' } = request;
  const { value, header } = signOnCookie(headers);
  const redirect = `${headers.origin}${SIGN_ON_CALLBACK_PATH}`;
  const address = await signIn.startSignOn(redirect, value, source, url.endsWith('?reauthenticate'));
  sendJsonResponse(response, { address }, { 'Set-Cookie': header });
}

/** Starts a second-factor challenge, or forwards an answer. An answer is authenticated by its ticket. */
async function forwardSecondFactor(
  forwarded: unknown,
  { response, source }: WebCall,
  signIn: WebSignIn,
): Promise<void> {
  const { status, body } = await signIn.secondFactor(forwarded, extractHost(source));
  const answer = status === 200 ? body : JSON.stringify({ ...JSON.parse(body), error: formatFactorRefusal(body) });
  sendResponse(response, status, answer, JSON_TYPE);
}

/** Returns a handler that forwards an account change to `path` on a registry, and responds with the account data. */
function forwardAsUser(path: string): (call: UserWebCall, services: SignInServices) => Promise<void> {
  return async ({ request, response, source, principal: { token } }, { signIn }) => {
    const parsed = await readJsonBody(request);
    const change = typeof parsed === 'object' ? { ...parsed } : {};
    const { status, body } = await signIn.ofUser(path, token, change, extractHost(source));
    sendResponse(response, status, body, JSON_TYPE);
  };
}

/**
 * Inspects or redeems an invitation. The response for a valid invitation also includes download links for the client.
 */
async function serveInvitation(
  { request, response, source }: WebCall,
  { signIn, program, proxy }: SignInServices,
): Promise<void> {
  const asked = await readJsonBody(request);
  const issuedAtMs = Date.now();
  const { status, body } = await signIn.invitation(asked, extractHost(source));
  if (status !== 200) return sendResponse(response, status, body, JSON_TYPE);
  const invitation = parseJson(body);
  const { user } = invitedUser.parse(invitation);
  const offer = await program.describe({ user, issuedAtMs, notAfterMs: issuedAtMs + INVITED_DOWNLOAD_MS });
  sendJsonResponse(response, { invitation, proxy, ...offer });
}

/**
 * Signs the user out. The cookie is always cleared, but if no registry is reachable the token stays valid. The web UI
 * therefore also ends the login with its receipt.
 */
async function signOut(
  { request, response, source, authenticate }: WebCall,
  { signIn }: SignInServices,
): Promise<void> {
  // Invalid tokens are not forwarded to a registry.
  const principal = await authenticate().catch(() => undefined);
  if (principal !== undefined) await signIn.end(principal.token, extractHost(source)).catch(() => undefined);
  sendJsonResponse(response, {}, { 'Set-Cookie': formatExpiredCookie(request.headers) });
}
