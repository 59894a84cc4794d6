import type { Socket } from 'node:net';
import { HTTP2_PROTOCOL, TlsServer } from '@xylem/connection';
import type { StreamPeer } from '@xylem/connection';
import { GrpcServer } from '@xylem/grpc';
import type { GrpcServerOptions } from '@xylem/grpc';
import { parseIdentity, isLogin } from '@xylem/pki';
import { ADMIN_PREFIX } from '../../certificates/ca/own-identity.ts';

const HANDSHAKE_TIMEOUT_MS = 5_000;

/**
 * Serves gRPC to logged-in users who reach the enrolment port, usually through a root proxy. The root proxy
 * relays only TLS records, so it can neither read a call nor make one.
 */
export class RemoteAdminServer {
  readonly #domain: string;
  readonly #tls: TlsServer;
  readonly #server: GrpcServer;

  constructor(domain: string, options: GrpcServerOptions) {
    this.#domain = domain;
    this.#tls = new TlsServer(options.tls, [HTTP2_PROTOCOL], HANDSHAKE_TIMEOUT_MS);
    this.#server = new GrpcServer(options);
  }

  /**
   * Takes ownership of a socket that is about to send a ClientHello. Resolves with whether the client authenticated as
   * a user.
   */
  async accept(socket: Socket, address: string): Promise<boolean> {
    // Anyone can cause a failed handshake on this route, so failures are not logged.
    const secured = await this.#tls.accept(socket, address).catch(() => undefined);
    if (secured === undefined) return false;
    const identity = parseIdentity(secured.peer.uris, this.#domain);
    // The local administrator can read the CA key, so those credentials work only on the private gRPC port.
    if (!isLogin(identity) || identity.user.startsWith(ADMIN_PREFIX)) {
      secured.socket.destroy();
      return false;
    }
    this.#server.serve(secured);
    return true;
  }

  /** See `GrpcServer.terminate`. */
  terminate(matches: (peer: StreamPeer) => boolean, detail: string): number {
    return this.#server.terminate(matches, detail);
  }

  async close(): Promise<void> {
    this.#tls.close();
    await this.#server.close(0);
  }
}
