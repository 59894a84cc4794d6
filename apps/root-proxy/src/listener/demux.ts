import type { Socket } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { LANE_PROTOCOL, findTicket } from '@xylem/connection';
import { routeByServerName, serverNameFor } from '@xylem/discovery';
import type { HandshakeClass } from '@xylem/discovery';
import { MAX_CLIENT_HELLO_BYTES, peekClientHello, peek, startsLikeProxyHeader, WebSocketStream } from '@xylem/net';
import type { ClientHello, PeekResult, PeekStep } from '@xylem/net';
import { foldHostName, errorMessage } from '@xylem/base';
import type { ProxyId, PreAuthLimiter } from '@xylem/base';
import type { MtlsAcceptor } from './mtls-acceptor.ts';
import { turnAway } from './turn-away.ts';
import type { ProxyHttpServer } from '../http/server.ts';
import type { EnrolmentRelay } from '../peers/enrolment-relay.ts';
import { HOLD_ALERT, classifyHandshake, rejectWithTlsAlert } from '../net/handshake-limiter.ts';
import type { HandshakeLimiter } from '../net/handshake-limiter.ts';
import type { PeerRelays } from '../peers/relays.ts';
import { clientNetworkKey, extractHost } from '@xylem/proxy/net/clients';
import { TcpListener } from '../net/tcp-listener.ts';
import type { IncomingConnection } from '@xylem/proxy/net/clients';
import type { ConnectionRejectionCause } from '../telemetry/events.ts';
import type { Gateway } from '@xylem/proxy/feature';
import type { PublishedPorts } from '../published/ports.ts';
import type { TcpListenerOptions } from '../net/tcp-listener.ts';
import type { Uplink } from '../site-proxy/uplink.ts';

export interface PublicPortDemuxDeps {
  /** The value of `limits.clientTimeoutMs`. */
  readonly clientTimeoutMs?: number | undefined;
  readonly proxy: ProxyId;
  readonly domain: string;
  readonly limiter: PreAuthLimiter;
  /** Networks of balancers that send the PROXY protocol. */
  readonly balancers: readonly string[];
  /** Serves gRPC connections and lanes from agents and users. */
  readonly acceptor: MtlsAcceptor;
  readonly http: ProxyHttpServer;
  /** Serves the connections of `http.redirect`. */
  readonly redirect: (socket: Socket) => void;
  /** Serves clients that speak neither TLS nor HTTP, such as SSH clients. */
  readonly gateway: Gateway | undefined;
  readonly published: Pick<PublishedPorts, 'passThrough'>;
  readonly relays: PeerRelays;
  /** Set for a site proxy. It takes every connection but those of the site's agents and of the apps that are served here. */
  readonly uplink?: Pick<Uplink, 'pass'> | undefined;
  readonly enrolments: EnrolmentRelay;
  /** Returns the registries' enrolment addresses as host:port, in order of preference. */
  readonly enrolmentAddresses: () => readonly string[];
  readonly handshakes: HandshakeLimiter;
  readonly isMember: (proxy: ProxyId) => boolean;
  /** Whether this is a restored copy that must not take the agents and clients of its running original. */
  readonly isOnHold: () => boolean;
  /** Resolves once a registry has sent the policy, the apps and their certificates. */
  readonly firstUpdate: Promise<void>;
  readonly refused: (source: string, cause: ConnectionRejectionCause, detail: string) => void;
}

/** The ALPN protocol of ACME validation (RFC 8737). Registries answer the challenge. */
const ACME_PROTOCOL = 'acme-tls/1';
/** Clients send the ClientHello immediately, in one small write. */
const HELLO_LIMITS = { deadlineMs: 5_000, maxBytes: MAX_CLIENT_HELLO_BYTES } as const;
/** First byte of a TLS record that carries a handshake (RFC 8446, 5.1). No HTTP method starts with it. */
const TLS_HANDSHAKE = 0x16;
/** For this long after the start, connections wait for `firstUpdate`, without which they would be refused. */
const STARTING_MS = 3_000;
const NOT_FOR_WEBSOCKETS = 'the WebSocket transport carries only the TLS connections of agents and the CLI';

