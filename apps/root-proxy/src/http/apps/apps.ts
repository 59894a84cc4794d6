import { request as askHttp, ServerResponse } from 'node:http';
import type { ClientRequest, IncomingMessage } from 'node:http';
import { TLSSocket } from 'node:tls';
import type { Duplex } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { parsePort } from '@xylem/base';
import type { Target } from '@xylem/base';
import { failOnTruncation, HttpConnectionPool } from '@xylem/connection';
import type { HttpRoute } from '@xylem/connection';
import type { DialRouter } from '../../routing/router.ts';
import { NotConnectedError, dialInProcess, toDuplexStream } from '../../routing/in-process.ts';
import { rejectionForOutcome } from '../connect/responses.ts';
import { closeAtLoginExpiry } from '../connect/request.ts';
import { parseProxyAuthorization } from '../connect/proxy-authorization.ts';
import type { DialAuthorizer, PublishedDial } from '../../auth/authorizer.ts';
import type { TokenSessions, AuthorizedPublishedDial } from '../../auth/token-sessions.ts';
import { extractHost, isLoopback } from '../../net/listen.ts';
import { joinStreams } from '../../net/tcp-listener.ts';
import { MAX_FORM_BYTES, readBody } from '../respond.ts';
import type { BrowserSessions } from '../../auth/browser-sessions.ts';
import { formatSessionCookie, formatExpiredCookie, splitCookies } from '../../auth/cookies.ts';
import { hasBody, buildAppRequestHeaders, buildBrowserResponseHeaders } from './headers.ts';
import type { ForwardedIdentity } from './headers.ts';
import { HttpStatusError } from '../../net/http-error.ts';

export interface WebAppProxyDeps {
  readonly browsers: Pick<BrowserSessions, 'page' | 'seal'>;
  readonly dials: Pick<DialRouter, 'dial'>;
  readonly sessions: Pick<TokenSessions, 'enter' | 'visit'>;
  readonly gate: Pick<DialAuthorizer, 'apps' | 'mayDial' | 'published'>;
  /** Reports an internal error. Its details are not sent to the browser. */
  readonly onFault: (where: string, cause: unknown) => void;
}

/** An app that a user may open. */
export interface AccessibleApp {
  /** Host name. */
  readonly host: string;
  /** Target address, such as `grafana.berlin:3000`. */
  readonly address: string;
}

/** One request for an app. */
interface Visit {
  readonly request: IncomingMessage;
  readonly app: Target;
  /** Set if the app is published and needs no sign-in. */
  readonly published: PublishedDial | undefined;
  readonly host: string;
  readonly scheme: 'http' | 'https';
  /** Client address as host:port. */
  readonly source: string;
}

/** The client on whose behalf a request is made. */
interface AppClient extends Pick<ForwardedIdentity, 'user' | 'assertion'> {
  /** The key under which connections to the app are pooled. */
  readonly name: string;
  /** When the connections to the app expire. If undefined, they close with the browser's connection. */
  readonly notAfterMs?: number;
  readonly order: () => Promise<AuthorizedPublishedDial>;
}

/** The reserved path to which the web UI sends a signed-in browser. It is never forwarded to the app. */
const ENTRANCE = '/.xylem/enter';
/** Lifetime of a sign-in pass, which the web UI submits immediately. */
const PASS_MS = 60_000;
const GRACE_MS = 30_000;

/** A reverse proxy for web apps on nodes. Each app has its own host name. */
export class WebAppProxy {
  readonly #deps: WebAppProxyDeps;
  readonly #connections = new HttpConnectionPool();

  constructor(deps: WebAppProxyDeps) {
    this.#deps = deps;
  }

  /** Reports whether a Host header selects an app. The web UI's own host name never does. */
  isApp(host: string | undefined): boolean {
    const name = nameOf(host ?? '');
    const { browsers, gate } = this.#deps;
    return name !== nameOf(browsers.page) && (gate.apps.has(name) || this.#publishedAt(name) !== undefined);
  }

  #publishedAt(host: string): PublishedDial | undefined {
    return parsePort(host) === undefined ? this.#deps.gate.published.get(host) : undefined;
  }

