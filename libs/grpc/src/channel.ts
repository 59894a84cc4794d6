import { Metadata, status as Status } from '@grpc/grpc-js';
import type { ClientDuplexStream, MethodDefinition, StatusObject } from '@grpc/grpc-js';
import { ConnectError, formatHostPort, readHostPort, resolveHost } from '@xylem/connection';
import type { HostPort } from '@xylem/connection';
import { isIP } from 'node:net';
import type { ChannelOptions, ConnectionLoss, StreamEnd, StreamPeer } from './api.ts';
import { abandon, establish, prepareAttempt } from './attempt.ts';
import type { Attempt } from './attempt.ts';
import { StatusError } from './errors.ts';
import { MessageStream } from './message-stream.ts';
import type { StreamCodec, StreamSide } from './message-stream.ts';
import { DEFAULTS } from './options.ts';
import { SessionPeer } from './session-peer.ts';
import { callUnary } from './unary-call.ts';
import { guardJsStreams } from './js-stream-guard.ts';

const unchanged = (bytes: Buffer): Buffer => bytes;
const CLOSED = 'the channel is closed';

/** One connection of its own (never shared with another channel), made at the first call or `connect()`. */
export class GrpcChannel {
  /** Resolves once, when a connection that was made goes, or on `close()`. */
  readonly lost: Promise<ConnectionLoss>;
  readonly #options: ChannelOptions;
  readonly #addresses: readonly HostPort[];
  readonly #timeoutMs: number;
  readonly #lost = Promise.withResolvers<ConnectionLoss>();
  /** The newest attempt, made or not. */
  #dialling: Attempt | undefined;
  /** The attempt that calls use. */
  #attempt: Attempt | undefined;
  #connecting: Promise<void> | undefined;
  #closed = false;

