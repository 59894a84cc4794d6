import { STATUS_CODES } from 'node:http';
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Duplex } from 'node:stream';
import { WebSocketServer } from 'ws';
import type { WebSocket } from 'ws';
import { RateQuota } from '@xylem/base';
import type { TokenSessions } from '../../auth/token-sessions.ts';
import { enforceRateLimit, sendErrorResponse } from '@xylem/proxy/http/respond';
import type { BrowserSessions } from '../../auth/browser-sessions.ts';
import type { BrowserRpcBridge } from './rpc-bridge.ts';
import type { ForwardingTarget, PeerHttpForwarder } from './peer-forwarder.ts';
import { isSameOriginRequest, formatExpiredCookie } from '../../auth/cookies.ts';
import type { UserPrincipal } from '@xylem/proxy/auth/principal';
import { HttpStatusError } from '@xylem/proxy/http/http-error';
import { describeEndedSession } from './ended-session.ts';
import { findStrayRefusal, refuseStrayHost } from './stray-requests.ts';
import type { WebAppProxy } from '../apps/apps.ts';
import { RootProxyJsonApi } from './json-api.ts';
import { listJsonRoutes } from '@xylem/proxy/operations/operation';
import type { Operation, SocketOperation, WebOperation } from '@xylem/proxy/operations/operation';

export interface WebUiServerDeps {
  readonly proxy: string;
  readonly apps: Pick<WebAppProxy, 'classifyStrayHost'>;
  readonly browsers: BrowserSessions;
  readonly sessions: Pick<TokenSessions, 'enter'>;
  readonly calls: BrowserRpcBridge;
  readonly elsewhere: PeerHttpForwarder;
  /** Reports an internal error. Its details are not sent to the browser. */
  readonly onFault: (where: string, cause: unknown) => void;
}

const FORWARD_PATH = /^\/at\/([a-z0-9-]{1,63})(\/.*)$/;
/** Matches paths that would be forwarded three or more times, which is never necessary. */
const TOO_MANY_HOPS = /^(?:\/at\/[^/]+){3}/;
/** Where the web UI serves its own files, and the executables. */
const FILE_PATH = /^\/(?:assets|xylem)\//;
/** Maximum size of a WebSocket message, which holds keystrokes or a chunk of pasted text. */
const MAX_MESSAGE_BYTES = 65_536;
/** Rate limit per client network, sized for an office behind one address. */
const UNAUTHENTICATED_RATE = { perSecond: 2, burst: 60 } as const;
const MAX_NETWORKS = 10_000;
/** WebSocket close codes from the private-use range (RFC 6455, 7.4.2). */
const CLOSE = { signedOut: 4_401, failed: 4_500 } as const;
const MAX_REASON_BYTES = 120;
/** The callers whose routes ignore the session cookie, so that their requests may come from any origin. */
const OTHER_SERVERS: ReadonlySet<string> = new Set(['identity-provider', 'openid-client']);

