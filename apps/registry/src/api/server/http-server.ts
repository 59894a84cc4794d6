import { isUtf8 } from 'node:buffer';
import { STATUS_CODES, createServer } from 'node:http';
import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { finished } from 'node:stream';
import type { StreamPeer } from '@xylem/connection';
import {
  JSON_ERROR_STATUS,
  JsonApiError,
  JsonGateway,
  ROOT_PROXY_ROUTES,
  writeJsonResponse,
  toJsonRequest,
} from '@xylem/grpc/json';
import type { JsonResponse } from '@xylem/grpc/json';
import { readBody } from '@xylem/net';
import { RegistryRequestError } from '@xylem/operations/errors';
import type { JoinOrigin } from '@xylem/operations/operation';
import { DEFAULT_BODY_BYTES } from '@xylem/operations/operation';
import { bodyTooLarge, parseRequestJson } from '@xylem/operations/request-body';
import type { CallTracer } from '../call-tracer.ts';
import type { Dispatcher } from '../dispatcher.ts';
import { readIpAddress } from '../../cluster/membership/peer-address.ts';

/** Time allowed for the handshake and request together, and also for reading the body of an enrolment request. */
export const REQUEST_MS = 5_000;
const MAX_HEADER_BYTES = 8 * 1024;
const MAX_HEADERS = 32;
/**
 * Delay before closing after an error response. Closing a socket with unread data resets it, which can discard the
 * response.
 */
const LINGER_MS = 1_000;
/**
 * A 401 needs a challenge (RFC 9110, section 15.5.2). This scheme is custom, because none is registered for TLS client
 * certificates.
 */
const CHALLENGE = { 'www-authenticate': 'ClientCertificate' };
const NOT_FOUND = 'path not found';

/** Who is at the other end of a connection. */
export interface HttpClient {
  /** The holder of the client certificate, or why there is none. */
  readonly peer: StreamPeer | string;
  /** Set only for connections to the enrolment port. Other connections cannot use the enrolment API. */
  readonly origin?: JoinOrigin;
}

/** Serves one HTTP/1.1 request on each connection: to the public JSON API, or to the enrolment API. */
export class RegistryHttpServer {
  readonly #dispatcher: Dispatcher;
  readonly #tracer: CallTracer | undefined;
  readonly #gateway: JsonGateway;
  readonly #liveGateway: JsonGateway;
  readonly #server: Server;
  readonly #clients = new Map<Socket, HttpClient>();
  /** Connections whose request has reached a handler. `#refuseHead` must not write a second response to them. */
  readonly #dispatched = new WeakSet<Socket>();

