import { ServerResponse, STATUS_CODES } from 'node:http';
import type { IncomingHttpHeaders, IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { ForwardingError } from '../forwarding-error.ts';
import { formatHeaderBlock, fromRawHeaders, headerValues, withoutHeaders } from '../headers.ts';
import type { HeaderList } from '../headers.ts';
import { discardChunks, ignoreError, joinTunnel, readChunks, writeChunk } from '../streams.ts';
import type { ErrorReply, HttpBody, HttpExchange, ResponseHead } from '../types.ts';

/** How long a client may keep sending a body that is no longer needed. Closing at once could lose the response. */
const LINGER_MS = 30_000;
/** Like LINGER_MS, but for a rejected request. It is shorter because the client may be unauthenticated. */
const ERROR_LINGER_MS = 5_000;

/** An HTTP/1.x request that Node's strict parser has accepted. The server must not have sent `100 Continue`. */
export class Http1Exchange implements HttpExchange {
  readonly method: string;
  readonly target: string;
  readonly fields: HeaderList;
  readonly headers: IncomingHttpHeaders;
  readonly body: HttpBody | undefined;
  readonly upgrade: string | undefined = undefined;
  readonly isGrpc = false;
  readonly isMultiplexingBrowser = false;
  readonly connection: Duplex;
  readonly signal: AbortSignal;
  onResponse: HttpExchange['onResponse'];
  readonly #request: IncomingMessage;
  readonly #response: ServerResponse;

  constructor(request: IncomingMessage, response: ServerResponse) {
    this.#request = request;
    this.#response = response;
    this.method = request.method ?? 'GET';
    this.target = request.url ?? '/';
    this.headers = request.headers;
    this.connection = request.socket;
    const fields = fromRawHeaders(request.rawHeaders);
    // An HTTP/1.0 client cannot receive `100 Continue` (RFC 9110, 10.1.1).
    this.fields = request.httpVersion === '1.0' ? withoutHeaders(fields, 'expect') : fields;
    const hasBody = 'transfer-encoding' in request.headers || Number(request.headers['content-length']) > 0;
    const assertComplete = (): void => {
      if (!request.readableEnded) throw incompleteBody();
    };
    this.body = hasBody
      ? { chunks: readChunks(request, assertComplete), trailers: () => fromRawHeaders(request.rawTrailers) }
      : undefined;
    this.signal = abortOnDisconnect(request, response);
  }

  inform({ status, headers }: ResponseHead): void {
    if (this.#request.httpVersion === '1.0' || this.#response.headersSent) return;
    if (status === 100) this.#response.writeContinue();
    else this.#response.writeInformation(status, headers.flat());
  }

  async respond({ status, reason, headers }: ResponseHead, body: HttpBody | undefined): Promise<void> {
    const response = this.#response;
    const hasLength = headerValues(headers, 'content-length').length > 0;
    const isChunked = body !== undefined && !hasLength && this.#request.httpVersion !== '1.0';
    if (this.#request.httpVersion === '1.0') response.useChunkedEncodingByDefault = false;
    response.sendDate = false;
    const sent = protectDisposition(isChunked ? headers : withoutHeaders(headers, 'trailer'));
    this.onResponse?.({ status, headers });
    response.writeHead(status, reason ?? STATUS_CODES[status] ?? '', sent.flat());
    if (body !== undefined) {
      // Send the head now, because the body may follow much later. `flushHeaders` would encode the head as UTF-8.
      response.write('', 'latin1');
      for await (const chunk of body.chunks) if (!(await writeChunk(response, chunk))) return;
      response.addTrailers(body.trailers().map(([name, value]): [string, string] => [name, value]));
    }
    response.end();
  }

  fail({ status, text, type = 'text/plain', headers }: ErrorReply): void {
    const response = this.#response;
    if (response.headersSent || response.destroyed) return this.#abort();
    const body = Buffer.from(text);
    const isUnread = this.body !== undefined && !this.#request.complete;
    const own = ['Content-Type', `${type}; charset=utf-8`, 'Content-Length', String(body.length)];
    const caching = ['Cache-Control', 'no-store', 'X-Content-Type-Options', 'nosniff'];
    const close = isUnread ? ['Connection', 'close'] : [];
    this.onResponse?.({ status, headers });
    response.writeHead(status, STATUS_CODES[status], [...own, ...caching, ...close, ...headers.flat()]);
    if (!isUnread) return void response.end(body);
    response.write(body);
    void discardChunks(this.#request, ERROR_LINGER_MS).then(() => response.end());
  }

  discardBody(): void {
    if (this.body === undefined || this.#request.readableEnded) return;
    void discardChunks(this.#request, LINGER_MS).then((hasEnded) => hasEnded || this.connection.destroy());
  }

  /** Closes the connection in the middle of a response, after the data that was already written. */
  #abort(): void {
    const response = this.#response;
    const { socket } = response;
    if (socket === null || socket.destroyed) return void response.destroy();
    const timer = setTimeout(() => socket.destroy(), ERROR_LINGER_MS).unref();
    socket.once('close', () => clearTimeout(timer)).write('', () => socket.destroy());
  }
}

/**
 * Reports whether `Http1UpgradeExchange` can forward a request. Servers must treat other upgrade requests as ordinary
 * ones, which RFC 9110, 7.8 allows.
 */
export function isUpgradeForwardable({ headers, httpVersion }: IncomingMessage): boolean {
  return httpVersion === '1.1' && !('transfer-encoding' in headers);
}

/**
 * A request to switch protocols, from a server's 'upgrade' event. Data that follows the request is forwarded only after
 * a 101 response. After any other response the connection is closed, so the data is never parsed as a new request.
 */
export class Http1UpgradeExchange extends Http1Exchange {
  override readonly upgrade: string;
  readonly #response: ServerResponse;
  readonly #stream: Duplex;

  /**
   * Takes ownership of the socket. If an earlier request is still unanswered, closes the socket and returns undefined.
   *
   * @param stream The data that follows the request. It is the request's socket only if the whole body has arrived.
   */
  static accept(request: IncomingMessage, stream: Duplex, head: Buffer): Http1UpgradeExchange | undefined {
    stream.on('error', ignoreError);
    const response = new ServerResponse(request);
    response.shouldKeepAlive = false;
    try {
      response.assignSocket(request.socket);
    } catch {
      stream.destroy();
      return undefined;
    }
    // The HTTP server releases the socket, so its events must be forwarded to the response manually.
    request.socket.on('drain', () => response.emit('drain'));
    response.once('finish', () => void discardChunks(stream.end(), ERROR_LINGER_MS).then(() => stream.destroy()));
    if (head.length > 0) stream.unshift(head);
    // Node leaves the socket stopped if the body's last chunk filled the request's buffer. An empty push restarts it.
    if (stream !== request.socket) request.once('end', () => request.socket.push(Buffer.alloc(0)));
    return new Http1UpgradeExchange(request, response, stream);
  }

  private constructor(request: IncomingMessage, response: ServerResponse, stream: Duplex) {
    super(request, response);
    this.upgrade = request.headers.upgrade ?? '';
    this.#response = response;
    this.#stream = stream;
  }

  switchProtocols({ reason = '', headers }: ResponseHead, upstream: Duplex): void {
    this.onResponse?.({ status: 101, headers });
    this.#response.detachSocket(this.connection as Socket);
    this.#stream.write(`HTTP/1.1 101 ${reason}\r\n${formatHeaderBlock(headers)}`, 'latin1');
    joinTunnel(this.#stream, upstream);
  }
}

function incompleteBody(): ForwardingError {
  return new ForwardingError('bad-request', 'the client disconnected before it had sent the whole request body');
}

/**
 * Detects a client disconnect on the socket itself. Node emits no event for a disconnect on a response that is queued
 * behind a pipelined one, or on a request whose response has already finished.
 */
function abortOnDisconnect(request: IncomingMessage, response: ServerResponse): AbortSignal {
  const { socket } = request;
  const controller = new AbortController();
  const abort = (): void => {
    response.destroy();
    response.emit('drain');
    controller.abort();
    if (!request.complete) request.destroy();
  };
  if (socket.destroyed) abort();
  // Disable the listener limit: each pipelined request adds a listener, and the server already limits pipelining.
  socket.setMaxListeners(0).once('close', abort);
  const stopWatching = (): void => void socket.off('close', abort);
  response.once('finish', () => (request.complete ? stopWatching() : request.once('end', stopWatching)));
  return controller.signal;
}

/**
 * Node re-encodes a non-ASCII `Content-Disposition` that follows `Content-Length`, so `Content-Length` is moved to the
 * end.
 */
function protectDisposition(headers: HeaderList): HeaderList {
  if (!headerValues(headers, 'content-disposition').some((value) => /[\x80-\xff]/.test(value))) return headers;
  const lengths = headers.filter(([name]) => name.toLowerCase() === 'content-length');
  return [...withoutHeaders(headers, 'content-length'), ...lengths];
}
