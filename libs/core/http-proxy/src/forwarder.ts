import { randomUUID } from 'node:crypto';
import { quote } from '@xylem/base';
import { ForwardingError, UpstreamDialError } from './forwarding-error.ts';
import {
  endToEndHeaders,
  endToEndTrailers,
  headerTokens,
  headerValues,
  isEventStream,
  withHeader,
  withoutHeaders,
} from './headers.ts';
import type { HeaderList } from './headers.ts';
import type { HttpBody, HttpExchange, UpstreamRequest, UpstreamResponse, UpstreamRoute } from './types.ts';
import { Http1UpstreamClient } from './upstream/http1-client.ts';
import { Http2UpstreamClient } from './upstream/http2-client.ts';

/** Timeout for the response head, counted from the last request data. The high value allows for long polling. */
const RESPONSE_TIMEOUT_MS = 3_600_000;
/** Bounds the memory for interim responses, which are sent to the client without backpressure. */
const MAX_INTERIM_BYTES = 1_048_576;
const INTERIM_OVERHEAD_BYTES = 256;
/** Authentication schemes that authenticate a connection instead of a request (RFC 4559). */
const CONNECTION_AUTH = /^(?:NTLM|Negotiate) /i;
/** Methods without side effects (RFC 9110, 9.2.1). */
const SAFE_METHODS: ReadonlySet<string> = new Set(['GET', 'HEAD', 'OPTIONS', 'TRACE']);

export function authenticatesConnection({ headers }: Pick<HttpExchange, 'headers'>): boolean {
  return CONNECTION_AUTH.test(headers.authorization ?? '');
}

interface HttpForwarderOptions {
  readonly responseTimeoutMs?: number | undefined;
  /** The limit on data from HTTP/2 servers that waits for slow clients. By default, only each session has a limit. */
  readonly maxUnreadBytes?: () => number;
}

/** Forwards requests to upstream servers, and pools the connections to them. */
export class HttpForwarder {
  readonly #http1 = new Http1UpstreamClient();
  readonly #http2: Http2UpstreamClient;
  /** Pool key suffixes for client connections that need dedicated upstream connections, as with NTLM authentication. */
  readonly #exclusive = new WeakMap<object, string>();
  readonly #unanswered = new Set<Promise<void>>();
  readonly #responseTimeoutMs: number;

  constructor({ responseTimeoutMs = RESPONSE_TIMEOUT_MS, maxUnreadBytes }: HttpForwarderOptions = {}) {
    this.#http2 = new Http2UpstreamClient(maxUnreadBytes);
    this.#responseTimeoutMs = responseTimeoutMs;
  }

  /**
   * Forwards a request and streams the response back. Rejects with a ForwardingError, or with an error thrown by a
   * callback in `route`; the caller must then call `exchange.fail`. A client disconnect is not an error.
   */
  async forward(exchange: HttpExchange, route: UpstreamRoute): Promise<void> {
    assertForwardable(exchange);
    let response: UpstreamResponse | undefined;
    const answer = Promise.withResolvers<void>();
    this.#unanswered.add(answer.promise);
    try {
      response = await this.#send(exchange, { ...route, poolKey: route.poolKey + this.#poolKeySuffix(exchange) });
      if (response.tunnel !== undefined || isEventStream(response.headers)) answer.resolve();
      await relayResponse(exchange, route, response);
    } catch (error) {
      void response?.release();
      if (exchange.signal.aborted) return;
      throw error instanceof UpstreamDialError ? error.cause : error;
    } finally {
      answer.resolve();
      this.#unanswered.delete(answer.promise);
    }
    await response.release();
    exchange.discardBody();
  }

