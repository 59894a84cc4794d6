import { setImmediate as yieldToEventLoop } from 'node:timers/promises';
import type { MethodDefinition } from '@grpc/grpc-js';
import type { RegistryHello, ProxySession, SessionRequest } from '@xylem/discovery';
import { errorMessage } from '@xylem/base';
import type { StreamPeer } from '@xylem/connection';
import { GrpcChannel } from '@xylem/grpc';
import type { MessageStream } from '@xylem/grpc';
import { ConnectError, withDeadline } from '@xylem/net';
import type { TransportSelector } from '@xylem/net';
import { systemResolver } from '@xylem/net/resolve';
import type { TlsSource } from '@xylem/pki';
import { health } from '@xylem/wire';
import { RegistryService } from '@xylem/wire/registry';
import type { registry as wire } from '@xylem/wire/registry';
import { CAPABILITIES } from '@xylem/policy';
import { now } from '@xylem/proxy/clock';
import type { ProxyRecorder } from '../telemetry/recorder.ts';
import { GroupUpdateAssembler } from './group-updates.ts';

/** Maximum message size, which must fit the full view of a large deployment. */
const MAX_MESSAGE_BYTES = 16 * 1_024 * 1_024;
const CONNECT_TIMEOUT_MS = 4_000;
/**
 * Claims are batched for this long, because a batch costs the registry little more than one claim. This does not delay
 * agents.
 */
const GATHER_MS = 50;
/** Time allowed for the final messages to be sent on close. */
const CLOSE_GRACE_MS = 500;
/** A registry that sent a message this recently needs no health check. */
const FRESH_MS = 100;

interface RegistrySessionOptions {
  /** Addresses as host:port. The session is with the first registry that responds. */
  readonly addresses: readonly string[];
  readonly transport: TransportSelector | undefined;
  readonly serverName: string;
  readonly tls: TlsSource & { trustChanged(generation: number): void };
  readonly recorder: ProxyRecorder;
  readonly isReplica: boolean;
}

/** A session with one registry replica, on a dedicated connection. */
export class RegistrySession implements ProxySession {
  readonly #addresses: readonly string[];
  /** The addresses whose handshake succeeded. The first one carries the session. */
  readonly #reached: string[] = [];
  readonly #channel: GrpcChannel;
  readonly #recorder: ProxyRecorder;
  readonly #isReplica: boolean;
  readonly #tls: RegistrySessionOptions['tls'];
  #stream: MessageStream<wire.SessionRequest, wire.SessionResponse> | undefined;
  readonly #claims: NonNullable<wire.SessionRequest['kind']>[] = [];
  #gathering: NodeJS.Timeout | undefined;
  #over = false;
  #heardAt = -Infinity;
  #check: Promise<boolean> | undefined;
  #abortedWith: string | undefined;