/** A TCP connection, or the stream inside a WebSocket. */
type PublicConnection = IncomingConnection<Socket | WebSocketStream>;

type FirstBytes =
  | ({ readonly kind: 'tls' } & ClientHello)
  | { readonly kind: 'plaintext' }
  | { readonly kind: 'gateway' }
  /** A PROXY header from an address that is not a configured load balancer. */
  | { readonly kind: 'proxy-header' };

/**
 * Demultiplexes the public port, which serves agents, users, browsers and enrolment. It inspects the ClientHello
 * before the handshake. If the server name selects another root proxy, enrolment or a host with passthrough, the raw bytes are relayed.
 * Otherwise ALPN selects the local server. The TLS connection inside a WebSocket is routed in the same way.
 */
export class PublicPortDemux {
  readonly #deps: PublicPortDemuxDeps;
  readonly #ports: TcpListener[] = [];
  readonly #started: Promise<void>;

  constructor(deps: PublicPortDemuxDeps) {
    this.#deps = deps;
    this.#started = Promise.race([deps.firstUpdate, delay(STARTING_MS, undefined, { ref: false })]);
    if (deps.uplink === undefined)
      deps.http.onTransport = (stream, source) => void this.#acceptWebSocket(stream, source);
  }

  /**
   * Opens an additional listener and resolves to its port. Rejects with an error that names `key`, the address and the
   * remedy.
   * @param key The configuration key that holds the address.
   */
  listen(address: string, key = 'listen'): Promise<number> {
    return this.#open(address, key, (incoming) => void this.#sort(incoming));
  }

  /** Opens the plain HTTP listener for load balancers that terminate TLS. Resolves and rejects like `listen`. */
  listenForHttp(address: string): Promise<number> {
    return this.#open(address, 'http.listen', (incoming) => this.#deps.http.accept(incoming, 'terminated'));
  }

  /** Opens the listener that redirects HTTP to HTTPS. Resolves and rejects like `listen`. */
  listenForRedirects(address: string): Promise<number> {
    return this.#open(address, 'http.redirect', ({ socket }) => this.#deps.redirect(socket));
  }