  /** @param onError Called with internal errors, which are never sent to clients. */
  constructor(dispatcher: Dispatcher, onError: (where: string, cause: unknown) => void, tracer?: CallTracer) {
    this.#tracer = tracer;
    this.#dispatcher = dispatcher;
    this.#gateway = new JsonGateway({ routes: dispatcher.routes, onError, notFound: NOT_FOUND });
    this.#liveGateway = new JsonGateway({ routes: ROOT_PROXY_ROUTES, onError, notFound: NOT_FOUND });
    // An error, even in a callback, affects only this request.
    const serve = (request: IncomingMessage, response: ServerResponse): void =>
      void this.#answer(request, response).then(
        (answer) => writeJsonResponse(response, { ...answer, headers: { ...answer.headers, connection: 'close' } }),
        (cause: unknown) => {
          request.socket.destroy();
          onError('enrolment', cause);
        },
      );
    this.#server = createServer({ keepAlive: false, maxHeaderSize: MAX_HEADER_BYTES, requireHostHeader: true }, serve);
    this.#server.maxHeadersCount = MAX_HEADERS;
    this.#server.maxRequestsPerSocket = 1;
    this.#server.on('clientError', (error: NodeJS.ErrnoException, socket: Socket) => this.#refuseHead(error, socket));
    // Handle requests with an Expect header immediately, instead of inviting the client to send a body.
    this.#server.on('checkContinue', serve).on('checkExpectation', serve);
    this.#server.on('upgrade', (_request, socket) => socket.destroy());
  }

  /** Serves a connection whose TLS handshake is complete. The caller must set the connection's deadline. */
  serve(socket: Socket, client: HttpClient): void {
    this.#clients.set(socket, client);
    socket.once('close', () => this.#clients.delete(socket));
    this.#server.emit('connection', socket);
  }

  close(): void {
    for (const socket of this.#clients.keys()) socket.destroy();
  }

  #refuseHead({ code: cause = '' }: NodeJS.ErrnoException, socket: Socket): void {
    if (!cause.startsWith('HPE_') || this.#dispatched.has(socket)) return void socket.destroy();
    // Respond only once. The parser repeats its error for every further chunk.
    if (!socket.writable) return;
    const { code, message } =
      cause === 'HPE_HEADER_OVERFLOW'
        ? new JsonApiError(
            'headers-too-large',
            `the URL and headers must be at most ${MAX_HEADER_BYTES} bytes in total`,
          )
        : new JsonApiError('invalid', 'malformed HTTP request');
    const status = JSON_ERROR_STATUS[code];
    const body = JSON.stringify({ code, error: message });
    const headers = `content-type: application/json\r\ncontent-length: ${body.length}\r\nconnection: close`;
    const linger = setTimeout(() => socket.destroy(), LINGER_MS);
    socket.once('close', () => clearTimeout(linger));
    socket.end(`HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\n${headers}\r\n\r\n${body}`);
  }

  async #answer(request: IncomingMessage, response: ServerResponse): Promise<JsonResponse> {
    const { method = '', url = '', socket } = request;
    this.#dispatched.add(socket);
    const { peer = 'the connection has closed', origin } = this.#clients.get(socket) ?? {};
    const isLive = this.#liveGateway.serves(url);
    const isApi = typeof peer === 'string' ? this.#gateway.serves(url) : !this.#dispatcher.servesEnrolment(url);
    const traceparent = request.headers['traceparent']?.toString();
    if (origin === undefined || isLive || isApi) {
      const endSpan = this.#tracer?.startHttp(
        method,
        this.#liveGateway.findTemplate(method, url) ?? this.#gateway.findTemplate(method, url),
        typeof peer === 'string' ? (origin?.client ?? origin?.peer) : readIpAddress(peer.address),
        traceparent,
        typeof peer === 'string' ? 'anonymous' : 'authenticated',
      );
      const answer = await (isLive
        ? this.#askRootProxy(request, response, peer, origin)
        : this.#call(request, response, peer));
      endSpan?.(answer);
      return answer.status === 401 ? { ...answer, headers: { ...answer.headers, ...CHALLENGE } } : answer;
    }
    const body = (maxBytes: number): Promise<unknown> => readJson(request, maxBytes);
    const from = { address: origin.client ?? origin.peer, origin, isReadableByRootProxy: false, traceparent };
    const { status, retryAfter, text } = await this.#dispatcher.answer({ method, path: url, ...from, body });
    return { status, text, headers: retryAfter === undefined ? {} : { 'retry-after': String(retryAfter) } };
  }

  /** Answers a route of the registry's own operations. */
  #call(request: IncomingMessage, response: ServerResponse, peer: HttpClient['peer']): Promise<JsonResponse> {
    return this.#dispatcher.largeBodies.during((reserve) =>
      this.#gateway.answer(
        toJsonRequest(request, (path) => {
          const operation = this.#dispatcher.findUnary(path);
          const quota = this.#dispatcher.chooseQuota(operation, requireCertificate(peer));
          return readApiBody(request, response, operation.maxBodyBytes, (bytes) => reserve(quota, bytes));
        }),
        (path) => {
          const call = this.#dispatcher.open(path, requireCertificate(peer));
          return (bytes) => {
            requireCertificate(peer);
            return call(bytes);
          };
        },
      ),
    );
  }

  /**
   * Forwards a request for live state to a root proxy. No other request is forwarded, because other bodies may hold
   * secrets.
   */
  #askRootProxy(
    request: IncomingMessage,
    response: ServerResponse,
    peer: HttpClient['peer'],
    origin: JoinOrigin | undefined,
  ): Promise<JsonResponse> {
    const json = toJsonRequest(request, () => readApiBody(request, response, DEFAULT_BODY_BYTES.unary));
    return this.#liveGateway.dispatch(json, async ({ path }) => {
      const call = this.#dispatcher.openLive(path, requireCertificate(peer), origin?.peer);
      const body = await json.body(path);
      const quota = this.#dispatcher.chooseAnswerQuota(path, requireCertificate(peer));
      const answer = await call({ method: json.method, url: json.url, body });
      // Count the response against the quota until it is sent, because a root proxy controls its size and the client
      // can read it slowly.
      finished(response, this.#dispatcher.largeBodies.hold(quota, Buffer.byteLength(answer.text)));
      return answer;
    });
  }
}

