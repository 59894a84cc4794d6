import type { ClientHttp2Session, ClientHttp2Stream } from 'node:http2';
import type { TLSSocket } from 'node:tls';
import { Metadata, status as Status } from '@grpc/grpc-js';
import type { Client, ClientDuplexStream, MethodDefinition, StatusObject } from '@grpc/grpc-js';
import { UNANSWERED, assert, errorMessage, toPrintableAscii, parseJson, readExplanation } from '@xylem/base';
import { toConnectError, ConnectError, connectTimeoutError, serverClosedError, stopKeepalives } from '@xylem/net';
import { UNKNOWN_PEER, HTTP2_PROTOCOL, openMutualTls } from '@xylem/connection';
import type { StreamPeer } from '@xylem/connection';
import type { GrpcChannelOptions, ConnectionLoss, StreamEnd } from './types.ts';
import { ArrivalWatch } from './arrivals.ts';
import type { ArrivalListener } from './arrivals.ts';
import { createClientOnSocket, startSession } from './client.ts';
import { EXPLANATION_TRAILER, REASON_TRAILER, StatusError } from './errors.ts';
import { MessageStream } from './message-stream.ts';
import type { StreamCodec, StreamTransport } from './message-stream.ts';
import { channelGrpcOptions, DEFAULTS } from './options.ts';
import { Uploads } from './uploads.ts';

/**
 * Tells the server how long the client will wait for a unary call. Unlike `grpc-timeout`, this header does not make the
 * server cancel the call.
 */
export const TIMEOUT_HEADER = 'xylem-timeout-ms';

const unchanged = (bytes: Buffer): Buffer => bytes;
const CLOSED = 'the channel is closed';
const MAX_REASON = 256;

/** A gRPC client channel with one dedicated connection. It never reconnects. */
export class GrpcChannel {
  /** Resolves when an established connection is lost, or on `close()`. */
  readonly lost: Promise<ConnectionLoss>;
  readonly #options: GrpcChannelOptions;
  readonly #lost = Promise.withResolvers<ConnectionLoss>();
  readonly #closing = new AbortController();
  #connecting: Promise<void> | undefined;
  #open: { readonly socket: TLSSocket; readonly client: Client } | undefined;
  #peer: StreamPeer | undefined;
  #uploads: Uploads | undefined;
  /** The first error of the socket. */
  #failure: Error | undefined;
  #hasGoaway = false;

  constructor(options: GrpcChannelOptions) {
    this.#options = options;
    this.lost = this.#lost.promise;
  }

  /** The verified identity of the server, or undefined until the channel is connected. */
  get peer(): StreamPeer | undefined {
    return this.#peer;
  }