  #open(address: string, key: string, onArrival: TcpListenerOptions['onArrival']): Promise<number> {
    const { limiter, balancers, refused, clientTimeoutMs } = this.#deps;
    const port = new TcpListener({
      key,
      limiter,
      balancers,
      refused,
      clientTimeoutMs,
      onArrival: (incoming) => void this.#started.then(() => incoming.socket.destroyed || onArrival(incoming)),
      turnAway: (socket) => void turnAway(socket),
    });
    this.#ports.push(port);
    return port.listen(address);
  }

  /** Stops accepting. Established connections stay open. */
  close(): void {
    for (const port of this.#ports) port.close();
  }

  async #sort(incoming: IncomingConnection): Promise<void> {
    const { socket, source } = incoming;
    const { gateway, uplink } = this.#deps;
    const cancelGreeting = gateway?.greet(socket);
    let receivedBytes = 0;
    const first = await peek(socket, HELLO_LIMITS, (bytes) => {
      receivedBytes = bytes.length;
      cancelGreeting?.();
      return readFirstBytes(bytes, gateway?.prefix);
    });
    cancelGreeting?.();
    // A close without data is not an error: this is a TCP health check, or a pre-opened connection that was never used.
    if (first.kind === 'gone' && receivedBytes === 0) return void socket.destroy();
    if (first.kind !== 'seen') return this.#refuse(incoming, first.kind, describe(first));
    if (socket.bytesWritten > 0 && first.value.kind !== 'gateway')
      return this.#refuse(
        incoming,
        'deadline',
        'the client sent its first bytes too late and was already treated as an SSH client',
      );
    if (uplink !== undefined && !this.#staysAtSite(first.value)) return uplink.pass(incoming);
    switch (first.value.kind) {
      case 'tls': {
        // Check for TLS passthrough before ACME, so that the node answers the ACME challenges for its own host name.
        const name = foldHostName(first.value.name ?? '');
        if (this.#isApp(name) && this.#deps.published.passThrough(name, incoming)) return;
        return this.#steer(incoming, first.value);
      }
      case 'plaintext':
        return this.#deps.http.accept(incoming, 'plaintext');
      case 'gateway':
        // A gateway's key exchange costs about as much as a TLS handshake without a client certificate.
        if (await this.#turn('http', incoming)) await gateway?.accept(incoming);
        return;
      case 'proxy-header':
        return this.#refuse(
          incoming,
          'malformed',
          `received a PROXY header, but balancers does not list ${extractHost(source)}`,
        );
    }
  }

  #staysAtSite(first: FirstBytes): boolean {
    if (first.kind !== 'tls') return first.kind === 'proxy-header';
    const { proxy, domain } = this.#deps;
    const name = foldHostName(first.name ?? '');
    return name === serverNameFor(proxy, domain) || (this.#isApp(name) && !first.protocols.includes(ACME_PROTOCOL));
  }

  /**
   * Routes the TLS connection inside a WebSocket. The client has not authenticated yet, so the limits for new TCP
   * connections apply.
   */
  async #acceptWebSocket(socket: WebSocketStream, source: string): Promise<void> {
    const leave = this.#deps.limiter.acquire(clientNetworkKey(source), () =>
      this.#refuse({ socket, source }, 'limit', 'too many unauthenticated connections; closed the oldest WebSocket'),
    );
    socket.once('close', leave);
    const incoming = { socket, source, destination: '', leave };
    const first = await peek(socket, HELLO_LIMITS, (bytes) => readFirstBytes(bytes, undefined));
    if (first.kind !== 'seen') return this.#refuse(incoming, first.kind, describe(first));
    if (first.value.kind !== 'tls') return this.#refuse(incoming, 'malformed', NOT_FOR_WEBSOCKETS);
    return this.#steer(incoming, first.value);
  }

  /** Routes a connection by its TLS server name. */
  async #steer(incoming: PublicConnection, hello: ClientHello): Promise<void> {
    const { socket, source, leave } = incoming;
    const { proxy: self, domain, isMember, relays } = this.#deps;
    if (hello.protocols.includes(ACME_PROTOCOL)) return this.#enrol(incoming);
    // Refuse before the handshake, because machines switch to any address that proves its identity.
    if (this.#deps.isOnHold() && this.#isOwnName(hello.name ?? '')) {
      this.#deps.refused(source, 'on-hold', 'this is a restored copy, and its original may still be running');
      return rejectWithTlsAlert(socket, HOLD_ALERT);
    }
    const destination = routeByServerName(hello.name, self, domain, isMember);
    switch (destination.kind) {
      case 'proxy': {
        // Relaying can cost a handshake with the peer before the client has authenticated, so it is rate limited.
        const isLane = hello.protocols.includes(LANE_PROTOCOL);
        if (!(await this.#turn(classifyHandshake(hello.protocols, false), incoming))) return;
        leave();
        return relays.relay(socket, destination.proxy, source, isLane);
      }
      case 'enrolment':
        return this.#enrol(incoming);
      case 'here':
        return this.#serve(incoming, hello);
    }
  }

  async #enrol(incoming: PublicConnection): Promise<void> {
    const { enrolments, enrolmentAddresses } = this.#deps;
    if (!(await this.#turn('http', incoming))) return;
    incoming.leave();
    return enrolments.relay(incoming.socket, enrolmentAddresses(), incoming.source);
  }

  /** Dispatches by ALPN. A gRPC client whose server name belongs to a web app is handled by the HTTP server. */
  async #serve(incoming: PublicConnection, hello: ClientHello): Promise<void> {
    const { name = '', protocols } = hello;
    const { acceptor, http } = this.#deps;
    const ticket = findTicket(protocols);
    if (ticket !== undefined) return acceptor.acceptTicket(incoming, ticket);
    const claimed = classifyHandshake(protocols, this.#isApp(name));
    if (!(await this.#turn(claimed, incoming))) return;
    const isMutual = claimed !== 'http' && claimed !== 'fallback';
    const { socket } = incoming;
    if (socket instanceof WebSocketStream) {
      if (isMutual) this.#serveWebSocket(incoming, socket);
      else this.#refuse(incoming, 'malformed', NOT_FOR_WEBSOCKETS);
    } else if (isMutual) void acceptor.accept({ ...incoming, socket }, 'public');
    else http.accept({ ...incoming, socket }, 'tls', hello);
  }

  /** An app or published host must never take over the names that agents and the CLI connect to. */
  #isApp(serverName: string): boolean {
    return !this.#isOwnName(serverName) && this.#deps.http.servesApp(serverName);
  }

  #isOwnName(serverName: string): boolean {
    return `.${serverName.toLowerCase()}`.endsWith(`.${this.#deps.domain}`);
  }

  /**
   * Starts the TLS handshake inside a WebSocket. If this Node version does not support that, only this connection is
   * rejected.
   */
  #serveWebSocket(incoming: PublicConnection, stream: WebSocketStream): void {
    try {
      void this.#deps.acceptor.accept({ ...incoming, socket: stream.toSocket() }, 'public');
    } catch (error) {
      this.#refuse(incoming, 'malformed', errorMessage(error));
    }
  }

  /** Waits for the rate limiter. Returns false if the client disconnected or was rejected. */
  async #turn(claimed: HandshakeClass, { socket, source }: PublicConnection): Promise<boolean> {
    const turn = await this.#deps.handshakes.turn(claimed, socket, source);
    if (turn === 'busy') this.#deps.refused(source, 'busy', 'too many TLS handshakes are queued');
    return turn === 'go';
  }

  #refuse(
    { socket, source }: Pick<PublicConnection, 'socket' | 'source'>,
    cause: ConnectionRejectionCause,
    detail: string,
  ): void {
    this.#deps.refused(source, cause, detail);
    socket.destroy();
  }
}

