import { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { isProxyId } from '@xylem/base';
import type { ProxyId } from '@xylem/base';
import { Lane, HTTP2_PROTOCOL, LANE_PROTOCOL, TlsServer, findTicket, isAbandonedHandshake } from '@xylem/connection';
import type { SecuredConnection, StreamPeer } from '@xylem/connection';
import type { GrpcServer } from '@xylem/grpc';
import { MAX_CLIENT_HELLO_BYTES, peek, peekClientHello } from '@xylem/net';
import { parseIdentity } from '@xylem/pki';
import type { TlsSource } from '@xylem/pki';
import { refuseGrpcCalls } from './anonymous-grpc.ts';
import type { ProxyHttpServer } from '../http/server.ts';
import { isAgent } from '@xylem/proxy/operations/callers';
import type { ProxyRecorder } from '../telemetry/recorder.ts';
import type { ProxyLaneServer, RelayedStream } from '../rpc/lane-server.ts';
import type { PeerPool } from '../peers/peers.ts';
import type { TicketTable } from '../routing/tickets.ts';
import { rejectWithTlsAlert, classifyHandshake } from '../net/handshake-limiter.ts';
import type { HandshakeLimiter } from '../net/handshake-limiter.ts';
import type { IncomingConnection } from '@xylem/proxy/net/clients';
import type { TunnelServer } from '../tunnels/tunnel-server.ts';

export type PortName = 'public' | 'peer';

export interface MtlsAcceptorDeps {
  readonly domain: string;
  readonly tls: TlsSource;
  readonly handshakeTimeoutMs: number;
  readonly servers: Readonly<Record<PortName, GrpcServer>>;
  readonly lanes: ProxyLaneServer;
  readonly tickets: TicketTable;
  readonly tunnelServer: TunnelServer;
  readonly peers: PeerPool;
  readonly frontDoor: ProxyHttpServer;
  readonly handshakes: HandshakeLimiter;
  readonly recorder: ProxyRecorder;
  /** Set for a site proxy, which accepts only the agents of its site. */
  readonly findSite?: (() => string | undefined) | undefined;
}

const SOURCE = /^[0-9A-Za-z.:[\]%-]{1,64}$/;

/** Terminates mTLS for both ports and for relayed connections, and dispatches each connection as a lane or as gRPC. */
export class MtlsAcceptor {
  readonly #deps: MtlsAcceptorDeps;
  readonly #tls: TlsServer;

  constructor(deps: MtlsAcceptorDeps) {
    this.#deps = deps;
    this.#tls = new TlsServer(deps.tls, [HTTP2_PROTOCOL, LANE_PROTOCOL], deps.handshakeTimeoutMs, {
      resumesSessions: true,
      checksAfterHandshake: true,
    });
  }

  /**
   * Completes the handshake and serves the connection. Never rejects.
   *
   * @param via The relaying root proxy, if any.
   */
  async accept(incoming: Omit<IncomingConnection, 'destination'>, port: PortName, via?: ProxyId): Promise<void> {
    const { domain, servers, lanes, tunnelServer, peers, recorder } = this.#deps;
    let secured: SecuredConnection;
    try {
      secured = await this.#tls.accept(
        incoming.socket,
        incoming.source,
        port === 'public' ? refuseGrpcCalls : undefined,
      );
    } catch (cause) {
      // With several regions, clients and agents abandon the slower attempts of a hedged handshake.
      if (port === 'public' && peers.nextRegionMs !== undefined && isAbandonedHandshake(cause))
        return recorder.connectionRejected(incoming.source, 'gone', 'the client abandoned the TLS handshake');
      return recorder.fault(port, { kind: 'handshake', where: incoming.source, cause });
    }
    const { socket, peer } = secured;
    incoming.leave();
    if (this.#isStranger(peer)) {
      recorder.connectionRejected(incoming.source, 'malformed', 'a site proxy accepts only the agents of its site');
      return void socket.destroy();
    }
    if (socket.alpnProtocol === LANE_PROTOCOL) {
      const lane = new Lane(socket);
      if (via !== undefined) peers.get(via)?.carries(lane);
      const relayed = await lanes.serve(lane, peer, port, via);
      return relayed && this.#acceptRelayed(relayed);
    }
    const localPort = via === undefined ? incoming.socket.localPort : undefined;
    if (isAgent(peer, domain)) tunnelServer.expect(peer, { socket, via, port: localPort });
    servers[port].serve(secured);
  }

  #isStranger({ uris }: StreamPeer): boolean {
    const { domain, findSite } = this.#deps;
    if (findSite === undefined) return false;
    const identity = parseIdentity(uris, domain);
    return identity.kind !== 'agent' || identity.leaf !== findSite();
  }

  /**
   * Passes a connection to the sealed lane that expects `ticket`. The root proxy does not terminate TLS on this
   * connection.
   */
  acceptTicket({ socket, source, leave }: Omit<IncomingConnection<Duplex>, 'destination'>, ticket: string): void {
    if (this.#deps.tickets.redeem(ticket, socket)) return leave();
    this.#deps.recorder.connectionRejected(
      source,
      'ticket',
      'the single-use ticket for a sealed lane is unknown, already used or expired',
    );
    rejectWithTlsAlert(socket);
  }

  /** Serves a client that a peer has relayed. It is never relayed again, whatever server name it requests. */
  async #acceptRelayed({ stream: socket, via, relay }: RelayedStream): Promise<void> {
    const { frontDoor, handshakes, recorder } = this.#deps;
    const source = SOURCE.test(relay.source) ? relay.source : 'unknown';
    if (relay.page) return frontDoor.take(socket, source);
    if (!isProxyId(via) || !(socket instanceof Socket)) return void socket.destroy();
    const protocols = await peekProtocols(socket, this.#deps.handshakeTimeoutMs);
    const ticket = relay.lane ? findTicket(protocols) : undefined;
    if (ticket !== undefined) {
      const closed = new Promise<string>((resolve) => socket.once('close', () => resolve('')));
      this.#deps.peers.get(via)?.carries({ closed, fail: () => void socket.destroy() });
      return this.acceptTicket({ socket, source: `${source} via ${via}`, leave: () => undefined }, ticket);
    }
    const turn = await handshakes.turn(classifyHandshake(protocols, false), socket, source);
    if (turn === 'busy') recorder.connectionRejected(source, 'busy', 'too many TLS handshakes are queued');
    // The client address is reported by the peer and cannot be verified, so logs and audit records also name the peer.
    if (turn === 'go')
      await this.accept({ socket, source: `${source} via ${via}`, leave: () => undefined }, 'public', via);
  }

  /** Closes the gRPC connections and lanes of matching peers and returns their number. */
  cut(matches: (peer: StreamPeer) => boolean, detail: string): number {
    const { servers, lanes } = this.#deps;
    return (
      servers.public.terminate(matches, detail) + servers.peer.terminate(matches, detail) + lanes.cut(matches, detail)
    );
  }

  /** Closes all accepted connections immediately. */
  close(): void {
    const { servers, lanes } = this.#deps;
    this.#tls.close();
    lanes.close();
    for (const server of Object.values(servers)) void server.close(0);
  }
}

/** Returns the ALPN protocols in a connection's ClientHello, and leaves the bytes unread. */
async function peekProtocols(socket: Socket, deadlineMs: number): Promise<readonly string[]> {
  const first = await peek(socket, { deadlineMs, maxBytes: MAX_CLIENT_HELLO_BYTES }, (bytes) => {
    const hello = peekClientHello(bytes);
    if (hello.kind === 'need-more') return { kind: 'more' };
    return { kind: 'seen', value: hello.kind === 'hello' ? hello.protocols : [] };
  });
  return first.kind === 'seen' ? first.value : [];
}
