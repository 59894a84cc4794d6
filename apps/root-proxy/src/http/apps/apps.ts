import { request as askHttp, ServerResponse } from 'node:http';
import type { ClientRequest, IncomingMessage } from 'node:http';
import { TLSSocket } from 'node:tls';
import type { Duplex } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { parsePort } from '@xylem/base';
import type { Target } from '@xylem/base';
import { failWhenCut, KeptConnections } from '@xylem/connection';
import type { Way } from '@xylem/connection';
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
  /** An error of ours, which the browser does not see. */
  readonly onFault: (where: string, cause: unknown) => void;
}

/** An app that a user may open. */
export interface AccessibleApp {
  /** Host name. */
  readonly host: string;
  /** `grafana.berlin:3000` */
  readonly address: string;
}

/** One request for an app. */
interface Visit {
  readonly request: IncomingMessage;
  readonly app: Target;
  /** Everybody may come, without signing in. */
  readonly published: PublishedDial | undefined;
  readonly host: string;
  readonly scheme: 'http' | 'https';
  /** host:port of the browser. */
  readonly source: string;
}

/** Who asks. */
interface Visitor extends Pick<ForwardedIdentity, 'user' | 'assertion'> {
  /** Tells connections to the app apart. */
  readonly name: string;
  /** When the connections end; undefined: with the browser's. */
  readonly notAfterMs?: number;
  readonly order: () => Promise<AuthorizedPublishedDial>;
}

/** Where the page hands a signed-in browser over. No app can serve this path. */
const ENTRANCE = '/.xylem/enter';
/** The page sends the browser on at once. */
const PASS_MS = 60_000;
const GRACE_MS = 30_000;

/** Web applications behind nodes, each under a host name of its own. */
export class WebAppProxy {
  readonly #deps: WebAppProxyDeps;
  readonly #connections = new KeptConnections();

  constructor(deps: WebAppProxyDeps) {
    this.#deps = deps;
  }

  /** Whether a request with this Host header is for an app. The page's own name never is. */
  isApp(host: string | undefined): boolean {
    const name = nameOf(host ?? '');
    const { browsers, gate } = this.#deps;
    return name !== nameOf(browsers.page) && (gate.apps.has(name) || this.#publishedAt(name) !== undefined);
  }

  #publishedAt(host: string): PublishedDial | undefined {
    return parsePort(host) === undefined ? this.#deps.gate.published.get(host) : undefined;
  }

