import { Socket } from 'node:net';
import { isProxyId } from '@xylem/base';
import type { ProxyId } from '@xylem/base';
import { Lane, HTTP2_PROTOCOL, LANE_PROTOCOL, TlsServer } from '@xylem/connection';
import type { Secured, StreamPeer } from '@xylem/connection';
import type { GrpcServer } from '@xylem/grpc';
import type { TlsSource } from '@xylem/trust/pki';
import type { FrontDoorServer } from '../http/server.ts';
import { isAgent } from '../auth/roles.ts';
import type { Journal } from '../telemetry/recorder.ts';
import type { Lanes, Relayed } from '../rpc/lane-server.ts';
import type { Peers } from '../peers/peers.ts';
import type { Handshakes } from '../net/handshake-limiter.ts';
import type { Arrival } from '../net/tcp-listener.ts';
import type { TunnelPlane } from '../tunnels/tunnel-server.ts';

export type PortName = 'public' | 'peer';

export interface EntranceParts {
  readonly domain: string;
  readonly tls: TlsSource;
  readonly handshakeTimeoutMs: number;
  readonly servers: Readonly<Record<PortName, GrpcServer>>;
  readonly lanes: Lanes;
  readonly plane: TunnelPlane;
  readonly peers: Peers;
  readonly frontDoor: FrontDoorServer;
  readonly handshakes: Handshakes;
  readonly laneHandshakes: Handshakes;
  readonly journal: Journal;
}

const SOURCE = /^[0-9A-Za-z.:[\]%-]{1,64}$/;

/** Every connection that shows a certificate enters here, from either port or through a relay, and leaves as a lane or as gRPC. */
export class Entrance {
  readonly #parts: EntranceParts;
  readonly #tls: TlsServer;

  constructor(parts: EntranceParts) {
    this.#parts = parts;
    this.#tls = new TlsServer(parts.tls, [HTTP2_PROTOCOL, LANE_PROTOCOL], parts.handshakeTimeoutMs);
  }

  /** Never rejects. @param via The root proxy that relays it. */
  async enter(arrival: Arrival, port: PortName, via?: ProxyId): Promise<void> {
    const { domain, servers, lanes, plane, peers, journal } = this.#parts;
    let secured: Secured;
    try {
      secured = await this.#tls.accept(arrival.socket, arrival.source);
    } catch (cause) {
      return journal.fault(port, { kind: 'handshake', where: arrival.source, cause });
    }
    const { socket, peer } = secured;
    arrival.leave();
    if (socket.alpnProtocol === LANE_PROTOCOL) {
      const lane = new Lane(socket);
      if (via !== undefined) peers.get(via)?.carries(lane);
      const relayed = await lanes.serve(lane, peer, via !== undefined);
      return relayed && this.#enterRelayed(relayed);
    }
    if (isAgent(peer, domain)) plane.expect(peer, { socket, via });
    servers[port].serve(secured);
  }

  /** Another root proxy hands a client on. It is served here whatever name it asks for: there is no second relay. */
  async #enterRelayed({ stream: socket, via, relay }: Relayed): Promise<void> {
    const { frontDoor, handshakes, laneHandshakes, journal } = this.#parts;
    const source = SOURCE.test(relay.source) ? relay.source : 'unknown';
    if (relay.page) return frontDoor.take(socket, source);
    if (!isProxyId(via) || !(socket instanceof Socket)) return void socket.destroy();
    const turn = await (relay.lane ? laneHandshakes : handshakes).turn(socket, source);
    if (turn === 'busy') journal.arrivalRefused(source, 'busy', 'too many handshakes wait already');
    // The address is that root proxy's word, so logs and audit lines name both.
    if (turn === 'go')
      await this.enter({ socket, source: `${source} via ${via}`, leave: () => undefined }, 'public', via);
  }

  /** Ends the gRPC connections and lanes of these peers. Returns how many there were. */
  cut(matches: (peer: StreamPeer) => boolean, detail: string): number {
    const { servers, lanes } = this.#parts;
    return servers.public.cut(matches, detail) + servers.peer.cut(matches, detail) + lanes.cut(matches, detail);
  }

  /** Ends everything that has entered, at once. */
  close(): void {
    const { servers, lanes } = this.#parts;
    this.#tls.close();
    lanes.close();
    for (const server of Object.values(servers)) void server.close(0);
  }
}
