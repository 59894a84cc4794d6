import type { ProxyId } from '@xylem/base';
import type { GrpcServer } from '@xylem/grpc';
import type { carry } from '@xylem/wire';
import type { Duplex } from 'node:stream';
import type { Journal } from '../journal.ts';
import { isProxyId } from '@xylem/base';
import type { TunnelConnections } from './connections.ts';
import type { Handshakes } from './handshakes.ts';

const SOURCE = /^[0-9A-Za-z.:[\]%-]{1,64}$/;

export interface RelayedAgentsParts {
  readonly server: () => GrpcServer;
  readonly connections: TunnelConnections;
  readonly handshakes: Handshakes;
  readonly laneHandshakes: Handshakes;
  readonly journal: Pick<Journal, 'arrivalRefused'>;
}

/**
 * Takes in agents that another root proxy relays, as if they had come to the public port: TLS with the agent starts here. Only a
 * root proxy can have relayed them, and they are served here whatever name they ask for: no second relay.
 */
export class RelayedAgents {
  readonly #parts: RelayedAgentsParts;

  constructor(parts: RelayedAgentsParts) {
    this.#parts = parts;
  }

  take(stream: Duplex, via: string, { source: told, lane }: carry.Relay): void {
    stream.on('error', ignore);
    if (isProxyId(via)) void this.#serve(stream, via, SOURCE.test(told) ? told : 'unknown', lane);
    else stream.destroy();
  }

  /** A relayed agent waits for its handshake like any other. */
  async #serve(stream: Duplex, via: ProxyId, source: string, isLane: boolean): Promise<void> {
    const { server, connections, handshakes, laneHandshakes, journal } = this.#parts;
    const turn = await (isLane ? laneHandshakes : handshakes).turn(stream, source);
    if (turn === 'busy') journal.arrivalRefused(source, 'busy', 'too many handshakes wait already');
    if (turn !== 'go') return;
    const connection = connections.addRelayed(stream, via, source, ignore);
    server().inject(stream, connection.label);
  }
}

function ignore(): void {
  // The end of a relay is seen through 'close'.
}
