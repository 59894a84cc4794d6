import type { IncomingHttpHeaders } from 'node:http';
import { constants } from 'node:http2';
import type { IncomingHttpHeaders as Http2Headers, ServerHttp2Stream } from 'node:http2';
import { ForwardingError } from '../forwarding-error.ts';
import { fromRawHeaders, toHeaderObject, withoutHeaders, spellHeaderName } from '../headers.ts';
import type { HeaderList } from '../headers.ts';
import { HTTP2_SESSION_OPTIONS, readHttp2Body, sendHttp2Trailers } from '../http2-streams.ts';
import { discardChunks, ignoreError, writeChunk } from '../streams.ts';
import type { ErrorReply, HttpBody, HttpExchange, ResponseHead } from '../types.ts';

export const HTTP2_SERVER_OPTIONS = {
  ...HTTP2_SESSION_OPTIONS,
  // In megabytes. Node refuses new streams above this. The session's owner adds the memory that requests may hold.
  maxSessionMemory: 32,
  // Above this rate nghttp2 ends the session with an error. It also counts resets of finished streams, which waste no
  // work and which Node does not report, so this is only a backstop. The session's owner limits cancellations.
  streamResetBurst: 10_000,
  streamResetRate: 1_000,
  // Node counts a cancelled stream as open until the next turn of the event loop, so it may reject all the streams that
  // replace cancelled ones. This many rejections in a row end the session.
  maxSessionRejectedStreams: 1_000,
  // Twice the most that Chromium uses. Its new requests can overtake the cancellations that made room for them, and
  // nghttp2 ends a session that exceeds the limit.
  settings: { ...HTTP2_SESSION_OPTIONS.settings, maxConcurrentStreams: 512 },
};

const MAX_WRITE_BYTES = 65_536;
/** How long a client may keep sending a body that is no longer needed. */
const LINGER_MS = 5_000;
/** How long a refused request may stay in memory because its client does not read the response. */
const REFUSAL_MS = 250;
const GRPC_CONTENT_TYPE = /^application\/grpc(?:[+;]|$)/i;
const GRPC_UNAVAILABLE = 14;
/** The gRPC status for an HTTP status. Server errors that are not listed become UNAVAILABLE. */
const GRPC_STATUS: Readonly<Record<number, number>> = { 400: 13, 401: 16, 403: 7, 404: 12, 421: 12, 500: 13, 501: 12 };

/** An HTTP/2 request, from a server's 'stream' event. */
export class Http2Exchange implements HttpExchange {
  readonly method: string;
  readonly target: string;
  readonly fields: HeaderList;
  readonly headers: IncomingHttpHeaders;
  readonly body: HttpBody | undefined;
  readonly upgrade = undefined;
  readonly isGrpc: boolean;
  readonly isMultiplexingBrowser: boolean;
  readonly connection: object;
  readonly signal: AbortSignal;
  /** The user whose share of memory holds the request. Empty for visitors, and undefined until the client is known. */
  owner: string | undefined;
  onResponse: HttpExchange['onResponse'];
  readonly #stream: ServerHttp2Stream;
  readonly #controller = new AbortController();

  constructor(stream: ServerHttp2Stream, headers: Http2Headers, rawHeaders: readonly string[]) {
    this.#stream = stream;
    this.method = headers[':method'] ?? '';
    this.target = headers[':path'] ?? '';
    const host = headers[':authority'] ?? headers.host ?? '';
    this.headers = { ...headers, host };
    // HTTP/2 may split the Cookie header, and Node has joined the parts (RFC 9113, 8.2.3).
    const cookie: HeaderList = headers.cookie === undefined ? [] : [['cookie', headers.cookie]];
    // Over HTTP/1.1, some servers require the length of an empty body too.
    const lacksLength = stream.endAfterHeaders && /^P(?:OST|UT)$/.test(this.method) && !('content-length' in headers);
    const length: HeaderList = lacksLength ? [['content-length', '0']] : [];
    const others = withoutHeaders(fromRawHeaders(rawHeaders), 'host', 'cookie');
    const fields: HeaderList = [['host', host], ...length, ...others, ...cookie];
    this.fields = respell(fields);
    this.isMultiplexingBrowser = headers['user-agent']?.startsWith('Mozilla/') === true;
    this.isGrpc = GRPC_CONTENT_TYPE.test(headers['content-type'] ?? '');
    this.connection = stream.session ?? stream;
    const controller = this.#controller;
    stream.on('error', ignoreError).once('aborted', () => controller.abort());
    stream.once('close', () => stream.rstCode === constants.NGHTTP2_NO_ERROR || controller.abort());
    this.signal = controller.signal;
    const cancelled = (): Error => new ForwardingError('bad-request', 'the client cancelled the request');
    const hasBody = !stream.endAfterHeaders && headers['content-length'] !== '0';
    const body = hasBody ? readHttp2Body(stream, cancelled, () => this.signal.aborted) : undefined;
    this.body = body && { ...body, trailers: () => respell(body.trailers()) };
  }