/** Finds the operation for a request or WebSocket of the web UI, and checks that the client may call that operation. */
export class WebUiServer<Services extends WebUiServerDeps = WebUiServerDeps> {
  readonly #deps: Services;
  readonly #requests: readonly WebOperation<Services>[];
  readonly #upgrades: readonly SocketOperation<Services>[];
  readonly #jsonApi: RootProxyJsonApi;
  readonly #unauthenticatedQuota = new RateQuota(UNAUTHENTICATED_RATE, MAX_NETWORKS);
  readonly #sockets = new WebSocketServer({
    noServer: true,
    maxPayload: MAX_MESSAGE_BYTES,
    clientTracking: true,
    // Deliver one message per event loop iteration, so that a flood of tiny messages cannot block other clients.
    allowSynchronousEvents: false,
  });

  constructor(operations: readonly Operation<Services>[], deps: Services) {
    this.#deps = deps;
    this.#requests = operations.filter((each) => each.kind === 'web');
    this.#upgrades = operations.filter((each) => each.kind === 'socket');
    this.#jsonApi = new RootProxyJsonApi(listJsonRoutes(operations), deps.calls, deps.onFault);
  }

  /** Serves one request. Never rejects. `source` is the client address as host:port. */
  async serve(request: IncomingMessage, response: ServerResponse, source: string): Promise<void> {
    const { path, elsewhere } = this.#aimOf(request);
    try {
      const refusal = this.#refuseStray(request, this.#requests, request.method ?? '');
      if (refusal !== undefined) throw refusal;
      if (elsewhere !== undefined) await this.#deps.elsewhere.serve(elsewhere, request, response, source);
      else if (request.url?.startsWith('/v1/'))
        await this.#jsonApi.serve(request, response, () => this.#enterByToken(request, source));
      else await this.#dispatch(path, request, response, source);
    } catch (thrown) {
      const error = this.#refuseMissingFile(request, path, thrown) ?? thrown;
      if (response.headersSent || response.destroyed) response.destroy();
      else if (!sendErrorResponse(response, error)) this.#deps.onFault(path, error);
    }
  }

  /** Serves a WebSocket upgrade request. Never rejects. */
  async upgrade(request: IncomingMessage, socket: Duplex, head: Buffer, source: string): Promise<void> {
    socket.on('error', () => socket.destroy());
    const { path, elsewhere } = this.#aimOf(request);
    const refusal = this.#refuseStray(request, this.#upgrades, 'WEBSOCKET');
    if (refusal !== undefined) return refuseUpgrade(socket, `${refusal.status} ${STATUS_CODES[refusal.status]}`);
    if (!isSameOriginRequest(request.headers, source)) return refuseUpgrade(socket, '403 Forbidden');
    if (elsewhere !== undefined) return this.#deps.elsewhere.upgrade(elsewhere, request, socket, head, source);
    const found = findRoute(this.#upgrades, 'WEBSOCKET', path);
    const serve = found?.operation.accept(found.rest, this.#deps);
    if (serve === undefined) return refuseUpgrade(socket, '404 Not Found');
    this.#sockets.handleUpgrade(request, socket, head, (open) => {
      open.on('error', () => open.terminate());
      serve(open, () => this.#enter(request, source)).catch((error: unknown) => this.#closeFailed(open, path, error));
    });
  }

  close(): void {
    for (const socket of this.#sockets.clients) socket.terminate();
  }

  /**
   * Returns the request's path and, if the request must be forwarded, its destination. The load balancer may pick any
   * root proxy, so the path prefix `/at/<name>` selects the one that holds the requested state. If there are two
   * prefixes, the first names the root proxy where the user signed in. That root proxy passes the user's access token
   * to the second.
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

  #refuseStray(
    request: IncomingMessage,
    operations: readonly { readonly route: string }[],
    method: string,
  ): HttpStatusError | undefined {
    const { headers } = request;
    const host = this.#deps.apps.classifyStrayHost(headers.host);
    if (host === undefined) return undefined;
    const { path, elsewhere } = this.#aimOf(request);
    const isRouted = findRoute(operations, method, path)?.operation.route.endsWith(' /*') === false;
    const hasOperation = isRouted || elsewhere !== undefined || this.#jsonApi.serves(path);
    return findStrayRefusal(host, { method, path, headers, hasOperation });
  }

  /** Replaces the 404 for a file that the web UI lacks, because an app may have a file at that path. */
  #refuseMissingFile({ headers }: IncomingMessage, path: string, error: unknown): HttpStatusError | undefined {
    if (!(error instanceof HttpStatusError && error.status === 404 && FILE_PATH.test(path))) return undefined;
    const host = this.#deps.apps.classifyStrayHost(headers.host);
    return host === undefined ? undefined : refuseStrayHost(host);
  }

  async #dispatch(path: string, request: IncomingMessage, response: ServerResponse, source: string): Promise<void> {
    const { method = '' } = request;
    const found = findRoute(this.#requests, method, path);
    const mayBeCrossOrigin = method === 'GET' || method === 'HEAD' || OTHER_SERVERS.has(found?.operation.caller ?? '');
    if (!mayBeCrossOrigin && !isSameOriginRequest(request.headers, source))
      throw new HttpStatusError(403, 'Cross-origin requests are not allowed.');
    if (found === undefined) throw new HttpStatusError(404, 'Not found.');
    const { operation, rest } = found;
    const call = { request, response, source, path, rest, authenticate: () => this.#enter(request, source) };
    if (operation.caller === 'user')
      return operation.handle({ ...call, principal: await call.authenticate() }, this.#deps);
    if (operation.isRateLimited === true) enforceRateLimit(this.#unauthenticatedQuota, source);
    return operation.handle(call, this.#deps);
  }

  /** Authenticates by bearer token only. The session cookie is ignored to prevent cross-site request forgery. */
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
    throw new HttpStatusError(401, describeEndedSession(entered), {
      'Set-Cookie': formatExpiredCookie(headers),
    });
  }

  #closeFailed(socket: WebSocket, where: string, error: unknown): void {
    const isRefused = error instanceof HttpStatusError;
    if (!isRefused) this.#deps.onFault(where, error);
    const reason = isRefused ? error.message.slice(0, MAX_REASON_BYTES) : 'internal error';
    socket.close(isRefused && error.status === 401 ? CLOSE.signedOut : CLOSE.failed, reason);
  }
}

/** Returns the operation with the longest matching route, and the remainder of the path. */
function findRoute<Declared extends { readonly route: string }>(
  operations: readonly Declared[],
  verb: string,
  path: string,
): { readonly operation: Declared; readonly rest: string } | undefined {
  const matches = operations.flatMap((operation) => {
    const [verbs = '', pattern = ''] = operation.route.split(' ');
    const start = pattern.replace(/\*$/, '');
    const isMatch = start === pattern ? path === pattern : path.startsWith(start);
    return isMatch && (verbs === 'ANY' || verbs.split(',').includes(verb))
      ? { operation, rest: path.slice(start.length) }
      : [];
  });
  return matches.toSorted((a, b) => a.rest.length - b.rest.length)[0];
}

function refuseUpgrade(socket: Duplex, status: string): void {
  socket.end(`HTTP/1.1 ${status}\r\nConnection: close\r\nContent-Length: 0\r\n\r\n`);
}
