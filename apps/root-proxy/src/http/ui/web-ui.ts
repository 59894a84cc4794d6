import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Duplex } from 'node:stream';
import { gunzipSync } from 'node:zlib';
import { loadWebAssets } from '@xylem/web';
import type { WebAsset } from '@xylem/web';
import { AdminService } from '@xylem/wire/admin';
import { WebSocketServer } from 'ws';
import type { WebSocket } from 'ws';
import * as z from 'zod';
import {
  ACCESS_REQUESTS_PATH,
  ACCOUNT_PATH,
  LOGINS_PATH,
  PASSKEYS_PATH,
  SIGN_ON_CALLBACK_PATH,
  cliCallbackUrl,
} from '@xylem/api';
import { parseJson, parseTarget, RateQuota } from '@xylem/base';
import type { TokenSessions } from '../../auth/token-sessions.ts';
import { extractHost } from '@xylem/proxy/net/clients';
import type { WebAppProxy } from '../apps/apps.ts';
import {
  contentSecurityPolicy,
  enforceRateLimit,
  readJsonBody,
  sendErrorResponse,
  sendJsonResponse,
  sendResponse,
  withLargeBody,
} from '@xylem/proxy/http/respond';
import { isScimPath } from '../scim.ts';
import type { ScimEndpoint } from '../scim.ts';
import type { BrowserSessions } from '../../auth/browser-sessions.ts';
import type { BrowserRpcBridge } from './rpc-bridge.ts';
import type { ForwardingTarget, PeerHttpForwarder } from './peer-forwarder.ts';
import type { FilesApi } from './files/files-api.ts';
import type { BinaryDownload } from './binary-download.ts';
import { serveDeviceApproval } from './device-approval.ts';
import type { RecordingsApi } from './recordings-api.ts';
import { SecondFactorChallengeError, formatFactorRefusal } from '../../auth/sign-in.ts';
import type { SignInClient, SignInSuccess, SignInFailure, WebSignIn } from '../../auth/sign-in.ts';
import type { Terminals } from './terminals/terminals.ts';
import { formatSessionCookie, isSameOriginRequest, formatExpiredCookie, signOnCookie } from '../../auth/cookies.ts';
import type { UserPrincipal } from '@xylem/proxy/auth/principal';
import { HttpStatusError } from '@xylem/proxy/http/http-error';
import type { DialAuthorizer } from '@xylem/proxy/auth/authorizer';
import { RootProxyJsonApi } from './json-api.ts';
import { countWaitingDevices } from './waiting-devices.ts';

export interface WebUiServerDeps {
  readonly apps: WebAppProxy;
  readonly browsers: BrowserSessions;
  readonly proxy: string;
  readonly sessions: Pick<TokenSessions, 'enter'>;
  readonly roles: Pick<DialAuthorizer, 'isAdmin' | 'mayAudit'>;
  readonly signIn: WebSignIn;
  readonly calls: BrowserRpcBridge;
  readonly elsewhere: PeerHttpForwarder;
  readonly terminals: Terminals;
  readonly recordings: RecordingsApi;
  readonly files: FilesApi;
  readonly program: BinaryDownload;
  readonly scim: Pick<ScimEndpoint, 'serve'>;
  /** Reports an internal error. Its details are not sent to the browser. */
  readonly onFault: (where: string, cause: unknown) => void;
}

/** A browser that has just signed in. */
interface Login {
  readonly token: string;
  /** The browser's public key, in the format of `BrowserSessions.passFor`. */
  readonly key: string;
  readonly notAfterMs: number;
  readonly recoveryCodes?: SignInSuccess['recoveryCodes'];
}

