import { createServer } from 'node:http';
import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import { createServer as createDoor } from 'node:net';
import type { Server as Door, Socket } from 'node:net';
import { TLSSocket, createSecureContext } from 'node:tls';
import type { SecureContext } from 'node:tls';
import { HTTP2_PROTOCOL } from '@xylem/connection';
import { MAX_CLIENT_HELLO_BYTES, bindServer, formatHostPort, peek, peekClientHello } from '@xylem/net';
import type { PeekStep } from '@xylem/net';
import { unmapIpv4Address } from '@xylem/service';
import type { JoinOrigin } from '../ca/token-sources.ts';
import { RESPONSE_TIMEOUT_MS } from '../api/request-handler.ts';
import type { EnrolmentHandler } from '../api/request-handler.ts';
import { FairAcceptor } from './acceptor.ts';
import type { RemoteAdminServer } from './admin-listener.ts';
import { ID_TOKEN_LOGIN_PATH } from '@xylem/api';
import { WORKLOAD_JOIN_PATH, WORKLOAD_LOGIN_PATH } from '@xylem/api/workloads';
import { RegistryRequestError } from '../errors.ts';

const MAX_BODY_BYTES = 8 * 1024;
/** Requests to these paths carry a provider's code or ID token, which may list hundreds of groups. */
const ID_TOKEN_PATHS = [ID_TOKEN_LOGIN_PATH, WORKLOAD_LOGIN_PATH, WORKLOAD_JOIN_PATH];
const MAX_ID_TOKEN_BODY_BYTES = 64 * 1024;
const MAX_HEADER_BYTES = 8 * 1024;
const MAX_HEADERS = 32;
/** Time allowed for the handshake and request together, and also for reading the body. */
const REQUEST_MS = 5_000;
/** Extra time that the socket stays open for the client to read the response. */
const GRACE_MS = 1_000;
/** The PROXY protocol v1 header that root proxies send before a client's data. */
const PROXY_HEADER = /^PROXY TCP[46] ([0-9A-Fa-f:.]{2,45}) [^\r]*\r\n/;
const MAX_LINE = 107;
const HELLO_LIMITS = { deadlineMs: REQUEST_MS, maxBytes: MAX_CLIENT_HELLO_BYTES } as const;
/** Lifetime of a logged-in user's gRPC connection. The CLI opens a new one for each command. */
const ADMIN_CONNECTION_MS = 10 * 60_000;

export interface EnrolmentListenerOptions {
  /** The certificate chain, ending with the root, and its key, both in PEM format. */
  readonly tls: { readonly cert: string; readonly key: string };
  readonly handler: EnrolmentHandler;
  /** Reports whether an address belongs to a connected root proxy, whose PROXY headers are trusted. */
  readonly isRelay: (address: string) => boolean;
  /** Returns the TLS context for a pending ACME challenge for this name, if any. */
  readonly challengeFor: (name: string) => Promise<SecureContext | undefined>;
  /** Called with internal errors, which are never sent to clients. */
  readonly onError: (where: string, cause: unknown) => void;
}

/** The only listener that accepts clients without a certificate. See "Enrolment" in docs/reference/protocol.md. */
export class EnrolmentListener {
  readonly #options: EnrolmentListenerOptions;
  readonly #tcpServer: Door;
  readonly #server: Server;
  readonly #acceptor = new FairAcceptor();
  /** The client and peer addresses of each connection. */
  readonly #origins = new WeakMap<Socket, JoinOrigin>();
  #context: SecureContext;
  #admin: Pick<RemoteAdminServer, 'accept'> | undefined;

  constructor(options: EnrolmentListenerOptions) {
    this.#options = options;
    this.#context = createTlsContext(options.tls);
    this.#tcpServer = createDoor({ noDelay: true }, (socket) => this.#accepted(socket));
    const serve = (request: IncomingMessage, response: ServerResponse): void => this.#handle(request, response);
    this.#server = createServer({ keepAlive: false, maxHeaderSize: MAX_HEADER_BYTES, requireHostHeader: true }, serve);
    this.#server.maxHeadersCount = MAX_HEADERS;
    this.#server.maxRequestsPerSocket = 1;
    this.#server.on('clientError', (_error, socket) => socket.destroy());
    // Handle requests with an Expect header immediately, instead of inviting the client to send a body.
    this.#server.on('checkContinue', serve).on('checkExpectation', serve);
    this.#server.on('upgrade', (_request, socket) => socket.destroy());
  }

  /** Starts listening and resolves with the bound port. Rejects with an Error that names the address. */
  listen(address: string): Promise<number> {
    return bindServer(this.#tcpServer, address, 'enrol.listen', (detail) =>
      this.#options.onError('enrol.listen', new Error(detail)),
    );
  }

