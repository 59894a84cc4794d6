import { connect, constants } from 'node:http2';
import type { ClientHttp2Session, ClientHttp2Stream, IncomingHttpHeaders } from 'node:http2';
import type { Duplex } from 'node:stream';
import { ForwardingError } from '../forwarding-error.ts';
import { fromRawHeaders, headerValues, toHeaderObject, withoutHeaders } from '../headers.ts';
import { HTTP2_SESSION_OPTIONS, endHttp2Session, readHttp2Body, sendHttp2Trailers } from '../http2-streams.ts';
import { firstEvent, ignoreError, writeChunk } from '../streams.ts';
import type {
  HttpBody,
  ResponseHead,
  UpstreamRequest,
  UpstreamResponse,
  UpstreamRoute,
  UpstreamTransport,
} from '../types.ts';
import { connectUpstream, findConnectionFailure, UPSTREAM_HANDSHAKE_MS } from './connect.ts';
import { ReplayableBody } from './replayable-body.ts';
import { UnreadLimit } from './unread-limit.ts';
import { isUpload } from './uploads.ts';

/** How long a session without requests stays open. */
const IDLE_MS = 30_000;
const SESSION_WINDOW_BYTES = 1_048_576;
/** Maximum requests per session, including those that are queued because of the server's stream limit. */
const MAX_REQUESTS = 1_024;
/** A queued request can meet several GOAWAYs if the server allows few requests per connection. */
const MAX_ATTEMPTS = 12;
/** A session is replaced when the server has reset this many streams in a row without a response. */
const MAX_RESETS = 2;
/** In megabytes. Node refuses further responses above this, so it must hold the windows of 128 paused downloads. */
const SESSION_MEMORY_MB = 48;

interface Connection {
  readonly session: ClientHttp2Session;
  /** Node no longer exposes this once the session is destroyed. */
  readonly transport: Duplex;
  readonly isRetired: UpstreamTransport['isRetired'];
  readonly outage: UpstreamTransport['outage'];
  readonly connectedAt: UpstreamTransport['connectedAt'];
  readonly streams: Set<ClientHttp2Stream>;
  /** The last stream that the server may have processed, which a GOAWAY tells. */
  lastStream: number;
}

/** The failure of a request that the server has certainly not processed (RFC 9113, 8.7). */
class UnprocessedError extends ForwardingError {}

interface SharedSession {
  readonly ready: Promise<Connection>;
  requests: number;
  /** Whether the server has answered a request on this session. */
  isAnswered?: boolean;
  /** The streams that the server has reset since its last response. */
  resets: number;
  /** Set once the session is open. */
  connection?: Connection;
  idleTimer?: NodeJS.Timeout;
}

/** Sends requests over HTTP/2, with one session per pool key. Without TLS it uses prior knowledge (h2c). */
export class Http2UpstreamClient {
  readonly #sessions = new Map<string, SharedSession>();
  readonly #unread: UnreadLimit;
  #isClosed = false;

  /** @param maxUnreadBytes The limit on response data that waits for slow clients, across all sessions. */
  constructor(maxUnreadBytes = (): number => Infinity) {
    this.#unread = new UnreadLimit(maxUnreadBytes);
  }

  /** Resolves when the head of the final response has arrived. */
  async send(route: UpstreamRoute, request: UpstreamRequest): Promise<UpstreamResponse> {
    const body = request.body && new ReplayableBody(request.body);
    let mayRepeat = request.isRepeatable;
    for (let attempt = 1; ; attempt += 1) {
      const shared = this.#findUsable(route.poolKey) ?? this.#open(route);
      try {
        const response = await this.#sendOn(shared, route, { ...request, body });
        shared.isAnswered = true;
        shared.resets = 0;
        body?.commit();
        return response;
      } catch (error) {
        if (request.signal.aborted || attempt === MAX_ATTEMPTS || body?.isReplayable === false) throw error;
        body?.rewind();
        if (error instanceof UnprocessedError) continue;
        // As with HTTP/1.1, repeat a safe request once if a reused connection turns out to be dead.
        const isLost = error instanceof ForwardingError && ['reset', 'tunnel-lost'].includes(error.failure);
        if (!mayRepeat || !isLost || shared.isAnswered !== true) throw error;
        mayRepeat = false;
      }
    }
  }