const FORWARD_PATH = /^\/at\/([a-z0-9-]{1,63})(\/.*)$/;
/** Matches paths that would be forwarded three or more times, which is never necessary. */
const TOO_MANY_HOPS = /^(?:\/at\/[^/]+){3}/;
const OPEN = '/open/';
const RPC = '/rpc';
const RECORDINGS = '/api/recordings';
const FILES = '/api/files/';
const PROGRAM = '/xylem/';
const LIVE = '/live';
/** Maximum size of a WebSocket message, which holds keystrokes or a chunk of pasted text. */
const MAX_MESSAGE_BYTES = 65_536;
/** The limit of the same methods over gRPC. */
const MAX_CALL_BYTES = 131_072;
const MAX_POLICY_CALL_BYTES = 1_048_576;
const UNAUTHENTICATED_ROUTES: ReadonlySet<string> = new Set([
  'GET /api/ways',
  'POST /api/leave',
  'POST /api/sign-in',
  'POST /api/invitation',
  'POST /api/mfa',
  'POST /api/device',
]);
/** Rate limit per client network, sized for an office behind one address. */
const UNAUTHENTICATED_RATE = { perSecond: 2, burst: 60 } as const;
/** Routes that are forwarded to a registry with the user's access token, and their paths there. */
const ACCOUNT_ROUTES: ReadonlyMap<string, string> = new Map([
  ['POST /api/access-requests', ACCESS_REQUESTS_PATH],
  ['POST /api/account', ACCOUNT_PATH],
  ['POST /api/passkeys', PASSKEYS_PATH],
  ['POST /api/logins', LOGINS_PATH],
]);
const MAX_NETWORKS = 10_000;
const YEAR = 'public, max-age=31536000, immutable';
/** WebSocket close codes from the private-use range (RFC 6455, 7.4.2). */
const CLOSE = { signedOut: 4_401, failed: 4_500 } as const;
const MAX_REASON_BYTES = 120;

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

const wantedApp = z.strictObject({ host: z.string() });
const invitedUser = z.object({ user: z.string() });
/** Lifetime of the download link on the invitation page. */
const INVITED_DOWNLOAD_MS = 24 * 3_600_000;

