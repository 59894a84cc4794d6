import { constants } from 'node:crypto';
import { createServer as createHttpServer } from 'node:http';
import type { IncomingMessage, Server as HttpServer, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { createServer as createTlsServer, TLSSocket } from 'node:tls';
import type { Server as TlsServer, TlsOptions } from 'node:tls';
import { hashPublicKey } from '@xylem/api';
import { PreAuthLimiter } from '@xylem/base';
import type { Target } from '@xylem/base';
import { FairScheduler, START_BUDGET } from '@xylem/connection';
import { Http1Exchange, Http1UpgradeExchange, isUpgradeForwardable, MAX_HEAD_BYTES } from '@xylem/http-proxy';
import type { HttpExchange } from '@xylem/http-proxy';
import type { TlsSource } from '@xylem/pki';
import { connectionKey, formatRemoteAddress, peek, WebSocketStream, setSilenceTimer } from '@xylem/net';
import type { ClientHello, PeekLimits } from '@xylem/net';
import type { ForwardedForResolver } from '../net/forwarded-for.ts';
import { clientNetworkKey, extractHost, isLoopback } from '@xylem/proxy/net/clients';
import type { IncomingConnection } from '@xylem/proxy/net/clients';
import { findAcmeAnswer, sendAcmeAnswer } from './acme-challenge.ts';
import type { WebAppProxy } from './apps/apps.ts';
import { normalizeHost } from './apps/authority.ts';
import { chooseMove, chooseMoveToSiteProxy } from './apps/browser-protocol.ts';
import { AppHttp2Sessions } from './apps/http2-sessions.ts';
import { answerHealthCheck } from './health-checks.ts';
import { isTransportRequest, UPGRADE_MISSING_REJECTION, upgradeTransport } from './transport-upgrade.ts';
import type { WebUiServer } from './ui/web-ui.ts';
import { badRequest, METHOD_NOT_ALLOWED_REJECTION, renderRejection } from './connect/responses.ts';
import type { ConnectRejection } from './connect/responses.ts';
import { closeAtLoginExpiry, checkConnect, checkRequestLine } from './connect/request.ts';
import { parseProxyAuthorization } from './connect/proxy-authorization.ts';
import type { ProxyAuthorization } from './connect/proxy-authorization.ts';
import type { WebCertificate, WebCertificateSource } from '../auth/web-certificate.ts';
import type { HttpRejectionCause } from '../telemetry/events.ts';
import { hasKeyHeader } from '../published/keys.ts';

/** A validated CONNECT request. No data after its headers has been consumed. */
export interface HttpConnectRequest {
  readonly target: Target;
  /** The paused client socket, either plain TCP or TLS. */
  readonly socket: Socket;
  /** The underlying TCP socket, used to send a reset. */
  readonly rawSocket: Socket;
  /** Client address as host:port. */
  readonly source: string;
  /** Value of the `traceparent` header. */
  readonly traceparent: string;
  readonly login: Exclude<ProxyAuthorization, { readonly kind: 'malformed' }>;
  /** Schedules the connection to close when its access token has expired and the grace period has passed. */
  readonly endAfter: (notAfterMs: number) => void;
}

interface ProxyHttpServerOptions {
  readonly tls: TlsSource;
  /** Provides the certificate for browsers. */
  readonly certificate: Pick<WebCertificateSource, 'for' | 'forAddress' | 'isSelfSigned' | 'keyAuthorizations'>;
  /** Takes over the request and its sockets. */
  readonly onConnect: (request: HttpConnectRequest) => void;
  readonly onRefused: (source: string, cause: HttpRejectionCause, detail: string) => void;
  /** Serves the requests that are neither CONNECT nor for an app. */
  readonly site: Pick<WebUiServer, 'serve' | 'upgrade' | 'close'>;
  readonly apps: Pick<
    WebAppProxy,
    'isApp' | 'prefersHttp2' | 'asksForCertificate' | 'allowsUpgrade' | 'serve' | 'answered' | 'close'
  >;
  /** Reports whether the site of an app has a running site proxy. */
  readonly hasSiteProxy?: (host: string) => boolean;
  /** Reads client addresses from `X-Forwarded-For`. Without it, the header is ignored. */
  readonly forwardedFor?: ForwardedForResolver;
  /** Timeout for the TLS handshake and the request headers. Defaults to 10,000. */
  readonly headTimeoutMs?: number;
  /** How long a connection may outlive its access token. Defaults to 30,000. */
  readonly graceMs?: number;
}

/** Time allowed for a rejected client to read the response before the socket is closed. */
const LINGER_MS = 1_000;
const HEAD_TIMEOUT_MS = 10_000;
/** How an HTTP/2 connection starts (RFC 9113, 3.4). */
const HTTP2_PREFACE = Buffer.from('PRI * HTTP/2.0\r\n');
const GRACE_MS = 30_000;
/** Maximum browser connections. Each open tab uses one or two. */
const MAX_BROWSERS = 4_096;
/** Maximum pipelined requests per connection. Browsers do not pipeline, but apt sends ten at a time. */
const MAX_UNANSWERED = 16;
/** Idle timeout between requests. */
const KEEP_ALIVE_MS = 30_000;
/**
 * Idle timeout for connections from load balancers. It must exceed the balancer's own timeout, which is up to 600 s.
 * Otherwise the balancer could send a request on a closing connection, and answer its client with a 502.
 */
const BALANCER_KEEP_ALIVE_MS = 620_000;

const HEAD_TOO_LONG: ConnectRejection = {
  status: 431,
  outcome: 'invalid',
  reason: `the request head is longer than ${MAX_HEAD_BYTES} bytes`,
};

const INSECURE_PAGE: ConnectRejection = {
  status: 403,
  outcome: 'plaintext',
  reason: 'the web UI requires https://; configure the load balancer to terminate TLS and to redirect HTTP to HTTPS',
};

const CONNECT_WITHOUT_TLS: ConnectRejection = {
  status: 403,
  outcome: 'plaintext',
  reason: "CONNECT is not available on http.listen; use the root proxy's TLS port, or xylem proxy",
};

/**
 * Serves HTTP/1.1 over TLS, and in plaintext to loopback clients and to load balancers that terminate TLS. It handles
 * CONNECT requests, the WebSocket transport, the web UI and web apps, which may also use HTTP/2. Requests are read by
 * Node's strict parser, and ambiguous ones get a 400.
 */
export class ProxyHttpServer {
  /** Takes over the stream of a WebSocket transport. `source` is the client address as host:port. */
  onTransport: (stream: WebSocketStream, source: string) => void = (stream) => stream.destroy();
  /** Decides the response to `/readyz`. */
  #isReady: () => boolean = () => false;
  readonly #options: ProxyHttpServerOptions;
  readonly #tls: TlsServer;
  /** Serves the hosts that have certificate keys. Node cannot ask for a client certificate by server name. */
  readonly #askingTls: TlsServer;
  /** Serves the root proxy's own certificate, whatever the server name. */
  readonly #ownTls: TlsServer;
  /** The hash of the public key that each client has proved to hold. */
  readonly #clientKeys = new WeakMap<Duplex, string>();
  readonly #http: HttpServer;
  readonly #stopRenewing: () => void;
  /** Clients that have not sent a request yet, by connection key. */
  readonly #waiting = new Map<string, WaitingClient>();
  /** Client address of each connection that has made a web request. */
  readonly #browsers = new WeakMap<Duplex, string>();
  /** The address that each of those clients connected to, unless a load balancer has terminated its TLS. */
  readonly #destinations = new WeakMap<Duplex, string>();
  readonly #places = new PreAuthLimiter(MAX_BROWSERS);
  readonly #placeReleases = new WeakMap<Duplex, () => void>();
  /** The connections on `http.listen`, whose TLS a load balancer has terminated. */
  readonly #terminated = new WeakSet<Duplex>();
  readonly #unanswered = new WeakMap<Duplex, number>();
  /** The response to the latest request on each connection. */
  readonly #latest = new WeakMap<Duplex, ServerResponse>();
  readonly #http2 = new AppHttp2Sessions();
  readonly #starts = new FairScheduler(START_BUDGET);
  /** For clients that send no server name. Node gives those a server's default certificate, so each has a server. */
  readonly #addressServers = new WeakMap<WebCertificate, TlsServer>();

  constructor(options: ProxyHttpServerOptions) {
    this.#options = options;
    this.#tls = this.#createTlsServer();
    this.#ownTls = this.#createTlsServer({ SNICallback: undefined });
    // The certificates are self-signed. Each request compares the public key with its host's keys.
    const asking = { ...this.#askingTlsOptions(), requestCert: true, rejectUnauthorized: false };
    this.#askingTls = this.#createTlsServer(asking).prependListener('secureConnection', (socket: TLSSocket) =>
      this.#readClientKey(socket),
    );
    this.#http = createHttpServer({
      maxHeaderSize: MAX_HEAD_BYTES,
      insecureHTTPParser: false,
      requireHostHeader: true,
      keepAliveTimeout: KEEP_ALIVE_MS,
      headersTimeout: HEAD_TIMEOUT_MS,
      // Disable the request timeout, because uploads to web apps can take arbitrarily long.
      requestTimeout: 0,
      shouldUpgradeCallback: (request) =>
        !this.#isForApp(request) ||
        (isUpgradeForwardable(request) && options.apps.allowsUpgrade(request.headers.upgrade ?? '')),
    });
    // By default Node refuses more than a thousand headers. The size limit still bounds the count.
    this.#http.maxHeadersCount = 0;
    // This server never listens, because connections are handed to it. Emit 'listening' so that Node still enforces
    // request timeouts.
    this.#http.emit('listening');
    this.#http.on('connect', (request: IncomingMessage, socket: Socket, head: Buffer) =>
      this.#connect(request, socket, head),
    );
    // Forward requests with an Expect header too, so that the app decides how to respond to the expectation.
    for (const event of ['request', 'checkContinue', 'checkExpectation'])
      this.#http.on(event, (request: IncomingMessage, response: ServerResponse) => this.#browse(request, response));
    this.#http.on('upgrade', (request: IncomingMessage, stream: Duplex, head: Buffer) =>
      this.#upgrade(request, stream, head),
    );
    this.#http.on('clientError', (error: NodeJS.ErrnoException, socket: Socket) => this.#malformed(error, socket));
    this.#stopRenewing = options.tls.onChange(() => {
      for (const server of [this.#tls, this.#ownTls]) server.setSecureContext(this.#tlsOptions());
      this.#askingTls.setSecureContext(this.#askingTlsOptions());
    });
  }

  reportReadiness(isReady: () => boolean): void {
    this.#isReady = isReady;
  }

  /** Takes ownership of an unread connection. `terminated` is plain HTTP from a load balancer that terminates TLS. */
  accept(incoming: IncomingConnection, protocol: 'tls' | 'plaintext' | 'terminated', hello?: ClientHello): void {
    const settled = (): void => {
      incoming.leave();
      this.#waiting.delete(client.key);
    };
    const timeoutMs = this.#options.headTimeoutMs ?? HEAD_TIMEOUT_MS;
    const client = new WaitingClient(incoming, timeoutMs, settled, () => this.#tooSlow(client));
    this.#waiting.set(client.key, client);
    if (protocol === 'terminated') this.#terminated.add(client.raw);
    if (protocol === 'tls') {
      this.#selectTlsServer(hello).emit('connection', client.raw);
    } else if (protocol === 'terminated' || client.loopback) {
      void this.#awaitRequest(client.raw);
    } else {
      const reason = 'this address requires https://, even when it is used as a proxy (curl -x https://...)';
      this.#reject(client, client.raw, 'plaintext', { status: 403, outcome: 'plaintext', reason });
    }
  }

  /** Takes ownership of a plain HTTP stream that a peer relays. `source` is the client address as host:port. */
  take(stream: Duplex, source: string): void {
    stream.on('error', ignore);
    this.#browsers.set(stream, source);
    this.#http.emit('connection', stream);
    stream.resume();
  }

  /** Resolves when the apps have answered the requests that have been forwarded so far. */
  answered(): Promise<void> {
    return this.#options.apps.answered();
  }

  /** Whether a client has connected, but not sent a request yet. */
  get isAwaitingRequest(): boolean {
    return this.#waiting.size > 0;
  }

  /** Closes the connections that have not sent a request yet. Established connections stay open. */
  close(): void {
    this.#stopRenewing();
    for (const client of [...this.#waiting.values()]) client.raw.destroy();
    this.#http.close();
    this.#http2.close();
    this.#options.apps.close();
    this.#options.site.close();
  }

  /** Reports whether a TLS server name belongs to a web app. */
  servesApp(serverName: string | undefined): boolean {
    return this.#options.apps.isApp(serverName);
  }

  /** Selects HTTP/2 for apps that prefer it, and for their clients that offer nothing else, such as gRPC clients. */
  #selectProtocol(serverName: string, offered: readonly string[]): string | undefined {
    const http1 =
      offered.find((protocol) => protocol === 'http/1.1') ?? offered.find((protocol) => protocol === 'http/1.0');
    if (!offered.includes('h2') || typeof serverName !== 'string' || !this.servesApp(serverName)) return http1;
    return http1 === undefined || this.#options.apps.prefersHttp2(serverName) ? 'h2' : http1;
  }

  /** Reports whether a request is for an app. An absolute URL must agree with the Host header (RFC 9112, 3.2). */
  #isForApp({ url = '', headers }: IncomingMessage): boolean {
    const { host = '' } = headers;
    const authority = url.startsWith('/') || url === '*' ? host : /^https?:\/\/([^/?#]*)/i.exec(url)?.[1];
    return authority?.toLowerCase() === host.toLowerCase() && (this.#options.apps.isApp(host) || hasKeyHeader(headers));
  }

  /** Returns the client address of a request. A load balancer sends the requests of many clients on one connection. */
  #sourceOf({ headers }: Pick<IncomingMessage | HttpExchange, 'headers'>, peer: string): string {
    return this.#options.forwardedFor?.resolve(peer, headers) ?? peer;
  }

  /**
   * Reports whether a web UI request that arrived through a load balancer comes from an http:// page. The web UI
   * accepts such requests from loopback addresses, and a balancer on this machine would make every client look like a
   * loopback client.
   */
  #isFromInsecurePage({ socket, headers }: IncomingMessage): boolean {
    return this.#terminated.has(socket) && headers.origin?.startsWith('http://') === true;
  }

  #upgrade(request: IncomingMessage, stream: Duplex, head: Buffer): void {
    const { socket } = request;
    const peer = this.#browserAt(socket);
    // `stream` differs from the socket while a body is still arriving. Only the upgrades of apps may have a body.
    if (peer === undefined || (stream !== socket && !this.#isForApp(request))) return void stream.destroy();
    const source = this.#sourceOf(request, peer);
    if (this.#isForApp(request)) {
      const exchange = Http1UpgradeExchange.accept(request, stream, head);
      if (exchange !== undefined) this.#serveApp(exchange, socket, source);
    } else if (isTransportRequest(request)) {
      const outcome = upgradeTransport(request, socket, head);
      if (!(outcome instanceof WebSocketStream)) return this.#refuse(socket, source, outcome);
      // Tunnels and lanes have limits of their own, and must not be evicted to make room for browsers.
      this.#placeReleases.get(socket)?.();
      this.onTransport(outcome, source);
    } else if (this.#isFromInsecurePage(request)) {
      this.#refuse(socket, source, INSECURE_PAGE);
    } else {
      void this.#options.site.upgrade(request, socket, head, source);
    }
  }

  #refuse(socket: Socket, source: string, refusal: ConnectRejection): void {
    this.#options.onRefused(source, 'malformed', refusal.reason);
    rejectAndClose(socket, refusal);
  }

  #serveApp(exchange: HttpExchange, socket: Duplex, source: string): void {
    const answer = findAcmeAnswer(exchange.method, exchange.target, this.#options.certificate.keyAuthorizations);
    if (answer !== undefined) return sendAcmeAnswer(exchange, answer);
    const isHttps = socket instanceof TLSSocket || this.#terminated.has(socket);
    const isProxied = 'x-forwarded-for' in exchange.headers || this.#terminated.has(socket);
    const connection = {
      serverName: (socket instanceof TLSSocket && socket.servername) || undefined,
      certificate: this.#clientKeys.get(socket),
      destination: this.#destinations.get(socket),
      isAddressHidden: isProxied && this.#options.forwardedFor?.isBalancer(this.#browsers.get(socket) ?? '') !== true,
      receivedAt: performance.now(),
    };
    const serve = (): void => void this.#options.apps.serve(exchange, source, isHttps, connection);
    this.#starts.begin(clientNetworkKey(source), serve, exchange.signal);
  }

  #acceptHttp2(socket: Socket): void {
    const source = this.#browserAt(socket);
    if (source === undefined) return void socket.destroy();
    const { apps, hasSiteProxy } = this.#options;
    const openedAt = performance.now();
    const serverName = (socket instanceof TLSSocket && socket.servername) || '';
    // Otherwise the client has offered only HTTP/2.
    const wasPreferred = apps.prefersHttp2(serverName);
    const connection = { serverName, wasAsked: apps.asksForCertificate(serverName) };
    this.#http2.accept(socket, (exchange, session) => {
      // A site proxy may stop serving an app, which the client then reaches on a new connection.
      if (serverName !== '' && !apps.isApp(serverName)) session.close();
      let move = wasPreferred ? chooseMove(exchange, connection, apps) : undefined;
      if (wasPreferred && hasSiteProxy?.(normalizeHost(exchange.headers.host ?? '')) === true)
        move ??= chooseMoveToSiteProxy(exchange, serverName, performance.now() - openedAt);
      const text = 'This host needs a connection of its own.\n';
      if (move === 'misdirected') return exchange.fail({ status: 421, text, headers: [] });
      if (move !== undefined) session.close();
      if (move === 'redirect') {
        const url = `https://${exchange.headers.host}${exchange.target}`;
        return exchange.fail({ status: 307, text, headers: [['Location', url]] });
      }
      this.#serveApp(exchange, socket, this.#sourceOf(exchange, source));
    });
  }

  #selectTlsServer(hello: ClientHello | undefined): TlsServer {
    if (hello?.name !== undefined && this.#options.apps.asksForCertificate(hello.name)) return this.#askingTls;
    if (hello === undefined) return this.#tls;
    const { certificate } = this.#options;
    const { name, isBrowser = false } = hello;
    // Whatever name a program sends, it may be verifying the internal domain against the cluster CA.
    if (name !== undefined) return !isBrowser && certificate.isSelfSigned(name) ? this.#ownTls : this.#tls;
    const web = certificate.forAddress(isBrowser);
    if (web === undefined) return this.#tls;
    return this.#addressServers.getOrInsertComputed(web, () => this.#createTlsServer({ cert: web.cert, key: web.key }));
  }

  #createTlsServer(overrides: TlsOptions = {}): TlsServer {
    const SNICallback: TlsOptions['SNICallback'] = (name, use) => use(null, this.#options.certificate.for(name));
    const ALPNCallback: TlsOptions['ALPNCallback'] = ({ servername, protocols }) =>
      this.#selectProtocol(servername, protocols);
    return createTlsServer(
      { ...this.#tlsOptions(), SNICallback, ALPNCallback, ...overrides },
      (socket) => void this.#awaitRequest(socket),
    ).on('tlsClientError', (error, socket) => this.#handshakeFailed(error, socket));
  }

  /** Reads the key once, because during a renegotiation the socket shows a certificate that is not proved yet. */
  #readClientKey(socket: TLSSocket): void {
    try {
      const key = socket.getPeerX509Certificate()?.publicKey;
      if (key !== undefined) this.#clientKeys.set(socket, hashPublicKey(key));
    } catch {
      // A key that Node cannot export belongs to no publication.
    }
  }

  /**
   * With `ca`, the request would name that CA, and clients would withhold their self-signed certificates. A resumed
   * session would not ask a client that has installed its certificate since.
   */
  #askingTlsOptions(): TlsOptions {
    return { ...this.#tlsOptions(), ca: undefined, secureOptions: constants.SSL_OP_NO_TICKET };
  }

  #tlsOptions() {
    const { ca, cert, key } = this.#options.tls.current();
    return {
      ca,
      cert,
      key,
      minVersion: 'TLSv1.2',
    } as const;
  }

  async #awaitRequest(socket: Socket): Promise<void> {
    socket.on('error', ignore);
    if (socket instanceof TLSSocket && socket.alpnProtocol === 'h2') return this.#acceptHttp2(socket);
    const line = await peek<'http/1.1' | 'h2'>(socket, this.#peekLimits(MAX_HEAD_BYTES), (bytes) => {
      const step = checkRequestLine(bytes);
      const isHttp2 = bytes.subarray(0, HTTP2_PREFACE.length).equals(HTTP2_PREFACE);
      return step.kind === 'seen' ? { kind: 'seen', value: isHttp2 ? 'h2' : 'http/1.1' } : step;
    });
    const client = this.#waiting.get(connectionKey(socket));
    if (client === undefined || line.kind === 'gone' || line.kind === 'deadline') {
      socket.destroy();
    } else if (line.kind === 'seen') {
      if (line.value === 'h2') this.#acceptHttp2(socket);
      else this.#http.emit('connection', socket);
    } else {
      const refusal = line.kind === 'too-long' ? HEAD_TOO_LONG : badRequest(line.detail);
      this.#reject(client, socket, 'malformed', refusal);
    }
  }

  #peekLimits(maxBytes: number): PeekLimits {
    return { deadlineMs: this.#options.headTimeoutMs ?? HEAD_TIMEOUT_MS, maxBytes };
  }

  #connect(request: IncomingMessage, socket: Socket, head: Buffer): void {
    const client = this.#waiting.get(connectionKey(socket));
    if (client === undefined) {
      socket.destroy();
      return;
    }
    if (this.#terminated.has(socket)) return this.#reject(client, socket, 'plaintext', CONNECT_WITHOUT_TLS);
    const { httpVersion, rawHeaders } = request;
    const check = checkConnect({ target: request.url ?? '', httpVersion, rawHeaders });
    if (!check.ok) return this.#reject(client, socket, 'malformed', badRequest(check.problem));
    const login = parseProxyAuthorization(rawHeaders);
    if (login.kind === 'malformed') return this.#reject(client, socket, 'malformed', badRequest(login.problem));
    const { raw: rawSocket, source } = client;
    client.settle();
    const graceMs = this.#options.graceMs ?? GRACE_MS;
    const endAfter = (notAfterMs: number): void => closeAtLoginExpiry(socket, rawSocket, notAfterMs + graceMs);
    // Data sent after the request headers stays buffered in the socket until the node accepts the connection.
    if (head.length > 0) socket.unshift(head);
    const traceparent = String(request.headers['traceparent'] ?? '');
    this.#options.onConnect({ target: check.target, socket, rawSocket, source, traceparent, login, endAfter });
  }

  /**
   * Passes a request to an app or the web UI. An absolute URL for any other host is rejected, because this server does
   * not act as a forward proxy for plain HTTP requests.
   */
  #browse(request: IncomingMessage, response: ServerResponse): void {
    const { socket, url = '' } = request;
    const client = this.#waiting.get(connectionKey(socket));
    const isForApp = this.#isForApp(request);
    if (!isForApp && !url.startsWith('/')) {
      if (client === undefined) socket.destroy();
      else this.#reject(client, socket, 'method', METHOD_NOT_ALLOWED_REJECTION);
      return;
    }
    const peer = this.#browserAt(socket);
    const unanswered = this.#unanswered.get(socket) ?? 0;
    if (peer === undefined || unanswered >= MAX_UNANSWERED) return void socket.destroy();
    const source = this.#sourceOf(request, peer);
    if (!isForApp && isTransportRequest(request)) return this.#refuse(socket, source, UPGRADE_MISSING_REJECTION);
    if (!isForApp && this.#isFromInsecurePage(request)) return this.#refuse(socket, source, INSECURE_PAGE);
    this.#unanswered.set(socket, unanswered + 1);
    this.#latest.set(socket, response);
    response.once('close', () => this.#answered(socket, peer));
    if (isForApp) return this.#serveApp(new Http1Exchange(request, response), socket, source);
    if (answerHealthCheck(request, response, this.#isReady)) return;
    const answer = findAcmeAnswer(request.method, url, this.#options.certificate.keyAuthorizations);
    if (answer !== undefined) return sendAcmeAnswer(new Http1Exchange(request, response), answer);
    const { expect } = request.headers;
    if (expect !== undefined && request.httpVersion === '1.1') {
      if (expect.toLowerCase() !== '100-continue') return void response.writeHead(417).end();
      response.writeContinue();
    }
    this.#starts.begin(clientNetworkKey(source), () => void this.#options.site.serve(request, response, source));
  }

  #answered(socket: Socket, peer: string): void {
    const unanswered = (this.#unanswered.get(socket) ?? 1) - 1;
    this.#unanswered.set(socket, unanswered);
    // Node has set the keep-alive timeout if the connection is idle now, and clears it at the next request.
    if (unanswered > 0 || !socket.timeout) return;
    if (this.#terminated.has(socket) || this.#options.forwardedFor?.isBalancer(peer) === true)
      socket.setTimeout(BALANCER_KEEP_ALIVE_MS);
  }

  /** Admits a browser connection and returns its address, or undefined if it was rejected. */
  #browserAt(socket: Socket): string | undefined {
    const known = this.#browsers.get(socket);
    if (known !== undefined) return known;
    const client = this.#waiting.get(connectionKey(socket));
    if (client?.settle() !== true) return undefined;
    this.#browsers.set(socket, client.source);
    if (!this.#terminated.has(socket)) this.#destinations.set(socket, client.destination);
    const release = this.#places.acquire(clientNetworkKey(client.source), () => socket.destroy());
    this.#placeReleases.set(socket, release);
    socket.once('close', release);
    return client.source;
  }

  #malformed(error: NodeJS.ErrnoException, socket: Socket): void {
    const client = this.#waiting.get(connectionKey(socket));
    // A request's framing can turn out to be invalid after its handler has started. Closing the socket aborts the
    // handler.
    if (this.#unanswered.get(socket) === 1 && isUnfinished(this.#latest.get(socket)) && socket.writable)
      socket.write(renderRejection(badRequest('malformed HTTP request')));
    // Send an error response on a reused connection too, unless an earlier response is still being sent.
    const isIdle = this.#unanswered.get(socket) === 0 && error.code?.startsWith('HPE_') === true;
    if ((client === undefined && !isIdle) || error.code === 'ECONNRESET' || !socket.writable) {
      socket.destroy();
      return;
    }
    const refusal = error.code === 'HPE_HEADER_OVERFLOW' ? HEAD_TOO_LONG : badRequest('malformed HTTP request');
    if (client === undefined) rejectAndClose(socket, refusal);
    else this.#reject(client, socket, 'malformed', refusal);
  }

  #tooSlow({ source, raw }: WaitingClient): void {
    this.#options.onRefused(source, 'deadline', 'timed out waiting for a complete request');
    raw.destroy();
  }

  #handshakeFailed(error: Error, socket: TLSSocket): void {
    const source = this.#waiting.get(connectionKey(socket))?.source ?? formatRemoteAddress(socket);
    this.#options.onRefused(source, 'handshake', error.message);
    socket.destroy();
  }

  #reject(client: WaitingClient, socket: Socket, cause: HttpRejectionCause, refusal: ConnectRejection): void {
    if (!client.settle()) return;
    this.#options.onRefused(client.source, cause, refusal.reason);
    rejectAndClose(socket, refusal);
  }
}

/**
 * Sends the rejection and closes. Further input is discarded, so that the client sees the response instead of a reset.
 */
export function rejectAndClose(socket: Socket, refusal: ConnectRejection): void {
  const linger = setTimeout(() => socket.destroy(), LINGER_MS);
  socket.once('close', () => clearTimeout(linger));
  socket.end(renderRejection(refusal));
  socket.resume();
}

/** Reports whether a request is still being received and its response has not begun. */
function isUnfinished(response: ServerResponse | undefined): boolean {
  return response !== undefined && !response.headersSent && !response.req.complete;
}

function ignore(): void {
  // Errors are handled through the 'close' event.
}

/**
 * An HTTP client that has connected but not sent a request yet. It is released on a request, a disconnect or a
 * timeout.
 */
class WaitingClient {
  readonly raw: Socket;
  /** Client address as host:port. */
  readonly source: string;
  readonly destination: string;
  readonly loopback: boolean;
  /**
   * Connection key, which is unique among open connections and the same for a TCP socket and the TLS socket on top of
   * it.
   */
  readonly key: string;
  readonly #settled: () => void;
  readonly #cancelTimer: () => void;
  #over = false;

  /** @param onTimeout Called if the client neither sends a request nor disconnects within `timeoutMs`. */
  constructor(
    { socket, source, destination }: IncomingConnection,
    timeoutMs: number,
    settled: () => void,
    onTimeout: () => void,
  ) {
    this.raw = socket;
    this.source = source;
    this.destination = destination;
    this.loopback = isLoopback(extractHost(source));
    this.key = connectionKey(socket);
    this.#settled = settled;
    this.#cancelTimer = setSilenceTimer(() => {
      if (this.settle()) onTimeout();
    }, timeoutMs);
    socket.once('close', () => this.settle());
  }

  /** Stops waiting for a request. Returns false if the wait had already ended. */
  settle(): boolean {
    if (this.#over) return false;
    this.#over = true;
    this.#cancelTimer();
    this.#settled();
    return true;
  }
}