  /** Resolves when each request so far has its whole response, has failed, or has become an event stream or a tunnel. */
  async answered(): Promise<void> {
    await Promise.all(this.#unanswered);
  }

  /** Closes the idle connections. Requests in progress continue. */
  close(): void {
    this.#http1.close();
    this.#http2.close();
  }

  async #send(exchange: HttpExchange, route: UpstreamRoute): Promise<UpstreamResponse> {
    const cancel = new AbortController();
    exchange.signal.throwIfAborted();
    exchange.signal.addEventListener('abort', () => cancel.abort());
    // gRPC calls get no timeout: they carry their own deadlines, and a stream may delay its headers until its first
    // message.
    const timer = exchange.isGrpc ? undefined : setTimeout(() => cancel.abort(), this.#responseTimeoutMs).unref();
    const request = {
      ...buildRequest(exchange, route, cancel.signal, () => timer?.refresh()),
      isConnectionBound: this.#exclusive.has(exchange.connection),
    };
    const useHttp2 = (exchange.isGrpc || route.http2 === true) && exchange.upgrade === undefined;
    const client = useHttp2 ? this.#http2 : this.#http1;
    try {
      const response = await client.send(route, request);
      const headers = request.body === undefined ? route.editRetry?.(request.headers, response.status) : undefined;
      if (headers === undefined || (await mayHaveMoved((probe) => client.send(route, probe), request))) return response;
      await response.release();
      return await client.send(route, { ...request, headers });
    } catch (error) {
      if (!cancel.signal.aborted) throw error;
      const message = `the server sent no response within ${this.#responseTimeoutMs / 1_000} s`;
      throw new ForwardingError('response-timeout', message);
    } finally {
      clearTimeout(timer);
    }
  }

  #poolKeySuffix({ connection, headers }: HttpExchange): string {
    if (!this.#exclusive.has(connection) && authenticatesConnection({ headers }))
      this.#exclusive.set(connection, ` ${randomUUID()}`);
    return this.#exclusive.get(connection) ?? '';
  }
}

/**
 * Whether a refused MOVE may have been made. A gateway can fail after its server has moved the file, and some servers
 * delete the destination of a MOVE before they notice that the source is gone.
 */
async function mayHaveMoved(
  send: (probe: UpstreamRequest) => Promise<UpstreamResponse>,
  request: UpstreamRequest,
): Promise<boolean> {
  if (request.method !== 'MOVE') return false;
  const headers = withHeader(withoutHeaders(request.headers, 'destination', 'overwrite', 'if'), 'Depth', '0');
  const source = await send({ ...request, method: 'PROPFIND', headers }).catch(() => undefined);
  await source?.release();
  // Without PROPFIND, as in nginx, the status is 405 or 501.
  const status = source?.status ?? 502;
  return status === 404 || status === 410 || (status >= 500 && status !== 501);
}

/** Rejects requests that Node's parsers accept but that the server could read differently (RFC 9112, 3.2 and 6.1). */
function assertForwardable({ fields, method, target }: HttpExchange): void {
  if (headerValues(fields, 'host').length > 1)
    throw new ForwardingError('bad-request', 'the request has more than one Host header');
  if (method === 'CONNECT' || !/^[\x21-\x7e\x80-\xff]+$/.test(target))
    throw new ForwardingError('bad-request', `cannot forward a ${method} request for ${quote(target)}`);
  const isCoded = headerValues(fields, 'transfer-encoding').length > 0;
  if (isCoded && headerValues(fields, 'content-length').length > 0)
    throw new ForwardingError('bad-request', 'the request has both Content-Length and Transfer-Encoding');
  const codings = headerValues(fields, 'transfer-encoding').join(', ');
  if (isCoded && codings.toLowerCase() !== 'chunked') {
    const message = `the request has the unsupported Transfer-Encoding ${quote(codings)}; use chunked`;
    throw new ForwardingError('unsupported-request', message);
  }
}

function buildRequest(
  exchange: HttpExchange,
  { target, editRequest = unchanged, editResponse = unchanged }: UpstreamRoute,
  signal: AbortSignal,
  onProgress: () => void,
): Omit<UpstreamRequest, 'isConnectionBound'> {
  const { method, fields, body, upgrade, isMultiplexingBrowser } = exchange;
  let interimBytes = 0;
  async function* track({ chunks }: HttpBody): AsyncGenerator<Buffer> {
    for await (const chunk of chunks) {
      onProgress();
      yield chunk;
    }
  }
  return {
    method,
    target,
    headers: editRequest(endToEndHeaders(fields), 'headers'),
    body: body && { chunks: track(body), trailers: () => editRequest(endToEndTrailers(body.trailers()), 'trailers') },
    upgrade,
    // Firefox sends TE only over HTTP/2.
    acceptsTrailers: !isMultiplexingBrowser && headerTokens(fields, 'te').includes('trailers'),
    isRepeatable: body === undefined && SAFE_METHODS.has(method),
    isMultiplexingBrowser,
    signal,
    onInterim: (head) => {
      interimBytes += INTERIM_OVERHEAD_BYTES + head.headers.flat().join('').length;
      if (interimBytes > MAX_INTERIM_BYTES)
        throw new ForwardingError(
          'too-many-interim-responses',
          'the server keeps sending 1xx responses and no final one',
        );
      const headers = withoutHeaders(endToEndHeaders(head.headers), 'content-length');
      exchange.inform({ ...head, headers: editResponse(headers, 'interim', head.status) });
    },
  };
}

async function relayResponse(
  exchange: HttpExchange,
  { editResponse = unchanged, editBody }: UpstreamRoute,
  { status, reason, headers: received, body, tunnel }: UpstreamResponse,
): Promise<void> {
  const headers = editResponse(endToEndHeaders(received), 'headers', status);
  const upgrade = received.filter(([name]) => name.toLowerCase() === 'upgrade');
  if (tunnel !== undefined) {
    const switched: HeaderList = [...headers, ...upgrade, ['Connection', 'Upgrade']];
    return exchange.switchProtocols?.({ status, reason, headers: switched }, tunnel);
  }
  const edited = body && {
    ...body,
    trailers: () => editResponse(endToEndTrailers(body.trailers()), 'trailers', status),
  };
  // Keep the Upgrade header of a 426 response, because it lists the protocols that the client must request.
  const head = { status, reason, headers: status === 426 ? [...headers, ...upgrade] : headers };
  const [sentHead, sentBody] = (edited && editBody?.(head, edited)) ?? [head, edited];
  await exchange.respond(sentHead, sentBody);
}

function unchanged(fields: HeaderList): HeaderList {
  return fields;
}