  /** Returns the apps that the user may open. */
  of(user: string): readonly AccessibleApp[] {
    const { apps, published, mayDial } = this.#deps.gate;
    const hosts = [...published].filter(([at]) => parsePort(at) === undefined);
    return [...apps, ...hosts]
      .filter(([, app]) => mayDial.call(this.#deps.gate, { user, ...app }))
      .map(([host, { node, leaf, port }]) => ({ host, address: `${node}.${leaf}:${port}` }));
  }

  /** Issues the pass that the web UI posts to the app's sign-in path. Throws HttpStatusError. */
  passFor(host: string, token: string): string {
    const { browsers, gate } = this.#deps;
    if (browsers.seal === undefined || !gate.apps.has(host)) throw new HttpStatusError(404, 'App not found.');
    return browsers.seal.encrypt(`${Date.now()} ${token}`, `pass ${host}`);
  }

  /** Serves one request. Never rejects. `source` is the client address as host:port. */
  async serve(request: IncomingMessage, response: ServerResponse, source: string): Promise<void> {
    try {
      const visit = this.#visitOf(request, source);
      if (request.url === ENTRANCE && visit.published === undefined) return await this.#letIn(visit, response);
      const user = await this.#enter(visit);
      await passOn(await this.#answer(visit, user, response), response);
    } catch (error) {
      this.#refuse(response, error);
    }
  }

  /** Serves a WebSocket upgrade request. Never rejects. */
  async upgrade(request: IncomingMessage, socket: Duplex, head: Buffer, source: string): Promise<void> {
    const response = new ServerResponse(request);
    response.shouldKeepAlive = false;
    try {
      // This throws if an earlier request on the connection is still unanswered.
      response.assignSocket(socket as TLSSocket);
      const visit = this.#visitOf(request, source);
      if (hasBody(request)) throw new HttpStatusError(400, 'A WebSocket request must not have a body.');
      const user = await this.#enter(visit);
      const { upgrade } = request.headers;
      const asked = this.#ask(visit, user, { Connection: 'Upgrade', Upgrade: upgrade });
      socket.once('close', () => asked.destroy());
      asked.once('upgrade', (answer, far: Duplex, farHead: Buffer) => {
        response.detachSocket(socket as TLSSocket);
        const lines = ['HTTP/1.1 101 Switching Protocols', 'Connection: Upgrade', `Upgrade: ${String(upgrade)}`];
        const passed = buildBrowserResponseHeaders(answer);
        for (let index = 0; index < passed.length; index += 2) lines.push(`${passed[index]}: ${passed[index + 1]}`);
        socket.write(`${lines.join('\r\n')}\r\n\r\n`);
        socket.write(farHead);
        far.write(head);
        joinStreams(socket, far);
      });
      const answer = await answerOf(asked, () => asked.end());
      await passOn(answer, response);
    } catch (error) {
      if (socket.destroyed || response.socket === null) return void socket.destroy();
      this.#refuse(response, error);
    }
    socket.end();
  }

  close(): void {
    this.#connections.destroy();
  }

  #visitOf(request: IncomingMessage, source: string): Visit {
    const host = nameOf(request.headers.host ?? '');
    const published = this.#publishedAt(host);
    const app = this.#deps.gate.apps.get(host) ?? published;
    if (app === undefined) throw new HttpStatusError(404, 'This app no longer exists.');
    const isPlain = isLoopback(extractHost(source)) && !(request.socket instanceof TLSSocket);
    return { request, app, published, host, scheme: isPlain ? 'http' : 'https', source };
  }

  /** Authenticates a request by its cookie or access token. Throws HttpStatusError. */
  async #enter(visit: Visit): Promise<AppClient> {
    const { request, host, app, published, source } = visit;
    const { sessions } = this.#deps;
    if (published !== undefined) {
      const order = (): Promise<AuthorizedPublishedDial> => {
        return sessions.visit(published).catch(() => {
          throw new HttpStatusError(503, 'This app is temporarily unavailable. Try again soon.');
        });
      };
      return { user: '', assertion: '', name: extractHost(source), order };
    }
    const shown = parseProxyAuthorization(request.rawHeaders);
    if (shown.kind === 'malformed') throw new HttpStatusError(401, shown.problem);
    const isByCookie = shown.kind === 'none';
    const token = isByCookie
      ? this.#deps.browsers.seal?.decrypt(splitCookies(request.headers).own, `cookie ${host}`)
      : shown.token;
    if (token === undefined) throw this.#signInFirst(visit);
    if (isByCookie && isFromElsewhere(visit)) {
      throw new HttpStatusError(403, 'Cross-site requests to this app are not allowed.');
    }
    const entered = await sessions.enter(token, host);
    if (entered.kind === 'entered') {
      const { user, login, assertion, notAfterMs, ask, reauthorize } = entered;
      const order = (): Promise<AuthorizedPublishedDial> =>
        Promise.resolve({ ...app, user, login, userRequest: ask(app), reauthorize });
      return { user, assertion, name: login, notAfterMs, order };
    }
    if (entered.cause === 'unavailable') throw new HttpStatusError(503, entered.detail);
    throw isByCookie ? this.#signInFirst(visit) : new HttpStatusError(401, entered.detail);
  }

  /** Redirects a browser to the sign-in page, and gives other clients instructions. */
  #signInFirst({ request, scheme, host }: Visit): HttpStatusError {
    const { headers, url = '/' } = request;
    const { page } = this.#deps.browsers;
    if (page === '')
      return new HttpStatusError(503, 'The sign-in address is not configured. Set root in the registry configuration.');
    if (!isNavigation(request)) {
      const way = 'send an access token (xylem login --print-token): Proxy-Authorization: Bearer <token>';
      return new HttpStatusError(401, `Sign in at ${scheme}://${page}, or ${way}`, { 'WWW-Authenticate': 'Bearer' });
    }
    // The URL fragment is never sent to a server.
    const location = `${originOf(scheme, page)}/open/${host}#${encodeURIComponent(url)}`;
    return new HttpStatusError(302, 'Sign in first.', {
      Location: location,
      'Set-Cookie': formatExpiredCookie(headers),
    });
  }

