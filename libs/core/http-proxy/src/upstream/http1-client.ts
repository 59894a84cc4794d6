import type { Duplex } from 'node:stream';
import { ForwardingError } from '../forwarding-error.ts';
import { formatHeaderBlock, headerValues, isEventStream } from '../headers.ts';
import type { HeaderField } from '../headers.ts';
import { writeChunk } from '../streams.ts';
import type { HttpBody, ResponseHead, UpstreamRequest, UpstreamResponse, UpstreamRoute } from '../types.ts';
import { BLOCKED_MS, Http1ConnectionPool } from './connection-pool.ts';
import type { ServerState } from './connection-pool.ts';
import type { ConnectionNeed, PooledConnection } from './pooled-connection.ts';
import { ResponseReader } from './response-reader.ts';
import { isUpload } from './uploads.ts';

const SWEEP_MS = 250;
/** Methods for which some servers do not read the body, and would parse it as the next request on the connection. */
const USUALLY_BODILESS: ReadonlySet<string> = new Set(['GET', 'HEAD', 'OPTIONS', 'TRACE']);

/** Sends requests over HTTP/1.1. It writes the target and headers exactly as they are given. */
export class Http1UpstreamClient {
  readonly #servers = new Map<string, ServerState>();
  #sweeping: NodeJS.Timeout | undefined;
  #isClosed = false;

  /** Resolves when the head of the final response has arrived. */
  async send(route: UpstreamRoute, request: UpstreamRequest): Promise<UpstreamResponse> {
    let need: ConnectionNeed = request.isRepeatable || request.isConnectionBound ? 'any' : 'fresh';
    for (;;) {
      const pool = this.#poolOf(route);
      const connection = await pool.acquire(route, request, need);
      route.onSend?.(connection.transport);
      const reader = new ResponseReader(connection.stream);
      // A browser also repeats a request if the server closes a connection just as it is reused. In place of an extra
      // connection, the browser would have reused one.
      const { isAnswered, wasIdle, isExtra } = connection;
      const wasReused = isAnswered || wasIdle;
      const mayRepeat = request.isRepeatable && need !== 'unused' && (wasReused || isExtra);
      need = wasReused ? 'unused' : 'fresh';
      try {
        const response = await exchange(request, pool, connection, reader);
        // Some servers announce their idle timeout with status 408.
        if (response.status !== 408 || !mayRepeat) return response;
        await response.release();
      } catch (error) {
        const isUnanswered = !reader.hasReceived && !request.signal.aborted;
        if (isUnanswered) pool.failed(connection, error);
        pool.release(connection, false);
        if (!mayRepeat || !isUnanswered) throw error;
      }
    }
  }

  /** Closes the idle connections. Those in use are closed after their requests. */
  close(): void {
    this.#isClosed = true;
    this.#sweep();
  }

