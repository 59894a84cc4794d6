import { Server } from '@grpc/grpc-js';
import { health } from '@xylem/wire';
import type { Duplex } from 'node:stream';
import type { HandlerContext, ServerFault, ServerOptions, StreamPeer } from './api.ts';
import { addHttp2Options } from './grpc-internals.ts';
import { handleUnary } from './handlers.ts';
import { LaneServer } from './lanes.ts';
import { Listener } from './listener.ts';
import { DEFAULTS, serverGrpcOptions, SERVER_HTTP2_OPTIONS } from './options.ts';
import { reflectionBinding } from './reflection-service.ts';
import { Sessions } from './sessions.ts';
import { guardJsStreams } from './js-stream-guard.ts';

/** Root proxies ask each other whether they answer at all. */
const HEALTH = handleUnary(health.HealthService.check, async () => ({
  status: health.HealthCheckResponse_ServingStatus.SERVING,
}));

/** A gRPC server with health (grpc.health.v1) and reflection beside its services. */
export class GrpcServer {
  readonly #server: Server;
  readonly #sessions: Sessions;
  readonly #lanes: LaneServer | undefined;
  readonly #listener: Listener;

  /** Nothing is accepted before `listen` or `inject`. */
  constructor(options: ServerOptions) {
    guardJsStreams();
    const { tls, onLane, handshakeTimeoutMs = DEFAULTS.handshakeTimeoutMs } = options;
    const onFault = (fault: ServerFault): void => options.onError?.(fault);
    this.#server = new Server(serverGrpcOptions(options));
    addHttp2Options(this.#server, SERVER_HTTP2_OPTIONS);
    bindServices(this.#server, options, onFault);
    this.#sessions = new Sessions(this.#server, { ...options, settingsTimeoutMs: handshakeTimeoutMs, onFault });
    this.#lanes = onLane && new LaneServer({ ...options, onLane });
    this.#listener = new Listener({ tls, handshakeTimeoutMs, sessions: this.#sessions, lanes: this.#lanes, onFault });
  }

  /** Binds and listens; answers with the real port. Rejects with a message naming address and remedy (port taken, no permission). */
  listen(address: string): Promise<number> {
    return this.#listener.listen(address);
  }

  /**
   * Takes over a raw connection (not yet TLS), after bytes already read were unshifted. `source` is the peer's address
   * to report in place of the connection's own: a relayed tunnel has none, and behind a balancer it is the balancer's.
   */
  inject(connection: Duplex, source?: string): void {
    this.#listener.inject(connection, source);
  }

  /** Sessions of these peers take no new streams (GOAWAY) and end with their last open one. */
  retire(matches: (peer: StreamPeer) => boolean, detail: string): void {
    this.#sessions.retire(matches, detail);
  }

  /**
   * Ends every session whose peer matches: tells its handlers (StreamPeer.onEnding), takes no new streams (GOAWAY), and
   * cuts what is left after `lifetime.lastWordsMs`. `detail` is one line that the peer may see. Returns how many.
   */
  cut(matches: (peer: StreamPeer) => boolean, detail: string): number {
    return this.#sessions.cut(matches, detail) + (this.#lanes?.cut(matches, detail) ?? 0);
  }

  /** Stops accepting; lets calls finish until the limit; then closes everything. A later call with a shorter limit holds. */
  async close(limitMs: number): Promise<void> {
    this.#listener.stop();
    await Promise.all([this.#sessions.finish(limitMs), this.#lanes?.finish(limitMs)]);
    this.#listener.destroyConnections();
    this.#server.forceShutdown();
  }
}

function bindServices(server: Server, options: ServerOptions, onFault: (fault: ServerFault) => void): void {
  const context: HandlerContext = {
    maxMessageBytes: options.maxMessageBytes ?? DEFAULTS.maxMessageBytes,
    queueLimitBytes: options.queueLimitBytes ?? DEFAULTS.queueLimitBytes,
    onFault,
  };
  const services = [...options.services, HEALTH];
  const names = new Set(services.map(({ path }) => serviceOf(path)));
  for (const binding of [...services, reflectionBinding(names)]) {
    if (!binding.bind(server, context)) throw new Error(`two handlers for ${binding.path}; give each method one`);
  }
}

/** `/package.Service/Method` -> `package.Service` */
function serviceOf(path: string): string {
  return path.slice(1, path.lastIndexOf('/'));
}