  /**
   * Queues a connection only after its first bytes arrive, because they may be a PROXY header. Idle connections
   * therefore do not count toward the handshake rate limit.
   */
  #accepted(socket: Socket): void {
    const peerAddress = unmapIpv4Address(socket.remoteAddress ?? '');
    let deadline = setTimeout(() => socket.destroy(), REQUEST_MS + RESPONSE_TIMEOUT_MS + GRACE_MS);
    const extendDeadline = (): void => {
      clearTimeout(deadline);
      if (!socket.destroyed) deadline = setTimeout(() => socket.destroy(), ADMIN_CONNECTION_MS);
    };
    socket.once('close', () => clearTimeout(deadline));
    socket.on('error', () => socket.destroy());
    this.#acceptor.arrive(socket, peerAddress);
    socket.once('readable', () => {
      const bytes: unknown = socket.read();
      if (!Buffer.isBuffer(bytes)) return void socket.destroy();
      const [line = '', client = peerAddress] = PROXY_HEADER.exec(bytes.toString('latin1', 0, MAX_LINE)) ?? [];
      if (bytes.length > line.length) socket.unshift(bytes.subarray(line.length));
      const origin = {
        client: line === '' || this.#options.isRelay(peerAddress) ? unmapIpv4Address(client) : undefined,
        peer: peerAddress,
      };
      void this.#dispatch(socket, origin, extendDeadline);
    });
  }

  /** Passes gRPC clients to the administration server, and all other clients to the HTTP server. */
  async #dispatch(socket: Socket, origin: JoinOrigin, onAuthenticated: () => void): Promise<void> {
    const isGrpc = await peek(socket, HELLO_LIMITS, offersOnlyHttp2);
    if (isGrpc.kind !== 'seen') return void socket.destroy();
    const admin = this.#admin;
    if (!isGrpc.value || admin === undefined) return this.#serve(socket, origin);
    const host = origin.client ?? origin.peer;
    await new Promise<void>((resolve) => this.#acceptor.wait(socket, host, resolve));
    if (await admin.accept(socket, formatHostPort({ host, port: socket.remotePort ?? 0 }))) onAuthenticated();
  }

  /** Sets the server for gRPC clients. Until it is set, their handshakes fail. */
  serveAdministration(server: Pick<RemoteAdminServer, 'accept'>): void {
    this.#admin = server;
  }

  #serve(socket: Socket, origin: JoinOrigin): void {
    this.#acceptor.wait(socket, origin.client ?? origin.peer, () => {
      const secured = new TLSSocket(socket, {
        isServer: true,
        secureContext: this.#context,
        SNICallback: (name, use) =>
          void this.#options.challengeFor(name).then(
            (context) => use(null, context ?? this.#context),
            (cause: unknown) => use(cause instanceof Error ? cause : new Error(String(cause))),
          ),
        ALPNProtocols: ['http/1.1', 'acme-tls/1'],
      });
      secured.on('error', () => socket.destroy());
      this.#origins.set(secured, origin);
      secured.once('secure', () => this.#server.emit('connection', secured));
    });
  }

  /** Replaces the TLS credentials for new connections. */
  useTls(tls: EnrolmentListenerOptions['tls']): void {
    this.#context = createTlsContext(tls);
  }

  /** Stops listening and closes all connections. Safe to call more than once. */
  async close(): Promise<void> {
    const closed = new Promise<void>((resolve) => this.#tcpServer.close(() => resolve()));
    this.#acceptor.close();
    await closed;
  }

  /** Responds or closes the connection. An error, even in a callback, affects only this request. */
  #handle(request: IncomingMessage, response: ServerResponse): void {
    this.#answer(request, response).catch((cause: unknown) => {
      if (!response.headersSent) request.socket.destroy();
      this.#options.onError('enrolment', cause);
    });
  }

  async #answer(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { method = '', url: path = '', socket } = request;
    const origin = this.#origins.get(socket);
    const address = origin?.client ?? origin?.peer ?? '';
    const body = (): Promise<unknown> => readJson(request);
    const { status, retryAfter, text } = await this.#options.handler.answer({ method, path, address, origin, body });
    if (response.headersSent || response.destroyed) return;
    if (retryAfter !== undefined) response.setHeader('retry-after', retryAfter);
    response.writeHead(status, {
      'content-type': 'application/json',
      'content-length': Buffer.byteLength(text),
      'cache-control': 'no-store',
      connection: 'close',
    });
    response.end(text);
  }
}

function offersOnlyHttp2(bytes: Buffer): PeekStep<boolean> {
  const hello = peekClientHello(bytes);
  if (hello.kind === 'need-more') return { kind: 'more' };
  return { kind: 'seen', value: hello.kind === 'hello' && hello.protocols.join() === HTTP2_PROTOCOL };
}

function createTlsContext({ cert, key }: EnrolmentListenerOptions['tls']): SecureContext {
  return createSecureContext({ cert, key, minVersion: 'TLSv1.3' });
}

async function readJson(request: IncomingMessage): Promise<unknown> {
  const { headers } = request;
  if (headers['content-type']?.toLowerCase() !== 'application/json') {
    throw new RegistryRequestError('invalid', 'the body is not JSON', 'send Content-Type: application/json');
  }
  const contentLength = headers['content-length'];
  if (
    contentLength === undefined ||
    !/^[0-9]{1,9}$/.test(contentLength) ||
    headers['transfer-encoding'] !== undefined
  ) {
    throw new RegistryRequestError(
      'invalid',
      'missing or invalid Content-Length',
      'send Content-Length and do not use chunked encoding',
    );
  }
  if (headers.expect !== undefined)
    throw new RegistryRequestError('invalid', 'the Expect header is not supported', 'omit it');
  const maxBytes = ID_TOKEN_PATHS.some((path) => request.url?.startsWith(path))
    ? MAX_ID_TOKEN_BODY_BYTES
    : MAX_BODY_BYTES;
  if (Number(contentLength) > maxBytes) {
    throw new RegistryRequestError('too-large', `the request body must be at most ${maxBytes} bytes`);
  }
  const chunks: Buffer[] = [];
  const timer = setTimeout(() => request.destroy(), REQUEST_MS);
  try {
    for await (const chunk of request) {
      if (Buffer.isBuffer(chunk)) chunks.push(chunk);
    }
    return JSON.parse(new TextDecoder('utf-8', { fatal: true }).decode(Buffer.concat(chunks)));
  } catch {
    throw new RegistryRequestError('invalid', 'the body is not JSON');
  } finally {
    clearTimeout(timer);
  }
}
