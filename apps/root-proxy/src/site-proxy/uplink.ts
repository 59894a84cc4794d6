import { once } from 'node:events';
import { connect, isIP } from 'node:net';
import type { Socket } from 'node:net';
import { errorMessage } from '@xylem/base';
import { Connection, SocketEndpoint } from '@xylem/connection';
import { raceConnections, readHostPort, SilentEndpoints, withDeadline } from '@xylem/net';
import { systemResolver } from '@xylem/net/resolve';
import type { ServerLocator } from '@xylem/net/server-locator';
import type { IncomingConnection } from '@xylem/proxy/net/clients';
import { unmapIpv4Address } from '@xylem/service';
import type { ProxyRecorder } from '../telemetry/recorder.ts';

const CONNECT_MS = 5_000;
/** Delay before the server's next IP address is tried in parallel. */
const SILENT_MS = 250;
/** Each connection uses two sockets. */
const MAX_OPEN = 2_048;
/** Lets the kernel notice a server that has vanished. */
const KEEPALIVE_MS = 60_000;

/**
 * Passes the connections that a site proxy does not serve to the deployment's public port, unread. The client then gets
 * exactly what it would get without the site proxy.
 */
export class Uplink {
  readonly #root: string;
  readonly #recorder: Pick<ProxyRecorder, 'connectionRejected'>;
  readonly #locator: Pick<ServerLocator, 'wrap'> | undefined;
  readonly #silent = new SilentEndpoints<string>(String);
  readonly #open = new Set<Socket>();

  constructor(
    root: string,
    recorder: Pick<ProxyRecorder, 'connectionRejected'>,
    locator?: Pick<ServerLocator, 'wrap'>,
  ) {
    this.#locator = locator;
    this.#root = root;
    this.#recorder = recorder;
  }

  /** Takes ownership of an unread connection. Never rejects. */
  async pass({ socket, source, leave }: IncomingConnection): Promise<void> {
    if (this.#open.size >= MAX_OPEN) {
      this.#recorder.connectionRejected(
        source,
        'relay-limit',
        `too many connections are being passed to ${this.#root}`,
      );
      return void socket.destroy();
    }
    leave();
    this.#open.add(socket);
    let server: Socket | undefined;
    try {
      server = await this.#connect(AbortSignal.timeout(CONNECT_MS));
      // If the name resolves to another of this listener's addresses, the connection is refused on its second pass.
      if (
        server.remoteAddress === unmapIpv4Address(socket.localAddress ?? '') &&
        server.remotePort === socket.localPort
      )
        throw new Error("it resolves to this site proxy; set siteProxy.root to the server's public address");
      if (!socket.destroyed) await new Connection(new SocketEndpoint(socket), new SocketEndpoint(server)).closed;
      else server.destroy();
    } catch (error) {
      const cause = error instanceof Error && error.name === 'AbortError' ? 'timed out' : errorMessage(error);
      this.#recorder.connectionRejected(source, 'unreachable', `cannot pass a connection to ${this.#root}: ${cause}`);
      for (const each of [socket, server]) each?.destroy();
    }
    this.#open.delete(socket);
  }

  async #connect(signal: AbortSignal): Promise<Socket> {
    const { host, port } = readHostPort(this.#root);
    const resolve = this.#locator?.wrap(systemResolver, port) ?? systemResolver;
    const addresses = isIP(host) === 0 ? await withDeadline(resolve(host, signal), CONNECT_MS) : [host];
    if (addresses === undefined) throw new Error('the DNS lookup timed out');
    const options = { port, noDelay: true, allowHalfOpen: true, keepAlive: true, keepAliveInitialDelay: KEEPALIVE_MS };
    const open = async (address: string): Promise<Socket> => {
      const server = connect({ host: address, ...options }).on('error', () => undefined);
      await once(server, 'connect', { signal }).catch((error: unknown) => {
        server.destroy();
        throw error;
      });
      return server;
    };
    return raceConnections(addresses, SILENT_MS, open, undefined, this.#silent);
  }

  close(): void {
    for (const socket of this.#open) socket.destroy();
  }
}