function readFirstBytes(bytes: Buffer, gatewayPrefix: Buffer | undefined): PeekStep<FirstBytes> {
  if (gatewayPrefix !== undefined && bytes[0] === gatewayPrefix[0]) {
    if (bytes.length < gatewayPrefix.length) return { kind: 'more' };
    const isForGateway = bytes.subarray(0, gatewayPrefix.length).equals(gatewayPrefix);
    return { kind: 'seen', value: { kind: isForGateway ? 'gateway' : 'plaintext' } };
  }
  if (bytes[0] !== TLS_HANDSHAKE) {
    return { kind: 'seen', value: { kind: startsLikeProxyHeader(bytes) ? 'proxy-header' : 'plaintext' } };
  }
  const hello = peekClientHello(bytes);
  switch (hello.kind) {
    case 'need-more':
      return { kind: 'more' };
    case 'hello':
      return { kind: 'seen', value: { ...hello, kind: 'tls' } };
    case 'malformed':
      return { kind: 'malformed', detail: hello.why };
  }
}

function describe(result: Exclude<PeekResult<unknown>, { kind: 'seen' }>): string {
  switch (result.kind) {
    case 'malformed':
      return `not a TLS ClientHello: ${result.detail}`;
    case 'too-long':
      return `no complete ClientHello within ${HELLO_LIMITS.maxBytes} bytes`;
    case 'deadline':
      return `no complete ClientHello within ${HELLO_LIMITS.deadlineMs} ms`;
    case 'gone':
      return 'the connection ended before its ClientHello';
  }
}
