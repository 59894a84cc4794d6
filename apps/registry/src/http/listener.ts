import { createServer } from 'node:http';
import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import { createServer as createDoor } from 'node:net';
import type { Server as Door, Socket } from 'node:net';
import { TLSSocket, createSecureContext } from 'node:tls';
import type { SecureContext } from 'node:tls';
import { messageOf } from '@xylem/base';
import { parseHostPort } from '@xylem/net';
import { plainAddress } from '@xylem/service';
import type { JoinOrigin } from '../ca/token-sources.ts';
import { ANSWER_MS } from './request-handler.ts';
import type { Desk } from './request-handler.ts';
import { Entrance } from './acceptor.ts';
import { EnrolmentProblem } from '../login/http-error.ts';

const MAX_BODY_BYTES = 8 * 1024;
const MAX_HEADER_BYTES = 8 * 1024;
const MAX_HEADERS = 32;
/** Time allowed for the handshake and request together, and also for reading the body. */
const REQUEST_MS = 5_000;
/** Extra time that the socket stays open for the client to read the response. */
const GRACE_MS = 1_000;
/** The PROXY protocol v1 header that root proxies send before a client's data. */
const SOURCE_LINE = /^PROXY TCP[46] ([0-9A-Fa-f:.]{2,45}) [^\r]*\r\n/;
const MAX_LINE = 107;

export interface ListenerOptions {
  /** The certificate chain, ending with the root, and its key, both in PEM format. */
  readonly tls: { readonly cert: string; readonly key: string };
  readonly desk: Desk;
  /** Reports whether an address belongs to a connected root proxy, whose PROXY headers are trusted. */
  readonly isRelay: (address: string) => boolean;
  /** Returns the TLS context for a pending ACME challenge for this name, if any. */
  readonly challengeFor: (name: string) => Promise<SecureContext | undefined>;
  /** Called with internal errors, which are never sent to clients. */
  readonly onError: (where: string, cause: unknown) => void;
}

/** The only listener that accepts clients without a certificate. See "Enrolment" in docs/reference/protocol.md. */
export class EnrolmentListener {
  readonly #options: ListenerOptions;
  readonly #door: Door;
  readonly #server: Server;
  readonly #entrance = new Entrance();
  /** The client and peer addresses of each connection. */
  readonly #origins = new WeakMap<Socket, JoinOrigin>();
  #context: SecureContext;

  constructor(options: ListenerOptions) {
    this.#options = options;
    this.#context = contextOf(options.tls);
    this.#door = createDoor({ noDelay: true }, (socket) => this.#accepted(socket));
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
  async listen(address: string): Promise<number> {
    const parsed = parseHostPort(address);
    if (parsed === undefined) throw new Error(`invalid listen address: ${address}`);
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    this.#door.once('error', reject);
    this.#door.listen(parsed.port, parsed.host, resolve);
    try {
      await promise;
    } catch (error) {
      const detail = messageOf(error);
      throw new Error(`cannot listen on ${address}: ${detail}; choose another enrol.listen`, { cause: error });
    }
    this.#door.off('error', reject);
    this.#door.on('error', (error) => this.#options.onError('enrol.listen', error));
    const bound = this.#door.address();
    return bound !== null && typeof bound === 'object' ? bound.port : parsed.port;
  }

  /** Queues a connection only after its first bytes, which may be a PROXY header. Idle ones use no handshake quota. */
  #accepted(socket: Socket): void {
    const near = plainAddress(socket.remoteAddress ?? '');
    const deadline = setTimeout(() => socket.destroy(), REQUEST_MS + ANSWER_MS + GRACE_MS);
    socket.once('close', () => clearTimeout(deadline));
    socket.on('error', () => socket.destroy());
    this.#entrance.arrive(socket, near);
    socket.once('readable', () => {
      const bytes: unknown = socket.read();
      if (!Buffer.isBuffer(bytes)) return void socket.destroy();
      const [line = '', client = near] = SOURCE_LINE.exec(bytes.toString('latin1', 0, MAX_LINE)) ?? [];
      if (bytes.length > line.length) socket.unshift(bytes.subarray(line.length));
      this.#serve(socket, { client: line === '' || this.#options.isRelay(near) ? client : undefined, peer: near });
    });
  }

  #serve(socket: Socket, origin: JoinOrigin): void {
    this.#entrance.wait(socket, origin.client ?? origin.peer, () => {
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
  useTls(tls: ListenerOptions['tls']): void {
    this.#context = contextOf(tls);
  }

  /** Stops listening and closes all connections. Safe to call more than once. */
  async close(): Promise<void> {
    const closed = new Promise<void>((resolve) => this.#door.close(() => resolve()));
    this.#entrance.close();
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
    const { status, retryAfter, text } = await this.#options.desk.answer({ method, path, address, origin, body });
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

function contextOf({ cert, key }: ListenerOptions['tls']): SecureContext {
  return createSecureContext({ cert, key, minVersion: 'TLSv1.3' });
}

async function readJson(request: IncomingMessage): Promise<unknown> {
  const { headers } = request;
  if (headers['content-type']?.toLowerCase() !== 'application/json') {
    throw new EnrolmentProblem(400, 'invalid', 'the body is not JSON', 'send Content-Type: application/json');
  }
  const promised = headers['content-length'];
  if (promised === undefined || !/^[0-9]{1,9}$/.test(promised) || headers['transfer-encoding'] !== undefined) {
    throw new EnrolmentProblem(
      400,
      'invalid',
      'missing or invalid Content-Length',
      'send Content-Length and do not use chunked encoding',
    );
  }
  if (headers.expect !== undefined)
    throw new EnrolmentProblem(400, 'invalid', 'the Expect header is not supported', 'omit it');
  if (Number(promised) > MAX_BODY_BYTES) {
    throw new EnrolmentProblem(413, 'too-large', `the request body must be at most ${MAX_BODY_BYTES} bytes`, '');
  }
  const chunks: Buffer[] = [];
  const late = setTimeout(() => request.destroy(), REQUEST_MS);
  try {
    for await (const chunk of request) {
      if (Buffer.isBuffer(chunk)) chunks.push(chunk);
    }
    return JSON.parse(new TextDecoder('utf-8', { fatal: true }).decode(Buffer.concat(chunks)));
  } catch {
    throw new EnrolmentProblem(400, 'invalid', 'the body is not JSON', '');
  } finally {
    clearTimeout(late);
  }
}
