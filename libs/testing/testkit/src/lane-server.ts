import { createServer } from 'node:net';
import type { Server, Socket } from 'node:net';
import { bindServer, formatRemoteAddress, peek, peekClientHello } from '@xylem/net';
import { Lane, HTTP2_PROTOCOL, LANE_PROTOCOL, TlsServer, findTicket } from '@xylem/connection';
import type { SecuredConnection } from '@xylem/connection';
import { GrpcServer } from '@xylem/grpc';
import type { GrpcServerOptions } from '@xylem/grpc';
import type { TlsSource } from '@xylem/pki';

const HANDSHAKE_MS = 10_000;

/** Accepts gRPC calls and lanes on one port, as a root proxy does. Tests use it to build fake root proxies. */
export class LaneServer {
  readonly #grpc: GrpcServer;
  readonly #tls: TlsServer;
  readonly #agent: TlsServer | undefined;
  readonly #port: Server;
  readonly #lanes = new Set<Lane>();

  /** @param agent If set, a client that presents any ticket gets a sealed lane to an agent with these credentials. */
  constructor(
    options: GrpcServerOptions,
    onLane: (lane: Lane, peer: SecuredConnection['peer']) => void,
    agent?: TlsSource,
  ) {
    this.#grpc = new GrpcServer(options);
    this.#tls = new TlsServer(options.tls, [HTTP2_PROTOCOL, LANE_PROTOCOL], HANDSHAKE_MS, { resumesSessions: true });
    this.#agent = agent && new TlsServer(agent, [LANE_PROTOCOL], HANDSHAKE_MS);
    const serve = (secured: SecuredConnection): void => {
      if (secured.socket.alpnProtocol !== LANE_PROTOCOL) return this.#grpc.serve(secured);
      const lane = new Lane(secured.socket);
      this.#lanes.add(lane);
      onLane(lane, secured.peer);
    };
    this.#port = createServer({ noDelay: true }, (socket) => {
      this.#accept(socket).then(serve, () => undefined);
    });
  }

  async #accept(socket: Socket): Promise<SecuredConnection> {
    const address = formatRemoteAddress(socket);
    if (this.#agent === undefined) return this.#tls.accept(socket, address);
    socket.on('error', () => undefined);
    const first = await peek(socket, { deadlineMs: HANDSHAKE_MS, maxBytes: 16_384 }, (bytes) => {
      const hello = peekClientHello(bytes);
      return hello.kind === 'hello' ? { kind: 'seen', value: findTicket(hello.protocols) } : { kind: 'more' };
    });
    return (first.kind === 'seen' && first.value !== undefined ? this.#agent : this.#tls).accept(socket, address);
  }

  /** Listens on 127.0.0.1 and resolves with the port. */
  listen(port = 0): Promise<number> {
    return bindServer(this.#port, `127.0.0.1:${port}`, 'listen', () => undefined);
  }

  async close(): Promise<void> {
    this.#port.close();
    this.#tls.close();
    this.#agent?.close();
    for (const lane of this.#lanes) lane.fail('shutdown', 'the server is shutting down');
    await this.#grpc.close(0);
  }
}