  constructor({ addresses, transport, serverName, tls, recorder, isReplica }: RegistrySessionOptions) {
    this.#addresses = addresses;
    this.#recorder = recorder;
    this.#isReplica = isReplica;
    this.#tls = tls;
    this.#channel = new GrpcChannel({
      address: addresses,
      resolve: systemResolver,
      transport,
      onConnected: (address) => void this.#reached.push(address),
      tls,
      serverName,
      timeoutMs: CONNECT_TIMEOUT_MS,
      maxMessageBytes: MAX_MESSAGE_BYTES,
    });
  }

  /** Registry address as host:port. */
  get registry(): string {
    return this.#reached[0] ?? this.#addresses[0] ?? '';
  }

  /** The registry, as identified by its certificate. */
  get peer(): StreamPeer | undefined {
    return this.#channel.peer;
  }

  get isOpen(): boolean {
    return !this.#over && this.#abortedWith === undefined;
  }

  /** Sends a message, or drops it if the session is down. The state machine resends it after the session ends. */
  send(message: Exclude<SessionRequest, { type: 'hello' }>): void {
    switch (message.type) {
      case 'recordClaim': {
        const traceparent = this.#recorder.claimRequested(message);
        return this.#gather({ $case: 'acquire', value: { ...message, request: BigInt(message.request), traceparent } });
      }
      case 'releaseClaim':
        this.#recorder.claimRequested(message);
        return this.#gather({ $case: 'release', value: { ...message, request: BigInt(message.request) } });
      case 'heartbeat':
        return this.#sendNow({ $case: 'heartbeat', value: message });
      case 'drain':
      case 'leave':
        return this.#sendNow({ $case: message.type, value: {} });
    }
  }

  confirm(confirmation: wire.Confirmation): void {
    this.#sendNow({ $case: 'confirmed', value: confirmation });
  }

  #sendNow(kind: NonNullable<wire.SessionRequest['kind']>): void {
    this.#sendClaims();
    this.#stream?.send({ kind });
  }

  #gather(kind: NonNullable<wire.SessionRequest['kind']>): void {
    this.#claims.push(kind);
    this.#gathering ??= setTimeout(() => this.#sendClaims(), GATHER_MS);
  }

  #sendClaims(): void {
    clearTimeout(this.#gathering);
    this.#gathering = undefined;
    for (const kind of this.#claims.splice(0)) this.#stream?.send({ kind });
  }

  /** Makes a unary call on the session's connection. Rejects with a StatusError. */
  unary<Request, Response>(
    method: MethodDefinition<Request, Response>,
    request: Request,
    deadlineMs: number,
  ): Promise<Response> {
    return this.#channel.unary(method, request, deadlineMs);
  }

  /**
   * Resolves to false if the registry sends nothing for `withinMs`, despite a health check. Concurrent callers share
   * one check.
   */
  async responds(withinMs: number): Promise<boolean> {
    if (now() - this.#heardAt < FRESH_MS) return true;
    this.#check ??= this.#checkHealth(withinMs).finally(() => (this.#check = undefined));
    return this.#check;
  }

  async #checkHealth(withinMs: number): Promise<boolean> {
    const askedAt = now();
    const heard = (): void => void (this.#heardAt = now());
    const answered = this.#channel.unary(health.HealthService.check, { service: '' }, 2 * withinMs);
    await withDeadline(
      answered.then(heard, () => undefined),
      withinMs,
    );
    // The timeout may be due to a stall of this process. Process pending I/O first, in case the response has arrived.
    if (this.#heardAt < askedAt) await yieldToEventLoop();
    return this.#heardAt >= askedAt;
  }

  /** Ends the session as if its connection had failed. */
  abort(detail: string): void {
    this.#abortedWith ??= detail;
    this.#channel.close();
  }

  /** Closes the session gracefully without reporting a failure. */
  close(): void {
    if (this.#over) return;
    this.#over = true;
    this.#sendClaims();
    this.#stream?.end();
    setTimeout(() => this.#channel.close(), this.#stream === undefined ? 0 : CLOSE_GRACE_MS);
  }

  /** Connects and reads until the session ends. Resolves to the reason, or to undefined after `close`. */
  async run(
    hello: RegistryHello & Pick<wire.ProxyHello, 'checkpoint'>,
    received: (message: wire.SessionResponse) => void,
  ): Promise<string | undefined> {
    try {
      await this.#channel.connect();
    } catch (error) {
      // The CA may have been rotated while this root proxy was offline. Renewing the certificate also fetches the new
      // CA.
      if (error instanceof ConnectError && error.reason === 'untrusted-ca') this.#tls.trustChanged(Infinity);
      return this.#ended(errorMessage(error));
    }
    if (this.#over) return undefined;
    const stream: MessageStream<wire.SessionRequest, wire.SessionResponse> = this.#channel.stream(
      RegistryService.session,
    );
    this.#stream = stream;
    const offers = { capabilities: { names: [...CAPABILITIES] }, answersApiCalls: true, confirmsChanges: true };
    const value = { ...hello, ...offers, readsGroupUpdates: true, isReplica: this.#isReplica };
    stream.send({ kind: { $case: 'hello', value } });
    const groups = new GroupUpdateAssembler();
    for await (const message of stream) {
      this.#heardAt = now();
      const complete = groups.receive(message);
      // Many large updates can arrive at once, and the stream decodes each when it is read.
      if (complete === undefined) await yieldToEventLoop();
      else if (!this.#over) received(complete);
    }
    const end = await stream.closed;
    return this.#ended(end.kind === 'ended' ? 'the registry ended the session' : end.detail);
  }

  #ended(detail: string): string | undefined {
    if (this.#over) return undefined;
    this.#over = true;
    this.#channel.close();
    return this.#abortedWith ?? detail;
  }
}
