import type { Socket } from 'node:net';
import { HTTP2_PROTOCOL, TlsServer } from '@xylem/connection';
import type { PeerRefusal, StreamPeer } from '@xylem/connection';
import { GrpcServer } from '@xylem/grpc';
import type { GrpcServerOptions } from '@xylem/grpc';
import { parseIdentity, isLogin } from '@xylem/pki';
import { ADMIN_PREFIX } from '../../certificates/ca/own-identity.ts';
import { describeUnbound } from '@xylem/discovery';
import type { SiteProxies } from '../../cluster/site-proxies.ts';

const HANDSHAKE_TIMEOUT_MS = 5_000;

/**
 * Serves gRPC to logged-in users and site proxies, which reach the enrolment port, usually through a root proxy. The root proxy
 * relays only TLS records, so it can neither read a call nor make one.
 */
export class RemoteAdminServer {
  readonly #domain: string;
  readonly #tls: TlsServer;
  readonly #server: GrpcServer;

  constructor(domain: string, options: GrpcServerOptions, siteProxies: Pick<SiteProxies, 'findSite'>) {
    this.#domain = domain;
    this.#tls = new TlsServer(options.tls, [HTTP2_PROTOCOL], HANDSHAKE_TIMEOUT_MS);
    // The key of any other root proxy stays useless to someone who cannot reach the private port.
    const admit = ({ uris }: StreamPeer): PeerRefusal | undefined => {
      const identity = parseIdentity(uris, domain);
      const isUnbound = identity.kind === 'proxy' && siteProxies.findSite(identity.proxy) === undefined;
      return isUnbound ? { detail: describeUnbound(identity.proxy) } : undefined;
    };
    this.#server = new GrpcServer({ ...options, admit });
  }

  /**
   * Takes ownership of a socket that is about to send a ClientHello. Resolves with the kind of client, or with
   * undefined if it did not authenticate.
   */
  async accept(socket: Socket, address: string): Promise<'user' | 'proxy' | undefined> {
    // Anyone can cause a failed handshake on this route, so failures are not logged.
    const secured = await this.#tls.accept(socket, address).catch(() => undefined);
    if (secured === undefined) return undefined;
    const identity = parseIdentity(secured.peer.uris, this.#domain);
    // The local administrator can read the CA key, so those credentials work only on the private gRPC port.
    if (isLogin(identity) ? identity.user.startsWith(ADMIN_PREFIX) : identity.kind !== 'proxy') {
      secured.socket.destroy();
      return undefined;
    }
    this.#server.serve(secured);
    return identity.kind === 'proxy' ? 'proxy' : 'user';
  }

  /** See `GrpcServer.reportReadiness`. */
  reportReadiness(isReady: () => boolean): void {
    this.#server.reportReadiness(isReady);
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