  inform({ status, headers }: ResponseHead): void {
    if (this.#isClosed() || this.#stream.headersSent) return;
    this.#stream.additionalHeaders({ ...toHeaderObject(headers), ':status': status });
  }

  async respond({ status, headers }: ResponseHead, body: HttpBody | undefined): Promise<void> {
    if (this.#isClosed()) return;
    if (status > 599)
      throw new ForwardingError('invalid-status', `the server sent status ${status}, which HTTP/2 cannot carry`);
    const stream = this.#stream;
    // Node sends no body with this status, and clients reject a length that differs from the body's.
    const isEmpty = status === 205;
    const fields = toHeaderObject(withoutHeaders(headers, 'upgrade', ...(isEmpty ? ['content-length'] : [])));
    const endStream = body === undefined || isEmpty;
    const options = { endStream, waitForTrailers: !endStream, sendDate: false };
    this.onResponse?.({ status, headers });
    stream.respond({ ...fields, ':status': status }, options);
    if (endStream) return;
    for await (const chunk of body.chunks)
      for (let at = 0; at < chunk.length; at += MAX_WRITE_BYTES)
        if (this.#isClosed() || !(await writeChunk(stream, chunk.subarray(at, at + MAX_WRITE_BYTES)))) return;
    sendHttp2Trailers(stream, body.trailers());
  }

  fail({ status, text, type = 'text/plain', headers }: ErrorReply): void {
    if (this.#isClosed()) return;
    const stream = this.#stream;
    // gRPC clients ignore the body of an HTTP error, so they get the message as a gRPC status.
    const grpcStatus: HeaderList = [
      ['grpc-status', String(GRPC_STATUS[status] ?? GRPC_UNAVAILABLE)],
      ['grpc-message', encodeURI(text.trim().toWellFormed())],
    ];
    if (!stream.headersSent) this.onResponse?.({ status, headers });
    if (stream.headersSent) {
      if (!this.isGrpc || stream.writableEnded) return void stream.destroy(new Error('the response was cut off'));
      sendHttp2Trailers(stream, grpcStatus);
    } else if (this.isGrpc) {
      const fields = toHeaderObject([['content-type', 'application/grpc'], ...headers, ...grpcStatus]);
      stream.respond({ ...fields, 'cache-control': 'no-store', ':status': 200 }, { endStream: true });
    } else {
      const own = { 'content-type': `${type}; charset=utf-8`, 'x-content-type-options': 'nosniff' };
      stream.respond({ ...own, 'cache-control': 'no-store', ...toHeaderObject(headers), ':status': status });
      if (!stream.writableEnded) stream.end(text);
    }
    this.discardBody();
  }

  /** Cancels a request, sends an error, and frees the request's memory even if the client does not read. */
  refuse(reply: ErrorReply): void {
    this.#controller.abort();
    this.fail(reply);
    // Stop the upload once the response is sent, without invalidating the response (RFC 9113, 8.1).
    this.#stream.close();
    const timer = setTimeout(() => this.#stream.destroy(new Error('the request was refused')), REFUSAL_MS).unref();
    this.#stream.once('close', () => clearTimeout(timer));
  }

  /** Asks the client to send the request again over HTTP/1.1 (RFC 9113, 7). */
  requireHttp1(): void {
    this.#stream.close(constants.NGHTTP2_HTTP_1_1_REQUIRED);
  }

  discardBody(): void {
    if (this.#stream.endAfterHeaders) return;
    void discardChunks(this.#stream, LINGER_MS).then((hasEnded) => hasEnded || this.#stream.close());
  }

  #isClosed(): boolean {
    return this.#stream.destroyed || this.#stream.closed;
  }
}

function respell(fields: HeaderList): HeaderList {
  return fields.map(([name, value]) => [spellHeaderName(name), value]);
}
