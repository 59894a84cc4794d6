import assert from 'node:assert/strict';
import { GrpcChannel } from '@xylem/grpc';
import type { MessageStream, StreamEnd } from '@xylem/grpc';
import type { TlsSource } from '@xylem/pki';
import { PROMPT_MS } from '@xylem/testkit/deadlines';
import { RegistryService } from '@xylem/wire/registry';
import type { registry } from '@xylem/wire/registry';

type Kind = NonNullable<registry.SessionResponse['kind']>;
type Case = Kind['$case'];
type Values = { readonly [K in Kind as K['$case']]: K['value'] };

const MAX_MESSAGE_BYTES = 4 * 1024 * 1024;

export interface ProxyOptions {
  readonly port: number;
  readonly tls: TlsSource;
  readonly proxy: string;
  readonly nonce: string;
  readonly hello?: Partial<registry.ProxyHello>;
}

/** A minimal root proxy for session tests. It sends requests and waits for matching responses. */
export class ProxyClient {
  readonly received: Kind[] = [];
  readonly closed: Promise<StreamEnd>;
  readonly #channel: GrpcChannel;
  readonly #stream: MessageStream<registry.SessionRequest, registry.SessionResponse>;
  readonly #waiting = new Set<() => void>();
  #ended = false;
  #request = 0n;
  #sequence = 0n;
  #beat: NodeJS.Timeout | undefined;

  static async open(options: ProxyOptions): Promise<ProxyClient> {
    const channel = new GrpcChannel({
      address: `127.0.0.1:${options.port}`,
      tls: options.tls,
      serverName: 'registry.xylem.internal',
      maxMessageBytes: MAX_MESSAGE_BYTES,
    });
    // The test detects this failure through the session stream, which fails too.
    await channel.connect().catch(() => undefined);
    return new ProxyClient(channel, options);
  }

  private constructor(channel: GrpcChannel, { proxy, nonce, hello }: ProxyOptions) {
    this.#channel = channel;
    this.#stream = this.#channel.stream(RegistryService.session);
    this.closed = this.#stream.closed;
    void this.#read();
    const common = {
      minVersion: 1,
      maxVersion: 1,
      software: 'test',
      incarnation: 0n,
      newestRevision: 0n,
    };
    const addresses = { peerAddress: '127.0.0.1:7201', tunnelAddress: '127.0.0.1:7200' };
    this.send({ $case: 'hello', value: { ...common, ...addresses, proxy, instanceNonce: nonce, ...hello } });
  }

  send(kind: NonNullable<registry.SessionRequest['kind']>): void {
    this.#stream.send({ kind });
  }

  heartbeat(): bigint {
    this.#sequence += 1n;
    this.send({ $case: 'heartbeat', value: { sequence: this.#sequence } });
    return this.#sequence;
  }

  /** Sends heartbeats until the client is closed. */
  beat(intervalMs: number): void {
    this.#beat = setInterval(() => this.heartbeat(), intervalMs);
  }

  async acquire(
    leaf: string,
    agent: string,
    nonce = `${leaf}-${agent}-${Math.random()}`,
  ): Promise<registry.AcquireResult> {
    const request = (this.#request += 1n);
    this.send({ $case: 'acquire', value: { request, leaf, agent, nonce, traceparent: '' } });
    return this.next('acquireResult', (result) => result.request === request);
  }

  async release(leaf: string, token: bigint): Promise<registry.ReleaseResult> {
    const request = (this.#request += 1n);
    this.send({ $case: 'release', value: { request, leaf, token } });
    return this.next('releaseResult', (result) => result.request === request);
  }

  async welcome(): Promise<registry.RegistryWelcome> {
    return this.next('welcome');
  }

  /** Resolves with the first matching message of this kind, including those already received. */
  async next<C extends Case>(wanted: C, passes: (value: Values[C]) => boolean = () => true): Promise<Values[C]> {
    const isWanted = (kind: { readonly $case: Case }): kind is { readonly $case: C; readonly value: Values[C] } =>
      kind.$case === wanted;
    return this.until(`${wanted} message`, () => {
      for (const kind of this.received) if (isWanted(kind) && passes(kind.value)) return kind.value;
      return undefined;
    });
  }

  /** Calls `find` after every message and resolves with its first defined result. */
  async until<T>(what: string, find: () => T | undefined): Promise<T> {
    const deadline = performance.now() + PROMPT_MS;
    for (;;) {
      const found = find();
      if (found !== undefined) return found;
      const seen = this.received.map((kind) => kind.$case).join(', ');
      assert.ok(!this.#ended, `the session ended before: ${what}; it had ${seen}`);
      assert.ok(performance.now() < deadline, `no ${what} within ${PROMPT_MS} ms; it had ${seen}`);
      await this.#changed(deadline - performance.now());
    }
  }

  /** Returns the last full view with later deltas applied, and asserts that the deltas are contiguous. */
  view(): {
    readonly members: ReadonlyMap<string, registry.Member>;
    readonly claims: ReadonlyMap<string, registry.Claim>;
    readonly revision: bigint;
  } {
    const members = new Map<string, registry.Member>();
    const claims = new Map<string, registry.Claim>();
    let revision = 0n;
    const key = (claim: registry.ClaimKey): string => `${claim.leaf}/${claim.proxy}`;
    for (const kind of this.received) {
      if (kind.$case === 'view') {
        members.clear();
        claims.clear();
        revision = kind.value.revision;
      } else if (kind.$case === 'viewDelta') {
        assert.equal(kind.value.from, revision, 'a delta leads on from what was there');
        for (const gone of kind.value.removedMembers) members.delete(gone);
        for (const gone of kind.value.removedClaims) claims.delete(key(gone));
        revision = kind.value.to;
      } else continue;
      for (const member of kind.value.members) members.set(member.proxy?.id ?? '', member);
      for (const claim of kind.value.claims) claims.set(key(claim), claim);
    }
    return { members, claims, revision };
  }

  /** Drops the connection to simulate a root proxy crash. */
  kill(): void {
    clearInterval(this.#beat);
    this.#channel.close();
  }

  async #read(): Promise<void> {
    for await (const message of this.#stream) {
      if (message.kind?.$case === 'confirm') this.send({ $case: 'confirmed', value: message.kind.value });
      else if (message.kind !== undefined) this.received.push(message.kind);
      this.#wake();
    }
    this.#ended = true;
    this.#wake();
  }

  #wake(): void {
    for (const wake of [...this.#waiting]) wake();
    this.#waiting.clear();
  }

  async #changed(limitMs: number): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    const timer = setTimeout(resolve, limitMs);
    this.#waiting.add(resolve);
    await promise;
    clearTimeout(timer);
  }
}
