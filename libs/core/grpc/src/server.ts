import { createServer } from 'node:net';
import type { Server as NetServer, Socket } from 'node:net';
import { Server } from '@grpc/grpc-js';
import { CountQuota } from '@xylem/base';
import { bindServer, checkDescriptorReserve, formatRemoteAddress, TCP_KEEPALIVE } from '@xylem/net';
import { HTTP1_PROTOCOL, HTTP2_PROTOCOL, TlsServer } from '@xylem/connection';
import type { StreamPeer, SecuredConnection } from '@xylem/connection';
import type { HandlerContext, ServerFault, GrpcServerOptions } from './types.ts';
import { addHttp2Options } from './grpc-internals.ts';
import { Health } from './health.ts';
import { DEFAULTS, serverGrpcOptions, serverHttp2Options } from './options.ts';
import { reflectionBindings } from './reflection-service.ts';
import { Http2Sessions } from './sessions.ts';

/** A gRPC server that also provides health checks (grpc.health.v1) and reflection. */
export class GrpcServer {
  readonly #options: GrpcServerOptions;
  readonly #server: Server;
  readonly #sessions: Http2Sessions;
  readonly #health: Health;
  #listening: { readonly port: NetServer; readonly tls: TlsServer } | undefined;

  /** Creates the server. It accepts no connections until `listen` or `serve` is called. */
  constructor(options: GrpcServerOptions) {
    const { handshakeTimeoutMs: settingsTimeoutMs = DEFAULTS.handshakeTimeoutMs } = options;
    const onFault = (fault: ServerFault): void => options.onError?.(fault);
    this.#options = options;
    this.#server = new Server(serverGrpcOptions(options));
    addHttp2Options(this.#server, serverHttp2Options(options));
    this.#health = new Health(options.services.map(({ path }) => parseServiceName(path)));
    bindServices(this.#server, options, this.#health, onFault);
    this.#sessions = new Http2Sessions(this.#server, { ...options, settingsTimeoutMs, onFault });
  }

  /**
   * Makes the health service report SERVING only while `isReady` returns true. By default, the service reports SERVING
   * until `close` is called.
   */
  reportReadiness(isReady: () => boolean): void {
    this.#health.isReady = isReady;
  }

  /** Listens on a dedicated gRPC port and resolves with its number. Errors name the address and the remedy. */
  async listen(address: string): Promise<number> {
    const { tls: source, handshakeTimeoutMs = DEFAULTS.handshakeTimeoutMs, onError, serveHttp1 } = this.#options;
    const protocols = serveHttp1 === undefined ? [HTTP2_PROTOCOL] : [HTTP1_PROTOCOL, HTTP2_PROTOCOL];
    const tls = new TlsServer(source, protocols, handshakeTimeoutMs);
    const accept = (socket: Socket): void => {
      const where = formatRemoteAddress(socket);
      const shortage = checkDescriptorReserve('refusal');
      if (shortage !== undefined) {
        socket.destroy();
        return onError?.({ kind: 'handshake', where, cause: `this process ${shortage}` });
      }
      tls.accept(socket, where).then(
        (secured) =>
          serveHttp1 === undefined || secured.socket.alpnProtocol === HTTP2_PROTOCOL
            ? this.serve(secured)
            : serveHttp1(secured),
        (cause: unknown) => onError?.({ kind: 'handshake', where, cause }),
      );
    };
    const port = createServer({ noDelay: true, ...TCP_KEEPALIVE }, accept);
    this.#listening = { port, tls };
    return bindServer(port, address, 'listen', (cause) => onError?.({ kind: 'session', where: address, cause }));
  }

  /** Serves gRPC on a connection that was accepted on a shared port. */
  serve(secured: SecuredConnection): void {
    this.#sessions.accept(secured);
  }

  /** Sends GOAWAY to matching peers. Their sessions close when the last open stream ends. */
  retire(matches: (peer: StreamPeer) => boolean, detail: string): void {
    this.#sessions.retire(matches, detail);
  }

  /**
   * Terminates the sessions of matching peers and returns their number. It notifies handlers (StreamPeer.onEnding),
   * sends GOAWAY with `detail`, and closes the connections after `lifetime.lastWordsMs`.
   */
  terminate(matches: (peer: StreamPeer) => boolean, detail: string): number {
    return this.#sessions.terminate(matches, detail);
  }

  /**
   * Stops accepting connections, waits up to `limitMs` for calls to finish, then closes all sessions. If it is called
   * more than once, the earliest deadline applies.
   */
  async close(limitMs: number): Promise<void> {
    this.#health.stop();
    this.#listening?.port.close();
    this.#listening?.tls.close();
    await this.#sessions.finish(limitMs);
    this.#server.forceShutdown();
  }
}

function bindServices(
  server: Server,
  options: GrpcServerOptions,
  health: Health,
  onFault: (fault: ServerFault) => void,
): void {
  const { maxMessageBytes = DEFAULTS.maxMessageBytes, maxRequestBytes = maxMessageBytes } = options;
  const context: HandlerContext = {
    maxMessageBytes,
    maxRequestBytes,
    arrivingBytes: new CountQuota(maxMessageBytes + DEFAULTS.spareArrivingBytes),
    queueLimitBytes: options.queueLimitBytes ?? DEFAULTS.queueLimitBytes,
    onFault,
  };
  const services = [...options.services, ...health.bindings()];
  const names = new Set(services.map(({ path }) => parseServiceName(path)));
  for (const binding of [...services, ...reflectionBindings(names)]) {
    if (!binding.bind(server, context)) throw new Error(`duplicate handler for ${binding.path}`);
  }
}

function parseServiceName(path: string): string {
  return path.slice(1, path.lastIndexOf('/'));
}
