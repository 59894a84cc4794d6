import type { MethodDefinition } from '@grpc/grpc-js';
import { messageOf } from '@xylem/base';
import { createChannel } from '@xylem/grpc';
import type { GrpcChannel, MessageStream } from '@xylem/grpc';
import type { TlsSource } from '@xylem/trust';
import { RegistryService } from '@xylem/wire/registry';
import type { registry as wire } from '@xylem/wire/registry';

export interface SessionListener {
  message(message: wire.SessionResponse): void;
  /** Exactly once, the last call. */
  ended(detail: string): void;
}

/** A whole view of a large deployment has to fit into one message. */
const MAX_MESSAGE_BYTES = 16 * 1_024 * 1_024;
const CONNECT_TIMEOUT_MS = 4_000;
/** Claims wait so long for others: a registry reads, records and answers many for little more than one. Agents do not wait for that. */
const GATHER_MS = 50;
/** How long what was said last may take to leave. */
const CLOSE_GRACE_MS = 500;

/** One session with one registry replica, on a connection of its own. */
export class RegistrySession {
  readonly #channel: GrpcChannel;
  readonly #listener: SessionListener;
  #stream: MessageStream<wire.SessionRequest, wire.SessionResponse> | undefined;
  readonly #claims: NonNullable<wire.SessionRequest['kind']>[] = [];
  #gathering: NodeJS.Timeout | undefined;
  #over = false;

  constructor(address: string, domain: string, tls: TlsSource, hello: wire.ProxyHello, listener: SessionListener) {
    this.#listener = listener;
    this.#channel = createChannel({
      address,
      tls,
      serverName: `registry.${domain}`,
      connectTimeoutMs: CONNECT_TIMEOUT_MS,
      maxMessageBytes: MAX_MESSAGE_BYTES,
    });
    void this.#run(hello);
  }

  /** Dropped when the session is not up: its end is told, and the core asks again. */
  send(kind: NonNullable<wire.SessionRequest['kind']>): void {
    this.#sendClaims();
    this.#stream?.send({ kind });
  }

  /** As `send`, soon. */
  sendClaim(kind: Extract<wire.SessionRequest['kind'], { $case: 'acquire' | 'release' }>): void {
    this.#claims.push(kind);
    this.#gathering ??= setTimeout(() => this.#sendClaims(), GATHER_MS);
  }

  #sendClaims(): void {
    clearTimeout(this.#gathering);
    this.#gathering = undefined;
    for (const kind of this.#claims.splice(0)) this.#stream?.send({ kind });
  }

  /** One request beside the session. Rejects with a StatusError. */
  unary<Request, Response>(
    method: MethodDefinition<Request, Response>,
    request: Request,
    deadlineMs: number,
  ): Promise<Response> {
    return this.#channel.unary(method, request, deadlineMs);
  }

  /** Ends in order; nothing is told of it. */
  close(): void {
    if (this.#over) return;
    this.#over = true;
    this.#sendClaims();
    this.#stream?.end();
    setTimeout(() => this.#channel.close(), this.#stream === undefined ? 0 : CLOSE_GRACE_MS);
  }

  async #run(hello: wire.ProxyHello): Promise<void> {
    try {
      await this.#channel.connect();
    } catch (error) {
      return this.#ended(messageOf(error));
    }
    if (this.#over) return;
    const stream: MessageStream<wire.SessionRequest, wire.SessionResponse> = this.#channel.stream(
      RegistryService.session,
    );
    this.#stream = stream;
    stream.send({ kind: { $case: 'hello', value: hello } });
    for await (const message of stream) {
      if (!this.#over) this.#listener.message(message);
    }
    const end = await stream.closed;
    this.#ended(end.kind === 'ended' ? 'the registry ended the session' : end.detail);
  }

  #ended(detail: string): void {
    if (this.#over) return;
    this.#over = true;
    this.#channel.close();
    this.#listener.ended(detail);
  }
}
