import { Lane, openTls } from '@xylem/connection';
import type { TlsWay } from '@xylem/connection';
import type { TLSSocket } from 'node:tls';
import type { ServerOptions, StreamPeer } from './api.ts';
import type { TlsSource } from '@xylem/trust';
import { addressOf } from './peer.ts';
import { SessionLife } from './session-life.ts';
import type { EndingSession } from './session-life.ts';
import { SessionPeer } from './session-peer.ts';
import { LANE_PROTOCOL, startTls } from './tls.ts';

/** A lane, and the verified process at its other end. */
export interface OpenLane {
  readonly lane: Lane;
  readonly peer: StreamPeer;
}

export interface LaneOptions extends TlsWay {
  readonly tls: TlsSource;
  /** Sent as SNI, and what the server's certificate must bear. Default: the host of the address. */
  readonly serverName?: string;
}

/** Opens a lane, which is one TLS connection. Rejects with a ConnectError. */
export async function openLane(options: LaneOptions): Promise<OpenLane> {
  const { tls, serverName } = options;
  const socket = await openTls(options, (tcp, host) => startTls(tcp, tls.current(), serverName ?? host, LANE_PROTOCOL));
  return { lane: new Lane(socket), peer: new SessionPeer(socket, addressOf(socket, 'unknown')) };
}

export interface LaneServerOptions extends Pick<ServerOptions, 'lifetime' | 'endsWithCertificate' | 'admit'> {
  /** Takes each lane over. */
  readonly onLane: (lane: OpenLane) => void;
}

/** The lanes that came to one server. */
export class LaneServer {
  readonly #options: LaneServerOptions;
  readonly #open = new Map<Lane, { readonly peer: SessionPeer; readonly life: SessionLife }>();

  constructor(options: LaneServerOptions) {
    this.#options = options;
  }

  /** @param socket Its handshake is done, and the certificate verified. */
  accept(socket: TLSSocket, peer: SessionPeer): void {
    const { onLane, admit } = this.#options;
    const lane = new Lane(socket);
    const refusal = admit?.(peer);
    if (refusal !== undefined) return lane.fail('denied', refusal);
    const life = this.#lifeOf(lane, peer);
    this.#open.set(lane, { peer, life });
    void lane.closed.then(() => {
      this.#open.delete(lane);
      life.over();
    });
    onLane({ lane, peer });
  }

  #lifeOf(lane: Lane, peer: SessionPeer): SessionLife {
    const { lifetime, endsWithCertificate = () => false } = this.#options;
    let why = '';
    const ending: EndingSession = {
      retire: (detail) => {
        why = detail;
      },
      // After another login the connection goes on over another lane.
      destroy: (isExpired) => lane.fail(isExpired ? 'tunnel-lost' : 'denied', why),
    };
    return new SessionLife(peer, ending, { ...lifetime, endsWithCertificate: endsWithCertificate(peer) });
  }

  /** See GrpcServer.cut. */
  cut(matches: (peer: StreamPeer) => boolean, detail: string): number {
    const lives = [...this.#open.values()].filter(({ peer }) => matches(peer));
    for (const { life } of lives) life.cut(detail);
    return lives.length;
  }

  /** Lets lanes finish until the limit. */
  async finish(limitMs: number): Promise<void> {
    const lanes = [...this.#open.keys()];
    const timer = setTimeout(() => lanes.forEach((lane) => lane.fail('shutdown', 'the server stops')), limitMs);
    await Promise.all(lanes.map(({ closed }) => closed));
    clearTimeout(timer);
  }
}
