import type { Socket } from 'node:net';
import { HTTP2_PROTOCOL, TlsServer } from '@xylem/connection';
import { GrpcServer } from '@xylem/grpc';
import type { MethodBinding, ServerFault } from '@xylem/grpc';
import { parseIdentity } from '@xylem/pki';
import type { TlsSource } from '@xylem/pki';
import { ADMIN_PREFIX } from '../ca/own-identity.ts';

const HANDSHAKE_TIMEOUT_MS = 5_000;
/** The same limits as on the gRPC port. */
const MAX_MESSAGE_BYTES = 16 * 1024 * 1024;
const QUEUE_LIMIT_BYTES = 20 * 1024 * 1024;

export interface RemoteAdminServerOptions {
  readonly domain: string;
  readonly tls: TlsSource;
  /** The AdminService handlers, which authorize every call themselves. */
  readonly methods: readonly MethodBinding[];
  readonly onFault: (fault: ServerFault) => void;
}

/**
 * Serves AdminService to logged-in users who reach the enrolment port, usually through a root proxy. The root proxy
 * relays only TLS records, so it can neither read a call nor make one. No other service is available on this route.
 */
export class RemoteAdminServer {
  readonly #options: RemoteAdminServerOptions;
  readonly #tls: TlsServer;
  readonly #server: GrpcServer;

  constructor(options: RemoteAdminServerOptions) {
    const { tls, methods, onFault } = options;
    this.#options = options;
    this.#tls = new TlsServer(tls, [HTTP2_PROTOCOL], HANDSHAKE_TIMEOUT_MS);
    this.#server = new GrpcServer({
      tls,
      services: methods,
      maxMessageBytes: MAX_MESSAGE_BYTES,
      queueLimitBytes: QUEUE_LIMIT_BYTES,
      onError: onFault,
    });
  }

  /**
   * Takes ownership of a socket that is about to send a ClientHello. Resolves with whether the client authenticated as
   * a user.
   */
  async accept(socket: Socket, address: string): Promise<boolean> {
    // Anyone can cause a failed handshake on this route, so failures are not logged.
    const secured = await this.#tls.accept(socket, address).catch(() => undefined);
    if (secured === undefined) return false;
    const identity = parseIdentity(secured.peer.uris, this.#options.domain);
    // The local administrator can read the CA key, so those credentials work only on the private gRPC port.
    if (identity.kind !== 'user' || identity.user.startsWith(ADMIN_PREFIX)) {
      secured.socket.destroy();
      return false;
    }
    this.#server.serve(secured);
    return true;
  }

  async close(): Promise<void> {
    this.#tls.close();
    await this.#server.close(0);
  }
}