/** Serves the web UI: its static files, API and WebSockets. */
export class WebUiServer {
  readonly #deps: WebUiServerDeps;
  readonly #jsonApi: RootProxyJsonApi;
  readonly #unauthenticatedQuota = new RateQuota(UNAUTHENTICATED_RATE, MAX_NETWORKS);
  readonly #sockets = new WebSocketServer({
    noServer: true,
    maxPayload: MAX_MESSAGE_BYTES,
    clientTracking: true,
    // Deliver one message per event loop iteration, so that a flood of tiny messages cannot block other clients.
    allowSynchronousEvents: false,
  });

  constructor(deps: WebUiServerDeps) {
    this.#deps = deps;
    this.#jsonApi = new RootProxyJsonApi(deps.calls, deps.onFault);
  }

  /** Serves one request. Never rejects. `source` is the client address as host:port. */
  async serve(request: IncomingMessage, response: ServerResponse, source: string): Promise<void> {
    const { path, elsewhere } = this.#aimOf(request);
    try {
      if (elsewhere !== undefined) await this.#deps.elsewhere.serve(elsewhere, request, response, source);
      else if (isScimPath(path)) await this.#deps.scim.serve(path, request, response, source);
      else if (request.url?.startsWith('/v1/'))
        await this.#jsonApi.serve(request, response, () => this.#enterByToken(request, source));
      else await this.#route(path, request, response, source);
    } catch (error) {
      if (response.headersSent || response.destroyed) response.destroy();
      else if (!sendErrorResponse(response, error)) this.#deps.onFault(path, error);
    }
  }

  /** Serves a WebSocket upgrade request. Never rejects. */
  async upgrade(request: IncomingMessage, socket: Duplex, head: Buffer, source: string): Promise<void> {
    socket.on('error', () => socket.destroy());
    const { path, elsewhere } = this.#aimOf(request);
    if (!isSameOriginRequest(request.headers, source)) return refuseUpgrade(socket, '403 Forbidden');
    if (elsewhere !== undefined) return this.#deps.elsewhere.upgrade(elsewhere, request, socket, head, source);
    const serve = this.#socketAt(path);
    if (serve === undefined) return refuseUpgrade(socket, '404 Not Found');
    this.#sockets.handleUpgrade(request, socket, head, (open) => {
      open.on('error', () => open.terminate());
      serve(open, () => this.#enter(request, source)).catch((error: unknown) => this.#closeFailed(open, path, error));
    });
  }

  /** Returns the WebSocket handler for a path. */
  #socketAt(path: string): ((socket: WebSocket, enter: () => Promise<UserPrincipal>) => Promise<void>) | undefined {
    const { calls, terminals } = this.#deps;
    if (path.startsWith(`${LIVE}/`)) return (socket, enter) => calls.repeat(path.slice(LIVE.length), socket, enter);
    const [, verb, what = ''] = /^\/terminals\/(open|resume|watch)\/([^/]+)$/.exec(path) ?? [];
    const parsed = parseTarget(what, 'required');
    if (verb === 'open' && parsed.ok) {
      return async (socket, enter) => terminals.open(socket, parsed.target, enter());
    }
    if (verb === 'watch') return (socket, enter) => terminals.watch(socket, what, enter);
    if (verb === 'resume') return async (socket, enter) => terminals.resume(socket, what, enter());
    return undefined;
  }

  close(): void {
    this.#deps.program.close();
    for (const socket of this.#sockets.clients) socket.terminate();
  }

  /**
   * Returns the root proxy to forward a request to. The load balancer may pick any root proxy, so the path prefix
   * `/at/<name>` selects the one that holds the requested state. The first prefix names the root proxy where the user
   * signed in, which authenticates the user for the next hop.
   */
  #aimOf({ url = '/', headers }: Pick<IncomingMessage, 'url' | 'headers'>): {
    readonly path: string;
    readonly elsewhere?: ForwardingTarget;
  } {
    const [path = ''] = url.split('?', 1);
    const [, proxy, next = ''] = FORWARD_PATH.exec(url) ?? [];
    if (proxy === undefined || TOO_MANY_HOPS.test(url)) return { path };
    if (proxy === this.#deps.proxy) return this.#aimOf({ url: next, headers });
    return { path, elsewhere: { proxy, url, token: this.#deps.browsers.readToken(headers) } };
  }

  async #route(path: string, request: IncomingMessage, response: ServerResponse, source: string): Promise<void> {
    const isReading = request.method === 'GET' || request.method === 'HEAD';
    if (!isReading && !isSameOriginRequest(request.headers, source))
      throw new HttpStatusError(403, 'Cross-origin requests are not allowed.');
    const route = `${request.method} ${path}`;
    if (UNAUTHENTICATED_ROUTES.has(route)) enforceRateLimit(this.#unauthenticatedQuota, source);
    if (route === 'GET /api/session') return this.#session(request, response, source);
    if (route === 'GET /api/terminals') {
      const { user } = await this.#enter(request, source);
      return sendJsonResponse(response, this.#deps.terminals.of(user));
    }
    if (isReading && path.startsWith(RECORDINGS)) {
      const principal = await this.#enter(request, source);
      return this.#deps.recordings.serve(path.slice(RECORDINGS.length), request, response, principal);
    }
    if (path.startsWith(FILES)) {
      const principal = await this.#enter(request, source);
      return this.#deps.files.serve(path.slice(FILES.length), request, response, principal);
    }
    if (route === 'GET /api/challenge') {
      const { proxy, browsers } = this.#deps;
      return sendJsonResponse(response, { proxy, challenge: browsers.challenge() });
    }
    if (route === 'GET /api/program') {
      const principal = await this.#enter(request, source);
      return sendJsonResponse(response, await this.#deps.program.describe(principal));
    }
    if (route === 'GET /api/waiting-devices') {
      const principal = await this.#enter(request, source);
      return sendJsonResponse(response, { count: await countWaitingDevices(this.#deps.calls, principal) });
    }
    if (isReading && path.startsWith(PROGRAM)) return this.#deps.program.send(path, response);
    if (route === 'GET /api/ways') return sendJsonResponse(response, await this.#deps.signIn.fetchLoginMethods());
    if (route === 'POST /api/leave') return this.#startSignOn(request, response, source);
    if (route === `GET ${SIGN_ON_CALLBACK_PATH}` && redirectToCli(request, response)) return;
    const accountPath = ACCOUNT_ROUTES.get(route);
    if (accountPath !== undefined) return this.#ofUser(accountPath, request, response, source);
    if (route === 'POST /api/invitation') return this.#invitation(request, response, source);
    if (route === 'POST /api/mfa' || route === 'POST /api/mfa/start')
      return this.#secondFactor(path, request, response, source);
    if (route === 'POST /api/device') return serveDeviceApproval(this.#deps.signIn, request, response, source);
    if (route === 'POST /api/sign-in') return this.#signIn(request, response, source);
    if (route === 'POST /api/sign-out') return this.#signOut(request, response, source);
    if (route === 'POST /api/app') return this.#appPass(request, response, source);
    if (route === 'GET /.well-known/jwks.json') {
      return sendResponse(response, 200, this.#deps.browsers.keySet, { 'Content-Type': 'application/json' });
    }
    if (route === 'POST /api/link') {
      return sendJsonResponse(response, { link: this.#deps.signIn.makeLink(await this.#enter(request, source)) });
    }
    if (request.method === 'POST' && path.startsWith(`${RPC}/`)) {
      const principal = await this.#enter(request, source);
      if (request.headers['content-type']?.includes('json'))
        throw new HttpStatusError(
          415,
          'This path takes protobuf. For JSON, use the API under /v1; see xylem api --help.',
        );
      const method = path.slice(RPC.length);
      const mostBytes = method === AdminService.setPolicy.path ? MAX_POLICY_CALL_BYTES : MAX_CALL_BYTES;
      const limit = { caller: `user/${principal.user}`, mostBytes };
      const body = await withLargeBody(request, limit, (sent) => this.#deps.calls.call(method, sent, principal));
      return sendResponse(response, 200, body, { 'Content-Type': 'application/octet-stream' });
    }
    if (isReading && !path.startsWith('/api/')) return sendFile(path, request, response, this.#formsTo(path, request));
    throw new HttpStatusError(404, 'Not found.');
  }

  /** Ignores the session cookie, so that no other site can make a browser call the API. */
  async #enterByToken(
    { headers: { cookie: _cookie, ...headers } }: IncomingMessage,
    source: string,
  ): Promise<UserPrincipal> {
    return this.#enter({ headers }, source);
  }

  async #enter({ headers }: Pick<IncomingMessage, 'headers'>, source: string): Promise<UserPrincipal> {
    const token = this.#deps.browsers.readToken(headers);
    if (token === undefined) throw new HttpStatusError(401, 'Sign in first.');
    const entered = await this.#deps.sessions.enter(token);
    if (entered.kind === 'entered') {
      return { ...entered, token, source, traceparent: String(headers['traceparent'] ?? '') };
    }
    if (entered.cause === 'unavailable') throw new HttpStatusError(503, entered.detail);
    throw new HttpStatusError(401, 'Your session has expired. Sign in again.', {
      'Set-Cookie': formatExpiredCookie(headers),
    });
  }

  /**
   * Returns the CSP `form-action` for a path. Only the app being opened, on the web UI's port, is allowed, because
   * other ports may be untrusted.
   */
  #formsTo(path: string, { headers }: IncomingMessage): string {
    const host = path.startsWith(OPEN) ? path.slice(OPEN.length) : '';
    if (host.includes(':') || !this.#deps.apps.isApp(host)) return "'none'";
    const [port = ''] = /:\d+$/.exec(headers.host ?? '') ?? [];
    return `https://${host}${port} http://${host}${port}`;
  }

  async #session(request: IncomingMessage, response: ServerResponse, source: string): Promise<void> {
    const { user, notAfterMs } = await this.#enter(request, source);
    const { proxy, roles, apps } = this.#deps;
    const rights = { isAdmin: roles.isAdmin(user), mayAudit: roles.mayAudit(user) };
    sendJsonResponse(response, { user, notAfterMs, proxy, ...rights, apps: apps.of(user) });
  }

  async #appPass(request: IncomingMessage, response: ServerResponse, source: string): Promise<void> {
    const principal = await this.#enter(request, source);
    const parsed = wantedApp.safeParse(await readJsonBody(request));
    sendJsonResponse(response, { pass: await this.#deps.apps.passFor(parsed.data?.host ?? '', principal) });
  }

  /**
   * Starts a second-factor challenge for the session, or forwards an answer. An answer is authenticated by its ticket.
   */
  async #secondFactor(path: string, request: IncomingMessage, response: ServerResponse, source: string): Promise<void> {
    const forwarded = path.endsWith('/start')
      ? { accessToken: (await this.#enter(request, source)).token }
      : await readJsonBody(request);
    const { status, body } = await this.#deps.signIn.secondFactor(forwarded, extractHost(source));
    const answer = status === 200 ? body : JSON.stringify({ ...JSON.parse(body), error: formatFactorRefusal(body) });
    sendResponse(response, status, answer, { 'Content-Type': 'application/json' });
  }

  async #startSignOn({ headers, url = '' }: IncomingMessage, response: ServerResponse, source: string): Promise<void> {
    const { value, header } = signOnCookie(headers);
    const redirect = `${headers.origin}${SIGN_ON_CALLBACK_PATH}`;
    const address = await this.#deps.signIn.startSignOn(redirect, value, source, url.endsWith('?reauthenticate'));
    sendJsonResponse(response, { address }, { 'Set-Cookie': header });
  }

  async #signIn(request: IncomingMessage, response: ServerResponse, source: string): Promise<void> {
    const parsed = credentials.safeParse(await readJsonBody(request));
    if (!parsed.success) throw new HttpStatusError(400, 'Enter your name and your password.');
    const { proxy, browsers } = this.#deps;
    const login = await this.#signedIn(parsed.data, request, source).catch((error: unknown) => {
      if (error instanceof SecondFactorChallengeError) return error;
      throw error;
    });
    if (login instanceof SecondFactorChallengeError) {
      const body = JSON.stringify({ code: 'mfa-required', error: login.message, mfa: login.challenge });
      return sendResponse(response, 401, body, { 'Content-Type': 'application/json' });
    }
    const { token, key, notAfterMs, recoveryCodes } = login;
    const cookie = formatSessionCookie(browsers.cookieFor(token), notAfterMs, request.headers);
    sendJsonResponse(response, { proxy, pass: browsers.passFor(token, key), recoveryCodes }, { 'Set-Cookie': cookie });
  }

  async #signedIn(presented: z.output<typeof credentials>, request: IncomingMessage, source: string): Promise<Login> {
    const { browsers, sessions } = this.#deps;
    if ('pass' in presented) {
      const known = browsers.returning(presented);
      if (known === undefined) throw new HttpStatusError(401, 'Sign in first.');
      const entered = await sessions.enter(known.token);
      if (entered.kind === 'entered') return { ...known, notAfterMs: entered.notAfterMs };
      throw new HttpStatusError(
        entered.cause === 'unavailable' ? 503 : 401,
        'Your session has expired. Sign in again.',
      );
    }
    const outcome = await this.#proven(presented, request, { address: extractHost(source), client: presented.client });
    if (outcome.kind === 'refused') throw new HttpStatusError(outcome.status, outcome.detail);
    return { ...outcome, key: presented.key };
  }

  async #proven(
    presented: Exclude<z.output<typeof credentials>, { readonly pass: string }>,
    { headers }: IncomingMessage,
    from: SignInClient,
  ): Promise<SignInSuccess | SignInFailure> {
    const { signIn } = this.#deps;
    if ('link' in presented) return signIn.withLink(presented.link);
    if ('mfa' in presented) return signIn.withSecondFactor(presented.mfa, from.address);
    if ('passkey' in presented) return signIn.withPasskey(presented.passkey, from);
    if ('returned' in presented)
      return signIn.finishSignOn(new URL(presented.returned), signOnCookie(headers).value, from);
    return signIn.withPassword(presented.user, presented.password, from);
  }

  /** Applies the requested change to the user's account and responds with the account data. */
  async #ofUser(path: string, request: IncomingMessage, response: ServerResponse, source: string): Promise<void> {
    const { token } = await this.#enter(request, source);
    const parsed = await readJsonBody(request);
    const change = typeof parsed === 'object' ? { ...parsed } : {};
    const { status, body } = await this.#deps.signIn.ofUser(path, token, change, extractHost(source));
    sendResponse(response, status, body, { 'Content-Type': 'application/json' });
  }

  /** Inspects or redeems an invitation. The holder of a valid one also learns where to download the client. */
  async #invitation(request: IncomingMessage, response: ServerResponse, source: string): Promise<void> {
    const { signIn, program, proxy } = this.#deps;
    const asked = await readJsonBody(request);
    const issuedAtMs = Date.now();
    const { status, body } = await signIn.invitation(asked, extractHost(source));
    if (status !== 200) return sendResponse(response, status, body, { 'Content-Type': 'application/json' });
    const invitation = parseJson(body);
    const { user } = invitedUser.parse(invitation);
    const offer = await program.describe({ user, issuedAtMs, notAfterMs: issuedAtMs + INVITED_DOWNLOAD_MS });
    sendJsonResponse(response, { invitation, proxy, ...offer });
  }

  /**
   * Signs the user out. The cookie is always cleared, but if no registry is reachable the token stays valid until
   * expiry.
   */
  async #signOut(request: IncomingMessage, response: ServerResponse, source: string): Promise<void> {
    // Invalid tokens are not forwarded to a registry.
    const principal = await this.#enter(request, source).catch(() => undefined);
    if (principal !== undefined)
      await this.#deps.signIn.end(principal.token, extractHost(source)).catch(() => undefined);
    sendJsonResponse(response, {}, { 'Set-Cookie': formatExpiredCookie(request.headers) });
  }

  #closeFailed(socket: WebSocket, where: string, error: unknown): void {
    const isRefused = error instanceof HttpStatusError;
    if (!isRefused) this.#deps.onFault(where, error);
    const reason = isRefused ? error.message.slice(0, MAX_REASON_BYTES) : 'internal error';
    socket.close(isRefused && error.status === 401 ? CLOSE.signedOut : CLOSE.failed, reason);
  }
}

/**
 * Redirects the identity provider's response to `xylem login` on the browser's machine. Returns false if the web UI
 * started the sign-on.
 */
function redirectToCli({ url = '' }: IncomingMessage, response: ServerResponse): boolean {
  const location = cliCallbackUrl(new URLSearchParams(url.slice(url.indexOf('?') + 1)));
  if (location !== undefined) sendResponse(response, 303, '', { Location: location });
  return location !== undefined;
}

function refuseUpgrade(socket: Duplex, status: string): void {
  socket.end(`HTTP/1.1 ${status}\r\nConnection: close\r\nContent-Length: 0\r\n\r\n`);
}

/** Sends a static file. All client-side routes are served the same HTML document. */
async function sendFile(
  path: string,
  request: IncomingMessage,
  response: ServerResponse,
  formsTo: string,
): Promise<void> {
  const files = await loadWebAssets();
  const isAsset = path.startsWith('/assets/');
  const file = files.get(isAsset ? path : '/index.html');
  if (file === undefined) throw new HttpStatusError(404, 'File not found.');
  const isPacked = /\bgzip\b/.test(request.headers['accept-encoding']?.toString() ?? '');
  sendResponse(response, 200, isPacked ? file.gzipped : contentOf(file), {
    'Content-Type': file.type,
    Vary: 'Accept-Encoding',
    'Content-Security-Policy': contentSecurityPolicy(formsTo),
    ...(isPacked ? { 'Content-Encoding': 'gzip' } : {}),
    ...(isAsset ? { 'Cache-Control': YEAR } : {}),
  });
}

const contents = new WeakMap<WebAsset, Buffer>();

/** Returns the decompressed content, which is cached because unauthenticated clients can request it repeatedly. */
function contentOf(file: WebAsset): Buffer {
  const content = contents.get(file) ?? gunzipSync(file.gzipped);
  contents.set(file, content);
  return content;
}