  /** What this user may open. */
  of(user: string): readonly AccessibleApp[] {
    const { apps, published, mayDial } = this.#deps.gate;
    const hosts = [...published].filter(([at]) => parsePort(at) === undefined);
    return [...apps, ...hosts]
      .filter(([, app]) => mayDial.call(this.#deps.gate, { user, ...app }))
      .map(([host, { node, leaf, port }]) => ({ host, address: `${node}.${leaf}:${port}` }));
  }

  /** What the page posts to the app's entrance, for the user whose token this is. Throws Refused. */
  passFor(host: string, token: string): string {
    const { browsers, gate } = this.#deps;
    if (browsers.seal === undefined || !gate.apps.has(host)) throw new HttpStatusError(404, 'There is no such app.');
    return browsers.seal.close(`${Date.now()} ${token}`, `pass ${host}`);
  }

  /** Answers one request. Never rejects. @param source host:port of the browser. */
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

  /** Takes over a request for a WebSocket. Never rejects. */
  async upgrade(request: IncomingMessage, socket: Duplex, head: Buffer, source: string): Promise<void> {
    const response = new ServerResponse(request);
    response.shouldKeepAlive = false;
    try {
      // Throws while an earlier request of this connection has no answer.
      response.assignSocket(socket as TLSSocket);
      const visit = this.#visitOf(request, source);
      if (hasBody(request)) throw new HttpStatusError(400, 'A request for a WebSocket has no body.');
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
    if (app === undefined) throw new HttpStatusError(404, 'There is no such app any more.');
    const isPlain = isLoopback(extractHost(source)) && !(request.socket instanceof TLSSocket);
    return { request, app, published, host, scheme: isPlain ? 'http' : 'https', source };
  }

  /** Who asks, by the cookie of this host or as a program shows it. Throws Refused. */
  async #enter(visit: Visit): Promise<Visitor> {
    const { request, host, app, published, source } = visit;
    const { sessions } = this.#deps;
    if (published !== undefined) {
      const order = (): Promise<AuthorizedPublishedDial> => {
        return sessions.visit(published).catch(() => {
          throw new HttpStatusError(503, 'This is not open now. Try again soon.');
        });
      };
      return { user: '', assertion: '', name: extractHost(source), order };
    }
    const shown = parseProxyAuthorization(request.rawHeaders);
    if (shown.kind === 'malformed') throw new HttpStatusError(401, shown.problem);
    const isByCookie = shown.kind === 'none';
    const token = isByCookie
      ? this.#deps.browsers.seal?.open(splitCookies(request.headers).own, `cookie ${host}`)
      : shown.token;
    if (token === undefined) throw this.#signInFirst(visit);
    if (isByCookie && isFromElsewhere(visit)) {
      throw new HttpStatusError(403, 'Another site made this request. Only the app itself may do that.');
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

  /** Leads a person to the page, and tells a program what to do. */
  #signInFirst({ request, scheme, host }: Visit): HttpStatusError {
    const { headers, url = '/' } = request;
    const { page } = this.#deps.browsers;
    if (page === '')
      return new HttpStatusError(503, 'No registry knows where users sign in: set root in its configuration.');
    if (!isNavigation(request)) {
      const way = 'show an access token (xylem login --print-token): Proxy-Authorization: Bearer <token>';
      return new HttpStatusError(401, `Sign in at ${scheme}://${page}, or ${way}`, { 'WWW-Authenticate': 'Bearer' });
    }
    // Behind the # no server sees it.
    const location = `${originOf(scheme, page)}/open/${host}#${encodeURIComponent(url)}`;
    return new HttpStatusError(302, 'Sign in first.', {
      Location: location,
      'Set-Cookie': formatExpiredCookie(headers),
    });
  }

  /** The page has signed the user in, and sends the browser back. */
  async #letIn(visit: Visit, response: ServerResponse): Promise<void> {
    const { request, host, scheme } = visit;
    const { page, seal } = this.#deps.browsers;
    // Another page could sign the user in as somebody else.
    if (request.method !== 'POST' || request.headers.origin !== originOf(scheme, page)) {
      throw new HttpStatusError(403, 'Only the page where users sign in leads here.');
    }
    const form = new URLSearchParams((await readBody(request, MAX_FORM_BYTES)).toString('utf8'));
    const [madeAt = '', token = ''] = seal?.open(form.get('pass') ?? '', `pass ${host}`)?.split(' ') ?? [];
    if (seal === undefined || token === '' || Date.now() - Number(madeAt) > PASS_MS) throw this.#signInFirst(visit);
    const entered = await this.#deps.sessions.enter(token, host);
    if (entered.kind === 'refused') throw new HttpStatusError(entered.cause === 'token' ? 401 : 503, entered.detail);
    const path = form.get('path') ?? '/';
    const { href } = new URL(`${scheme}://${request.headers.host}${path.startsWith('/') ? path : '/'}`);
    const cookie = formatSessionCookie(seal.close(token, `cookie ${host}`), entered.notAfterMs, request.headers, 'Lax');
    // Browsers hold redirects after a form to what the page with the form allows, and the app may lead anywhere.
    response.writeHead(200, { Refresh: `0; url=${href}`, 'Set-Cookie': cookie, 'Cache-Control': 'no-store' }).end();
  }

  async #answer(visit: Visit, user: Visitor, response: ServerResponse): Promise<IncomingMessage> {
    const { request } = visit;
    const isLong = hasBody(request);
    const asked = this.#ask(visit, user, {});
    response.once('close', () => asked.destroy());
    try {
      return await answerOf(asked, (fail) => (isLong ? void pipeline(request, asked).catch(fail) : asked.end()));
    } catch (error) {
      // The app closed an idle connection in the moment in which it was used again.
      const isRepeatable = !isLong && (request.method === 'GET' || request.method === 'HEAD');
      if (!asked.reusedSocket || !isRepeatable || response.destroyed) throw error;
      return this.#answer(visit, user, response);
    }
  }

  #ask(
    { request, host, scheme, source }: Visit,
    user: Visitor,
    own: Record<string, string | undefined>,
  ): ClientRequest {
    const { dials } = this.#deps;
    const { name, notAfterMs, order } = user;
    const traceparent = String(request.headers['traceparent'] ?? '');
    const dial: Way['dial'] = async () => {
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
    // What is left of a body that was not read would be taken for the next request.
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
    : new HttpStatusError(500, 'Something went wrong here.');
}

/** Sends the request by `start`. Resolves with an answer that is no upgrade; rejects when there is none. */
function answerOf(asked: ClientRequest, start: (fail: (error: Error) => void) => void): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    asked.once('response', (answer) => resolve(failWhenCut(asked, answer)));
    asked.on('error', reject);
    start(reject);
  });
}

async function passOn(answer: IncomingMessage, response: ServerResponse): Promise<void> {
  response.writeHead(answer.statusCode ?? 502, buildBrowserResponseHeaders(answer));
  // Events may come much later than the head.
  response.flushHeaders();
  await pipeline(answer, response);
}

/** `grafana.apps.example:443` and `Grafana.apps.example.` are one host. */
function nameOf(host: string): string {
  return host.toLowerCase().replace(/\.?(?::\d+)?$/, '');
}

/** As browsers write it: without the usual port. */
function originOf(scheme: Visit['scheme'], page: string): string {
  return URL.parse(`${scheme}://${page}`)?.origin ?? '';
}

/** Whether a person looks at what is answered. */
function isNavigation({ method, headers }: IncomingMessage): boolean {
  const mode = headers['sec-fetch-mode'];
  return (
    method === 'GET' && (mode === undefined ? headers.accept?.includes('text/html') === true : mode === 'navigate')
  );
}

/** Apps are one site for a browser, and would get each other's cookies. Links from elsewhere may lead to an app, and nothing else. */
function isFromElsewhere({ request, scheme }: Visit): boolean {
  const { headers } = request;
  const { origin, host } = headers;
  const site = headers['sec-fetch-site'];
  if (site === undefined) return origin !== undefined && origin !== `${scheme}://${host}`;
  if (site === 'same-origin' || site === 'none') return false;
  return !isNavigation(request) || headers['sec-fetch-dest'] !== 'document';
}