  async #sendOn(shared: SharedSession, route: UpstreamRoute, request: UpstreamRequest): Promise<UpstreamResponse> {
    if (shared.requests >= MAX_REQUESTS)
      throw new ForwardingError('too-many-requests', `you already have ${MAX_REQUESTS} open requests to this server`);
    shared.requests += 1;
    clearTimeout(shared.idleTimer);
    const leave = (): void => {
      shared.requests -= 1;
      if (shared.requests > 0) return;
      const isKept = !this.#isClosed && this.#sessions.get(route.poolKey) === shared;
      shared.idleTimer = setTimeout(() => this.#retire(route.poolKey, shared), isKept ? IDLE_MS : 0).unref();
    };
    let session: ClientHttp2Session | undefined;
    try {
      const connection = await shared.ready;
      session = connection.session;
      route.onSend?.(connection);
      const response = await exchange(connection, route, request, this.#unread);
      return { ...response, release: () => response.release().finally(leave) };
    } catch (error) {
      if (session?.closed === true || session?.destroyed === true) this.#forget(route.poolKey, shared);
      if (error instanceof ForwardingError && error.failure === 'http2-reset' && !request.signal.aborted)
        shared.resets += 1;
      leave();
      throw error;
    }
  }

  /** Closes each session as soon as it has no requests. */
  close(): void {
    this.#isClosed = true;
    for (const [key, shared] of this.#sessions) if (shared.requests === 0) this.#retire(key, shared);
  }

  /** Returns the key's session if it may take a new request. Otherwise the session closes after its last request. */
  #findUsable(key: string): SharedSession | undefined {
    const shared = this.#sessions.get(key);
    if (shared?.connection === undefined) return shared;
    if (shared.resets < MAX_RESETS && shared.connection.isRetired?.() !== true) return shared;
    if (shared.requests === 0) this.#retire(key, shared);
    else this.#forget(key, shared);
    return undefined;
  }

  #open(route: UpstreamRoute): SharedSession {
    const shared: SharedSession = { ready: openSession(route), requests: 0, resets: 0 };
    const forget = (): void => this.#forget(route.poolKey, shared);
    shared.ready.then((connection) => {
      const { session } = connection;
      shared.connection = connection;
      session.once('goaway', forget).once('close', forget);
      session.on('remoteSettings', () => {
        if (!allowsNoStreams(session)) return;
        forget();
        if (shared.requests === 0) this.#retire(route.poolKey, shared);
        else refuseQueuedStreams(connection);
      });
    }, forget);
    this.#sessions.set(route.poolKey, shared);
    return shared;
  }

  #forget(key: string, shared: SharedSession): void {
    if (this.#sessions.get(key) === shared) this.#sessions.delete(key);
  }

  #retire(key: string, shared: SharedSession): void {
    this.#forget(key, shared);
    clearTimeout(shared.idleTimer);
    shared.ready.then(({ session }) => session.destroy(), ignoreError);
  }
}

async function openSession(route: UpstreamRoute): Promise<Connection> {
  const { stream, transport } = await connectUpstream(route, 'h2');
  const { isRetired, outage, connectedAt } = transport;
  const settings = { ...HTTP2_SESSION_OPTIONS.settings, enablePush: false };
  const options = { ...HTTP2_SESSION_OPTIONS, settings, maxSessionMemory: SESSION_MEMORY_MB };
  // The URL is a placeholder: the connection is already open, and each request sets its own `:authority`.
  const session = connect('http://upstream', { ...options, createConnection: () => stream });
  const connection: Connection = {
    session,
    transport: stream,
    isRetired,
    outage,
    connectedAt,
    streams: new Set(),
    lastStream: Infinity,
  };
  session.on('goaway', (_code: number, lastStream: number) => (connection.lastStream = lastStream));
  session.on('error', ignoreError).once('close', () => stream.destroy());
  const end = (): void => endHttp2Session(session, connection.streams);
  stream.once('end', end).once('close', end);
  const timer = setTimeout(() => {
    const step = allowsNoStreams(session) ? 'allow any HTTP/2 stream' : 'complete the HTTP/2 handshake';
    const message = `the server did not ${step} within ${UPSTREAM_HANDSHAKE_MS / 1_000} s`;
    stream.destroy(new ForwardingError('handshake-timeout', message));
  }, UPSTREAM_HANDSHAKE_MS);
  do await firstEvent(session, 'remoteSettings', 'error', 'close');
  while (allowsNoStreams(session));
  clearTimeout(timer);
  if (session.destroyed) {
    stream.destroy();
    const failure = findConnectionFailure(stream);
    if (failure !== undefined) throw failure;
    const message = `the server did not accept an HTTP/2 connection${route.tls === undefined ? ' without TLS' : ''}`;
    throw new ForwardingError('http2-unsupported', message);
  }
  session.setLocalWindowSize(SESSION_WINDOW_BYTES);
  return connection;
}