  /** @throws Error when an address is malformed. */
  constructor(options: ChannelOptions) {
    guardJsStreams();
    const { address } = options;
    this.#options = options;
    this.#addresses = (typeof address === 'string' ? address.split(',') : address).map(readHostPort);
    if (this.#addresses.length === 0) throw new Error('a channel needs at least one address');
    this.#timeoutMs = options.connectTimeoutMs ?? DEFAULTS.connectTimeoutMs;
    this.lost = this.#lost.promise;
  }

  /** The verified server; undefined until connected. */
  get peer(): StreamPeer | undefined {
    return this.#attempt?.connection.peer;
  }

  /** Resolves when connected. Rejects with a ConnectError whose `stage` says how far it came; the channel is then closed. */
  connect(): Promise<void> {
    if (this.#closed) return Promise.reject(new ConnectError('tcp', this.#name(), CLOSED));
    this.#connecting ??= this.#connect();
    return this.#connecting;
  }

  /** Tries every address of every host in turn, so that there is never more than one connection. */
  async #connect(): Promise<void> {
    const { proxy, resolve } = this.#options;
    let failure: ConnectError | undefined;
    for (const address of this.#addresses) {
      // Through a proxy the connection is made to that, and it knows the way from there.
      const first = proxy ?? address;
      const hosts = await resolveHost(first, resolve, AbortSignal.timeout(this.#timeoutMs)).catch(failureOf);
      if (hosts instanceof ConnectError) {
        failure = hosts;
        continue;
      }
      for (const host of hosts) {
        if (this.#closed) break;
        const attempt = this.#prepare(address, nameOf({ host, port: first.port }));
        failure = await this.#establish(attempt);
        if (failure === undefined) return;
        abandon(attempt);
      }
    }
    this.close();
    throw failure ?? new ConnectError('tcp', this.#name(), CLOSED);
  }

  #prepare(address: HostPort, target: string): Attempt {
    const attempt: Attempt = prepareAttempt({
      channel: this.#options,
      address: formatHostPort(address),
      target,
      host: address.host,
      onLost: (loss) => this.#lostConnection(attempt, loss),
    });
    this.#dialling = attempt;
    return attempt;
  }

  #lostConnection(attempt: Attempt, loss: ConnectionLoss): void {
    if (attempt !== this.#dialling) return;
    this.#lost.resolve(loss);
    // grpc-js keeps timers for a client that is not closed.
    if (loss.kind === 'broken') this.close();
  }

  async #establish(attempt: Attempt): Promise<ConnectError | undefined> {
    const failure = await establish(attempt, this.#timeoutMs).then(() => undefined, failureOf);
    if (failure === undefined) this.#attempt = attempt;
    return failure;
  }

  /** The attempt to make a call on; undefined once the channel is closed, or while `connect()` is still at work. */
  #usable(): Attempt | undefined {
    if (this.#attempt === undefined && this.#connecting === undefined) this.#connectLazily();
    return this.#closed ? undefined : this.#attempt;
  }

  /** A call without `connect()`: grpc-js keeps it until the connection is made. */
  #connectLazily(): void {
    const [address] = this.#addresses;
    if (address === undefined || this.#closed) return;
    const attempt = this.#prepare(address, nameOf(this.#options.proxy ?? address));
    this.#attempt = attempt;
    this.#connecting = this.#establish(attempt).then((failure) => {
      if (failure === undefined) return;
      this.close();
      throw failure;
    });
    this.#connecting.catch(() => undefined);
  }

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
    const attempt = this.#usable();
    if (attempt === undefined) return new MessageStream(closedSide(this.#peer(), CLOSED), codec);
    const call = open(attempt, method.path, metadata);
    return new MessageStream(
      clientSide(call, () => this.#peer()),
      codec,
    );
  }

  /** One request, one answer. Rejects with a StatusError. */
  unary<Request, Response>(
    method: MethodDefinition<Request, Response>,
    request: Request,
    deadlineMs: number,
  ): Promise<Response> {
    const attempt = this.#usable();
    if (attempt === undefined) return Promise.reject(new StatusError(Status.UNAVAILABLE, CLOSED));
    return callUnary(attempt.client, method, request, deadlineMs);
  }

  /** Closes at once; streams end as failed. Idempotent. */
  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    if (this.#dialling !== undefined) abandon(this.#dialling);
    this.#lost.resolve({ kind: 'closed', detail: 'closed by us' });
  }

  #peer(): StreamPeer {
    return this.peer ?? new SessionPeer(undefined, this.#name());
  }

  #name(): string {
    return this.#addresses.map(formatHostPort).join(', ');
  }
}

function failureOf(error: unknown): ConnectError {
  if (error instanceof ConnectError) return error;
  throw error;
}

/** grpc-js' name of an address. */
function nameOf(address: HostPort): string {
  const scheme = { 0: 'dns', 4: 'ipv4', 6: 'ipv6' }[isIP(address.host)] ?? 'dns';
  return `${scheme}:${formatHostPort(address)}`;
}

function open(
  { client }: Attempt,
  path: string,
  headers: Readonly<Record<string, string>> = {},
): ClientDuplexStream<Buffer, Buffer> {
  const metadata = new Metadata();
  for (const [key, value] of Object.entries(headers)) metadata.set(key, value);
  const call = client.makeBidiStreamRequest(path, unchanged, unchanged, metadata);
  // Failure is told by 'status' as well; an 'error' that nobody listens to would end the process.
  call.on('error', () => undefined);
  // A cancel in the turn that opened the call overtakes the opening: grpc-js 1.14.7 then reports the end and opens the
  // HTTP/2 stream all the same, which nobody would ever close.
  const cancel = call.cancel.bind(call);
  call.cancel = () => void setImmediate(cancel);
  return call;
}

/** The client's side of a MessageStream. */
function clientSide(call: ClientDuplexStream<Buffer, Buffer>, peer: () => StreamPeer): StreamSide {
  let opening: Metadata | undefined;
  call.once('metadata', (metadata: Metadata) => {
    opening = metadata;
  });
  return {
    duplex: call,
    get peer() {
      return peer();
    },
    metadata: (key) => opening?.get(key)[0]?.toString(),
    write: (bytes, written) => void call.write(bytes, written),
    end: () => call.end(),
    cancel: () => call.cancel(),
    onClosed: (listener) => {
      // Always emitted exactly once, after the messages that came before it.
      call.once('status', (status: StatusObject) => listener(endOfStatus(status)));
    },
  };
}

/** A stream on a channel that is closed. */
function closedSide(peer: StreamPeer, detail: string): StreamSide {
  return {
    duplex: { readableEnded: true, read: () => null, on: () => undefined, once: () => undefined },
    peer,
    metadata: () => undefined,
    write: () => undefined,
    end: () => undefined,
    cancel: () => undefined,
    onClosed: (listener) => process.nextTick(listener, { kind: 'failed', code: Status.UNAVAILABLE, detail }),
  };
}

function endOfStatus(status: Pick<StatusObject, 'code' | 'details'>): StreamEnd {
  if (status.code === Status.OK) return { kind: 'ended' };
  return { kind: 'failed', code: status.code, detail: status.details };
}
