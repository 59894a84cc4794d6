import { createServer } from 'node:net';
import type { Server } from 'node:net';
import { bindServer, formatRemoteAddress } from '@xylem/net';
import { Lane, HTTP2_PROTOCOL, LANE_PROTOCOL, TlsServer } from '@xylem/connection';
import type { SecuredConnection } from '@xylem/connection';
import { GrpcServer } from '@xylem/grpc';
import type { GrpcServerOptions } from '@xylem/grpc';

const HANDSHAKE_MS = 10_000;

/** Accepts gRPC calls and lanes on one port, as a root proxy does. Tests use it to build fake root proxies. */
export class LaneServer {
  readonly #grpc: GrpcServer;
  readonly #tls: TlsServer;
  readonly #port: Server;
  readonly #lanes = new Set<Lane>();

  constructor(options: GrpcServerOptions, onLane: (lane: Lane, peer: SecuredConnection['peer']) => void) {
    this.#grpc = new GrpcServer(options);
    this.#tls = new TlsServer(options.tls, [HTTP2_PROTOCOL, LANE_PROTOCOL], HANDSHAKE_MS, { resumesSessions: true });
    const serve = (secured: SecuredConnection): void => {
      if (secured.socket.alpnProtocol !== LANE_PROTOCOL) return this.#grpc.serve(secured);
      const lane = new Lane(secured.socket);
      this.#lanes.add(lane);
      onLane(lane, secured.peer);
    };
    this.#port = createServer({ noDelay: true }, (socket) => {
      this.#tls.accept(socket, formatRemoteAddress(socket)).then(serve, () => undefined);
    });
  }

  /** Listens on 127.0.0.1 and resolves with the port. */
  listen(port = 0): Promise<number> {
    return bindServer(this.#port, `127.0.0.1:${port}`, 'listen', () => undefined);
  }

  async close(): Promise<void> {
    this.#port.close();
    this.#tls.close();
    for (const lane of this.#lanes) lane.fail('shutdown', 'the server is shutting down');
    await this.#grpc.close(0);
  }
}