  /** Redeems the pass from the web UI, sets the app's cookie and redirects to the original URL. */
  async #letIn(visit: Visit, response: ServerResponse): Promise<void> {
    const { request, host, scheme } = visit;
    const { page, seal } = this.#deps.browsers;
    // Prevent login CSRF: another site could sign the user in to a different account.
    if (request.method !== 'POST' || request.headers.origin !== originOf(scheme, page)) {
      throw new HttpStatusError(403, 'This address can only be opened from the sign-in page.');
    }
    const form = new URLSearchParams((await readBody(request, MAX_FORM_BYTES)).toString('utf8'));
    const [madeAt = '', token = ''] = seal?.decrypt(form.get('pass') ?? '', `pass ${host}`)?.split(' ') ?? [];
    if (seal === undefined || token === '' || Date.now() - Number(madeAt) > PASS_MS) throw this.#signInFirst(visit);
    const entered = await this.#deps.sessions.enter(token, host);
    if (entered.kind === 'refused') throw new HttpStatusError(entered.cause === 'token' ? 401 : 503, entered.detail);
    const path = form.get('path') ?? '/';
    const { href } = new URL(`${scheme}://${request.headers.host}${path.startsWith('/') ? path : '/'}`);
    const cookie = formatSessionCookie(
      seal.encrypt(token, `cookie ${host}`),
      entered.notAfterMs,
      request.headers,
      'Lax',
    );
    // Use Refresh, because the form's CSP also applies to redirects and the app may redirect anywhere.
    response.writeHead(200, { Refresh: `0; url=${href}`, 'Set-Cookie': cookie, 'Cache-Control': 'no-store' }).end();
  }

  async #answer(visit: Visit, user: AppClient, response: ServerResponse): Promise<IncomingMessage> {
    const { request } = visit;
    const isLong = hasBody(request);
    const asked = this.#ask(visit, user, {});
    response.once('close', () => asked.destroy());
    try {
      return await answerOf(asked, (fail) => (isLong ? void pipeline(request, asked).catch(fail) : asked.end()));
    } catch (error) {
      // Retry if the app closed an idle connection just as it was reused.
      const isRepeatable = !isLong && (request.method === 'GET' || request.method === 'HEAD');
      if (!asked.reusedSocket || !isRepeatable || response.destroyed) throw error;
      return this.#answer(visit, user, response);
    }
  }

  #ask(
    { request, host, scheme, source }: Visit,
    user: AppClient,
    own: Record<string, string | undefined>,
  ): ClientRequest {
    const { dials } = this.#deps;
    const { name, notAfterMs, order } = user;
    const traceparent = String(request.headers['traceparent'] ?? '');
    const dial: HttpRoute['dial'] = async () => {
      const stream = toDuplexStream(await dialInProcess(dials, { ...(await order()), source, traceparent }));
      if (notAfterMs !== undefined) closeAtLoginExpiry(stream, undefined, notAfterMs + GRACE_MS);
      return stream;
    };
    const introduction = { user: user.user, assertion: user.assertion, address: extractHost(source), scheme };
    const options = {
      agent: this.#connections,
      way: { name: `${host} ${name}`, dial },
      method: request.method,
      path: request.url,
      headers: { ...buildAppRequestHeaders(request, introduction), ...own },
      setHost: false,
    };
    return askHttp(options);
  }

  #refuse(response: ServerResponse, error: unknown): void {
    if (response.headersSent || response.destroyed) return void response.destroy();
    const { status, message, headers } = refusedOf(error);
    if (status === 500) this.#deps.onFault('apps', error);
    // Close the connection if the body is unread, or the rest would be parsed as the next request.
    const close = response.req.complete ? {} : { Connection: 'close' };
    const type = { 'Content-Type': 'text/plain; charset=utf-8', 'Cache-Control': 'no-store' };
    response.writeHead(status, { ...type, ...close, ...headers }).end(`${message}\n`);
  }
}