/**
 * Requires a client certificate, and checks its expiry again because a request may arrive minutes after the handshake.
 */
function requireCertificate(peer: HttpClient['peer']): StreamPeer {
  if (typeof peer === 'string')
    throw new JsonApiError('unauthenticated', `${peer}; present the client certificate that xylem login saves`);
  if ((peer.notAfterMs ?? Infinity) < Date.now())
    throw new JsonApiError('unauthenticated', 'the client certificate has expired; run: xylem login');
  return peer;
}

/** Reads the body for an authorized caller. The connection's deadline applies. */
async function readApiBody(
  request: IncomingMessage,
  response: ServerResponse,
  maxBodyBytes: number,
  reserve?: (bytes: number) => void,
): Promise<Buffer> {
  const tooLarge = new JsonApiError('too-large', `the body must be at most ${maxBodyBytes} bytes`);
  const { 'content-length': length = 0, 'transfer-encoding': encoding } = request.headers;
  if (Number(length) > maxBodyBytes) throw tooLarge;
  reserve?.(encoding === undefined ? Number(length) : maxBodyBytes);
  if (request.headers.expect?.toLowerCase() === '100-continue') response.writeContinue();
  return readBody(request, maxBodyBytes, () => tooLarge).catch((error: unknown) => {
    throw error === tooLarge ? tooLarge : new JsonApiError('invalid', 'the body ended early');
  });
}

/**
 * Reads the body of an enrolment request. Callers are unauthenticated, so only plain JSON with a Content-Length is
 * accepted.
 */
async function readJson(request: IncomingMessage, maxBytes: number): Promise<unknown> {
  const {
    'content-type': type,
    'content-length': length = '',
    'transfer-encoding': encoding,
    expect,
  } = request.headers;
  if (type?.toLowerCase() !== 'application/json')
    throw new RegistryRequestError('invalid', 'the body is not JSON', 'send Content-Type: application/json');
  if (!/^[0-9]{1,9}$/.test(length) || encoding !== undefined) {
    const remedy = 'send Content-Length and do not use chunked encoding';
    throw new RegistryRequestError('invalid', 'missing or invalid Content-Length', remedy);
  }
  if (expect !== undefined) throw new RegistryRequestError('invalid', 'the Expect header is not supported', 'omit it');
  if (Number(length) > maxBytes) throw bodyTooLarge(maxBytes);
  const timer = setTimeout(() => request.destroy(), REQUEST_MS);
  const bytes = await readBody(request, maxBytes).catch(() => undefined);
  clearTimeout(timer);
  const body = bytes !== undefined && isUtf8(bytes) ? parseRequestJson(new TextDecoder().decode(bytes)) : undefined;
  if (body === undefined) throw new RegistryRequestError('invalid', 'the body is not JSON');
  return body;
}