function allowsNoStreams(session: ClientHttp2Session): boolean {
  return !session.destroyed && session.remoteSettings.maxConcurrentStreams === 0;
}

/** Fails the streams that wait for the server's stream limit as unprocessed, so that they move to another session. */
function refuseQueuedStreams(connection: Connection): void {
  for (const stream of connection.streams) {
    if (stream.state.state !== constants.NGHTTP2_STREAM_STATE_IDLE || stream.closed) continue;
    connection.lastStream = Math.min(connection.lastStream, (stream.id ?? Infinity) - 1);
    stream.destroy();
  }
}

async function exchange(
  connection: Connection,
  { tls, poolKey }: UpstreamRoute,
  request: UpstreamRequest,
  unread: UnreadLimit,
): Promise<UpstreamResponse> {
  const { method, target, headers, body, acceptsTrailers } = request;
  const { session, streams, outage } = connection;
  request.signal.throwIfAborted();
  if (session.destroyed || session.closed) throw unprocessed(connectionLost(connection));
  const cancel = new AbortController();
  const abort = (): void => cancel.abort();
  const fields = {
    ':method': method,
    ':scheme': tls === undefined ? 'http' : 'https',
    ':authority': headerValues(headers, 'host')[0] ?? '',
    ':path': target,
    ...toHeaderObject(withoutHeaders(headers, 'host')),
    ...(acceptsTrailers ? { te: 'trailers' } : {}),
  };
  const hasBody = body !== undefined;
  const stream = session.request(fields, { endStream: !hasBody, waitForTrailers: hasBody, signal: cancel.signal });
  request.signal.addEventListener('abort', abort);
  stream.on('error', ignoreError).once('close', () => request.signal.removeEventListener('abort', abort));
  streams.add(stream.once('close', () => streams.delete(stream)));
  unread.add(stream, poolKey);
  let interimError: Error | undefined;
  stream.on('headers', (...event: HeadersEvent) => {
    try {
      request.onInterim(toResponseHead(...event));
    } catch (error) {
      interimError = error instanceof Error ? error : new Error(String(error));
      abort();
    }
  });
  const failure = (): ForwardingError =>
    session.destroyed
      ? connectionLost(connection)
      : new ForwardingError('http2-reset', `the server reset the HTTP/2 stream with error code ${stream.rstCode}`);
  const { id = 0 } = stream;
  const isRefused = (): boolean => stream.rstCode === constants.NGHTTP2_REFUSED_STREAM || id > connection.lastStream;
  const responseBody = readHttp2Body(stream, failure);
  if (body !== undefined) sendBody(stream, body).catch(abort);
  const { promise: answered, resolve, reject } = Promise.withResolvers<HeadersEvent>();
  stream.once('response', (...received: HeadersEvent) => resolve(received));
  // Call read(0), because a stream that is reset with NO_ERROR emits 'close' only after it has been read.
  stream.once('close', () => reject(interimError ?? (isRefused() ? unprocessed(failure()) : failure()))).read(0);
  const giveUp = (): void => {
    reject(outage?.reason);
    abort();
  };
  if (!isUpload(request)) outage?.addEventListener('abort', giveUp);
  const event = await answered.finally(() => outage?.removeEventListener('abort', giveUp));
  const isBodiless = (event[1] & constants.NGHTTP2_FLAG_END_STREAM) !== 0;
  const release = (): Promise<void> => {
    if (!stream.closed) abort();
    else stream.destroy();
    return Promise.resolve();
  };
  return { ...toResponseHead(...event), body: isBodiless || method === 'HEAD' ? undefined : responseBody, release };
}

type HeadersEvent = [headers: IncomingHttpHeaders, flags: number, rawHeaders?: readonly string[]];

function toResponseHead(...[headers, , rawHeaders = []]: HeadersEvent): ResponseHead {
  return { status: Number(headers[':status']), reason: undefined, headers: fromRawHeaders(rawHeaders) };
}

async function sendBody(stream: ClientHttp2Stream, body: HttpBody): Promise<void> {
  for await (const chunk of body.chunks) if (stream.closed || !(await writeChunk(stream, chunk))) return;
  sendHttp2Trailers(stream, body.trailers());
}

function unprocessed({ failure, message }: ForwardingError): UnprocessedError {
  return new UnprocessedError(failure, message);
}

function connectionLost({ transport }: Connection): ForwardingError {
  return (
    findConnectionFailure(transport) ?? new ForwardingError('reset', 'the HTTP/2 connection to the server was lost')
  );
}