  #poolOf({ poolKey, serverKey = poolKey }: UpstreamRoute): Http1ConnectionPool {
    const server: ServerState = this.#servers.get(serverKey) ?? { pools: new Map(), idle: new Map(), smallUntil: 0 };
    const pool = server.pools.get(poolKey) ?? new Http1ConnectionPool(server);
    this.#servers.set(serverKey, server);
    server.pools.set(poolKey, pool);
    this.#sweeping ??= setInterval(() => this.#sweep(), SWEEP_MS).unref();
    return pool;
  }

  #sweep(): void {
    for (const [serverKey, { pools, smallUntil }] of this.#servers) {
      const isBlocked = [...pools.values()].some((pool) => pool.isBlocked);
      for (const [poolKey, pool] of pools) {
        pool.sweep(this.#isClosed ? 0 : isBlocked ? BLOCKED_MS : Infinity);
        if (pool.isEmpty) pools.delete(poolKey);
      }
      if (pools.size === 0 && smallUntil < performance.now()) this.#servers.delete(serverKey);
    }
    if (this.#servers.size > 0) return;
    clearInterval(this.#sweeping);
    this.#sweeping = undefined;
  }
}

/** Sends one request. If it rejects, the connection is closed, and the caller must release it. */
async function exchange(
  request: UpstreamRequest,
  pool: Http1ConnectionPool,
  connection: PooledConnection,
  reader: ResponseReader,
): Promise<UpstreamResponse> {
  const [{ signal, body, method }, { stream }, { outage }] = [request, connection, connection.transport];
  const abort = (): void => void stream.destroy();
  signal.addEventListener('abort', abort);
  const giveUp = (): void => {
    if (!reader.hasReceived && !isUpload(request) && outage?.reason instanceof Error) stream.destroy(outage.reason);
  };
  outage?.addEventListener('abort', giveUp);
  try {
    signal.throwIfAborted();
    const isChunked = body !== undefined && headerValues(request.headers, 'content-length').length === 0;
    const mustClose = body !== undefined && USUALLY_BODILESS.has(method);
    stream.write(formatRequestHead(request, isChunked, mustClose), 'latin1');
    let isSent = body === undefined;
    const upload = body && sendBody(stream, body, isChunked).then((isWhole) => void (isSent = isWhole), abort);
    const head = await readFinalHead(reader, request);
    pool.answered(connection, head.status, isEventStream(head.headers));
    if (head.status === 101) {
      await upload;
      signal.removeEventListener('abort', abort);
      pool.release(connection, false);
      return { ...head, body: undefined, tunnel: reader.detach(), release: () => Promise.resolve() };
    }
    const wasSentFirst = isSent;
    const release = async (): Promise<void> => {
      // If the server reported success before the request body was fully sent, finish the upload. After any other
      // response, do not wait for the upload.
      if (reader.isReusable && head.status < 300) await upload;
      signal.removeEventListener('abort', abort);
      const isReusable = reader.isReusable && wasSentFirst && !mustClose && request.upgrade === undefined;
      if (isSent && !wasSentFirst) stream.end(abort);
      else if (!isSent || !reader.isComplete) abort();
      else if (!isReusable) connection.close();
      pool.release(connection, isReusable);
    };
    return { ...head, ...reader.openBody(method, head), release };
  } catch (error) {
    signal.removeEventListener('abort', abort);
    abort();
    throw error;
  } finally {
    outage?.removeEventListener('abort', giveUp);
  }
}

function formatRequestHead(request: UpstreamRequest, isChunked: boolean, mustClose: boolean): string {
  const { method, target, headers, upgrade, acceptsTrailers } = request;
  const options = [upgrade !== undefined && 'Upgrade', acceptsTrailers && 'TE', mustClose && 'close'].filter(Boolean);
  const own: HeaderField[] = [];
  if (isChunked) own.push(['Transfer-Encoding', 'chunked']);
  if (upgrade !== undefined) own.push(['Upgrade', upgrade]);
  if (acceptsTrailers) own.push(['TE', 'trailers']);
  if (options.length > 0) own.push(['Connection', options.join(', ')]);
  return `${method} ${target} HTTP/1.1\r\n${formatHeaderBlock([...headers, ...own])}`;
}

/** Resolves with false if the server closed the connection first. Rejects if the client's body is cut off. */
async function sendBody(stream: Duplex, body: HttpBody, isChunked: boolean): Promise<boolean> {
  for await (const chunk of body.chunks) {
    const framed = isChunked
      ? Buffer.concat([Buffer.from(`${chunk.length.toString(16)}\r\n`), chunk, Buffer.from('\r\n')])
      : chunk;
    if (stream.writableEnded || !(await writeChunk(stream, framed))) return false;
  }
  if (isChunked && stream.writable) stream.write(`0\r\n${formatHeaderBlock(body.trailers())}`, 'latin1');
  return stream.writable;
}

async function readFinalHead(reader: ResponseReader, { upgrade, onInterim }: UpstreamRequest): Promise<ResponseHead> {
  for (;;) {
    const head = await reader.readHead();
    if (head.status === 101 && upgrade === undefined)
      throw new ForwardingError(
        'unexpected-upgrade',
        'the server switched protocols, which the client did not request',
      );
    if (head.status === 101 || head.status >= 200) return head;
    onInterim(head);
  }
}