  /** Connects to the server. On failure, closes the channel and rejects with a ConnectError. */
  connect(): Promise<void> {
    this.#connecting ??= this.#connect().catch((error: unknown) => {
      this.close();
      throw error;
    });
    return this.#connecting;
  }

  async #connect(): Promise<void> {
    const { timeoutMs = DEFAULTS.connectTimeoutMs, serverName } = this.#options;
    const { signal } = this.#closing;
    const deadline = performance.now() + timeoutMs;
    const { socket, peer } = await openMutualTls({ ...this.#options, timeoutMs, signal }, HTTP2_PROTOCOL);
    const client = createClientOnSocket(socket, channelGrpcOptions(this.#options, serverName ?? peer.address));
    this.#open = { socket, client };
    socket.on('error', (error: Error) => (this.#failure ??= error));
    if (signal.aborted) throw new ConnectError('http2', peer.address, CLOSED);
    if (socket.alpnProtocol !== HTTP2_PROTOCOL)
      throw new ConnectError('tls', peer.address, 'the server does not support gRPC');
    const late = setTimeout(
      () => socket.destroy(connectTimeoutError(peer.address, 'http2')),
      Math.max(0, deadline - performance.now()),
    );
    const session = await startSession(client);
    clearTimeout(late);
    if (session === undefined) throw toConnectError('http2', peer.address, this.#failure ?? serverClosedError());
    this.#peer = peer;
    this.#uploads = new Uploads(session);
    this.#watch(session, socket);
  }

  #watch(session: ClientHttp2Session, socket: TLSSocket): void {
    const goaway = (reason = ''): void => {
      this.#hasGoaway = true;
      const detail =
        reason === '' ? 'the server is not accepting new streams' : `the server is closing the connection: ${reason}`;
      this.#lost.resolve({ kind: 'goaway', detail });
    };
    session.once('goaway', (_code, _stream, reason?: Buffer) =>
      goaway(toPrintableAscii(String(reason ?? ''), MAX_REASON)),
    );
    // Handle a GOAWAY that arrived together with the settings, before the listener was added.
    if (session.closed) goaway();
    session.once('close', () => {
      this.#lost.resolve({ kind: 'broken', detail: this.#failure?.message ?? 'the connection was closed by the peer' });
      // grpc-js keeps timers for a client that is not closed.
      this.close();
    });
    // Close the connection on a pushed stream or ORIGIN frame, which Node would retain without limit. nghttp2 already
    // limits floods of frames that need a reply.
    const unasked = (): void => void socket.destroy(new Error('the server sent HTTP/2 frames that gRPC does not use'));
    // A pushed stream receives its socket's errors and would crash the process without a listener.
    session.on('stream', (pushed: ClientHttp2Stream) => pushed.on('error', () => undefined));
    session.on('stream', unasked).on('origin', unasked);
    // After GOAWAY and the last call, Node half-closes and would wait forever for the server to close.
    socket.once('finish', () => socket.destroy());
  }

  /** Opens a stream. Call it after `connect()` has settled. On a closed channel, the stream fails immediately. */
  stream<Out, In>(
    method: MethodDefinition<Out, In>,
    metadata?: Readonly<Record<string, string>>,
  ): MessageStream<Out, In> {
    const codec: StreamCodec<Out, In> = {
      encode: method.requestSerialize,
      decode: method.responseDeserialize,
      maxMessageBytes: this.#options.maxMessageBytes ?? DEFAULTS.maxMessageBytes,
      queueLimitBytes: DEFAULTS.queueLimitBytes,
    };
    if (this.#closing.signal.aborted) return new MessageStream(CLOSED_TRANSPORT, codec);
    assert(
      this.#open !== undefined && this.#peer !== undefined,
      `cannot open ${method.path} before the channel is connected`,
    );
    return new MessageStream(createClientTransport(open(this.#open.client, method.path, metadata), this.#peer), codec);
  }

  /**
   * Makes a unary call, connecting first if necessary. Rejects with a StatusError, whose reason is `unanswered` if the
   * request was sent and no status came back. The deadline uses a local timer, because grpc-js deadlines are affected by
   * wall clock changes.
   */
  async unary<Request, Response>(
    { path, requestSerialize, responseDeserialize }: MethodDefinition<Request, Response>,
    request: Request,
    deadlineMs: number,
  ): Promise<Response> {
    await this.connect().catch((cause: unknown) => {
      throw new StatusError(Status.UNAVAILABLE, errorMessage(cause), { cause });
    });
    const client = this.#open?.client;
    if (client === undefined) throw new StatusError(Status.UNAVAILABLE, CLOSED);
    return new Promise((resolve, reject) => {
      const headers = new Metadata();
      headers.set(TIMEOUT_HEADER, String(Math.ceil(deadlineMs)));
      let silence: string | undefined;
      const serialize = (value: Request): Buffer => {
        const bytes = requestSerialize(value);
        if (!this.#hasGoaway) silence = UNANSWERED;
        return bytes;
      };
      const call = client.makeUnaryRequest(
        path,
        serialize,
        responseDeserialize,
        request,
        headers,
        (error, response) => {
          clearTimeout(timer);
          // A server refuses a unary call with a Trailers-Only response, which has a content type. A status that grpc-js
          // makes up for a lost connection has no metadata.
          const isAnswered = error?.metadata.get('content-type').length !== 0;
          const reason = isAnswered ? error?.metadata.get(REASON_TRAILER)[0]?.toString() : silence;
          const fields = error?.metadata.get(EXPLANATION_TRAILER)[0];
          const explanation = fields === undefined ? undefined : readExplanation(parseJson(String(fields)));
          if (error !== null)
            reject(new StatusError(error.code, explanation ?? error.details, { cause: error, reason }));
          else if (response === undefined) reject(new StatusError(Status.INTERNAL, 'no response'));
          else resolve(response);
        },
      );
      const timer = setTimeout(() => {
        reject(new StatusError(Status.DEADLINE_EXCEEDED, `no response within ${deadlineMs} ms`, { reason: silence }));
        call.cancel();
      }, deadlineMs);
    });
  }

  /**
   * Makes a unary call on a connected channel, for a request that may be large. The request is compressed, and the
   * channel's other calls take priority. The upload has no time limit as long as it makes progress. Rejects with a
   * StatusError.
   *
   * @param responseMs How long the server may take once it has the request.
   */
  async upload<Request, Response>(
    { path, requestSerialize, responseDeserialize }: MethodDefinition<Request, Response>,
    request: Request,
    responseMs: number,
  ): Promise<Response> {
    if (this.#open === undefined || this.#uploads === undefined) throw new StatusError(Status.UNAVAILABLE, CLOSED);
    return responseDeserialize(await this.#uploads.call(path, requestSerialize(request), responseMs));
  }

  /** Returns undefined if the channel is closed. */
  watchArrivals(listener: ArrivalListener): ArrivalWatch | undefined {
    return this.#open && new ArrivalWatch(this.#open.socket, listener);
  }

  /** Stops TCP keepalives and WebSocket pings. The caller must then detect a dead server itself. */
  stopKeepalives(): void {
    if (this.#open !== undefined) stopKeepalives(this.#open.socket);
  }

  /** Closes the channel immediately, failing its open streams. Closing it again has no effect. */
  close(): void {
    this.#closing.abort();
    this.#open?.socket.destroy();
    this.#open?.client.close();
    this.#open = undefined;
    this.#lost.resolve({ kind: 'closed', detail: 'closed locally' });
  }
}

function open(
  client: Client,
  path: string,
  headers: Readonly<Record<string, string>> = {},
): ClientDuplexStream<Buffer, Buffer> {
  const metadata = new Metadata();
  for (const [key, value] of Object.entries(headers)) metadata.set(key, value);
  const call = client.makeBidiStreamRequest(path, unchanged, unchanged, metadata);
  // Failures are also reported by 'status', but an unhandled 'error' event would crash the process.
  call.on('error', () => undefined);
  // Defer cancellation. If a call is cancelled in the tick that opened it, grpc-js 1.14.7 reports it as ended but
  // still opens the HTTP/2 stream, which then leaks.
  const cancel = call.cancel.bind(call);
  call.cancel = () => void setImmediate(cancel);
  return call;
}

function createClientTransport(call: ClientDuplexStream<Buffer, Buffer>, peer: StreamPeer): StreamTransport {
  return {
    duplex: call,
    peer,
    write: (bytes, written) => void call.write(bytes, written),
    end: () => call.end(),
    cancel: () => call.cancel(),
    onClosed: (listener) => {
      // grpc-js emits 'status' exactly once, after all preceding messages.
      call.once('status', (status: StatusObject) => listener(toStreamEnd(status)));
    },
  };
}

/** The transport of streams that are opened on a closed channel. */
const CLOSED_TRANSPORT: StreamTransport = {
  duplex: { readableEnded: true, read: () => null, on: () => undefined, once: () => undefined },
  peer: UNKNOWN_PEER,
  write: () => undefined,
  end: () => undefined,
  cancel: () => undefined,
  onClosed: (listener) => process.nextTick(listener, { kind: 'failed', code: Status.UNAVAILABLE, detail: CLOSED }),
};

function toStreamEnd(status: Pick<StatusObject, 'code' | 'details'>): StreamEnd {
  if (status.code === Status.OK) return { kind: 'ended' };
  return { kind: 'failed', code: status.code, detail: status.details };
}