function refusedOf(error: unknown): HttpStatusError {
  if (error instanceof HttpStatusError) return error;
  if (error instanceof NotConnectedError) {
    const { status, reason } = rejectionForOutcome(error.outcome, error.message);
    return new HttpStatusError(status, reason);
  }
  const isOfApp = error instanceof Error && 'code' in error;
  return isOfApp
    ? new HttpStatusError(502, 'The app ended the connection.')
    : new HttpStatusError(500, 'Internal error.');
}

/** Sends the request with `start`. Resolves to a non-upgrade response, and rejects if none arrives. */
function answerOf(asked: ClientRequest, start: (fail: (error: Error) => void) => void): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    asked.once('response', (answer) => resolve(failOnTruncation(asked, answer)));
    asked.on('error', reject);
    start(reject);
  });
}

async function passOn(answer: IncomingMessage, response: ServerResponse): Promise<void> {
  response.writeHead(answer.statusCode ?? 502, buildBrowserResponseHeaders(answer));
  // Flush now, because server-sent events may follow much later.
  response.flushHeaders();
  await pipeline(answer, response);
}

/** Normalises a host, so that `grafana.apps.example:443` and `Grafana.apps.example.` are equal. */
function nameOf(host: string): string {
  return host.toLowerCase().replace(/\.?(?::\d+)?$/, '');
}

/** Formats an origin as browsers do, without the default port. */
function originOf(scheme: Visit['scheme'], page: string): string {
  return URL.parse(`${scheme}://${page}`)?.origin ?? '';
}

/** Reports whether a request is a browser navigation. */
function isNavigation({ method, headers }: IncomingMessage): boolean {
  const mode = headers['sec-fetch-mode'];
  return (
    method === 'GET' && (mode === undefined ? headers.accept?.includes('text/html') === true : mode === 'navigate')
  );
}

/**
 * Reports whether a request is cross-origin and not a navigation. SameSite cookies do not separate apps, because they
 * share a site.
 */
function isFromElsewhere({ request, scheme }: Visit): boolean {
  const { headers } = request;
  const { origin, host } = headers;
  const site = headers['sec-fetch-site'];
  if (site === undefined) return origin !== undefined && origin !== `${scheme}://${host}`;
  if (site === 'same-origin' || site === 'none') return false;
  return !isNavigation(request) || headers['sec-fetch-dest'] !== 'document';
}
