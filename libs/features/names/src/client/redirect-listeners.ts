import { once } from 'node:events';
import { createServer } from 'node:net';
import type { Server, Socket } from 'node:net';
import { BoundedMap } from '@xylem/base/bounded-map';
import { resetSocket } from '@xylem/connection';
import { isNameAddress } from '../protocol/addresses.ts';
import { HELPER_TIMEOUT_MS, MAX_LISTED_NAMES, MAX_PORT_LISTENERS, sendMessage } from '../protocol/messages.ts';
import type { HelperMessage } from '../protocol/messages.ts';

/**
 * Lifetime of cached address-to-name lookups. Must be far below the time after which the helper may reassign an
 * address.
 */
const NAME_CACHE_MS = 600_000;
const MAX_PENDING_LOOKUPS = 4_096;

type Destination = Pick<HelperMessage<'found'>, 'host' | 'port'>;
type Serve = (host: string, port: number, socket: Socket) => void;

/**
 * Starts a TCP server whose sockets are paused on accept and allow half-close. Resolves with the server and its port.
 */
export async function listenForStreams(
  address: string,
  port: number,
  accept: (socket: Socket) => void,
): Promise<{ readonly server: Server; readonly port: number }> {
  const server = createServer({ allowHalfOpen: true, pauseOnConnect: true, noDelay: true }, (socket) =>
    accept(socket.on('error', () => undefined)),
  );
  await once(server.listen(port, address), 'listening');
  // Ignore accept errors, such as running out of file descriptors, because each affects only one connection.
  const bound = server.on('error', () => undefined).address();
  return { server, port: typeof bound === 'object' && bound !== null ? bound.port : port };
}

/**
 * Accepts the connections that nftables redirects for this account. nftables rewrites the source address to the address
 * of the name, and each destination port has its own listener, so repeat connections need no query to the helper. The
 * first connection to a port arrives at a fallback listener, and the helper looks up its original destination port.
 */
export class RedirectListeners {
  readonly #helper: Socket;
  readonly #address: string;
  readonly #serve: Serve;
  readonly #servers: Server[] = [];
  /** The listener's port for each destination port, or 0 while it is being opened. */
  readonly #ports = new Map<number, number>();
  readonly #hosts = new BoundedMap<string, { readonly host: string; readonly at: number }>(MAX_LISTED_NAMES);
  readonly #lookups = new Map<number, (found: Destination) => void>();
  #fallback = 0;
  #nextId = 0;

  /** The listeners close with the connection to the helper. */
  constructor(helper: Socket, address: string, serve: Serve) {
    this.#helper = helper;
    this.#address = address;
    this.#serve = serve;
    helper.once('close', () => {
      for (const server of this.#servers) server.close();
      for (const settle of this.#lookups.values()) settle({});
    });
  }

  /**
   * Opens the listener for a destination port. Without a port, opens the fallback listener, which must be opened first.
   */
  async open(destination?: number): Promise<void> {
    const { server, port } = await listenForStreams(this.#address, 0, (socket) => this.#accept(socket, destination));
    if (this.#helper.destroyed) return void server.close();
    this.#servers.push(server);
    if (destination === undefined) this.#fallback = port;
    else this.#ports.set(destination, port);
    const ports = [...this.#ports].filter(([, local]) => local !== 0);
    sendMessage(this.#helper, { type: 'listeners', fallback: this.#fallback, ports });
  }

  found(message: HelperMessage<'found'>): void {
    this.#lookups.get(message.id)?.(message);
  }

  #accept(socket: Socket, destination: number | undefined): void {
    const { remoteAddress: address = '', remotePort } = socket;
    // No program can bind an address in the name range. A source address in that range therefore proves that nftables
    // checked the account and redirected the connection.
    if (!isNameAddress(address)) return resetSocket(socket, socket);
    const cached = this.#hosts.get(address);
    if (destination !== undefined && cached !== undefined && Math.abs(Date.now() - cached.at) < NAME_CACHE_MS)
      return this.#serve(cached.host, destination, socket);
    this.#lookUp(address, destination === undefined ? remotePort : undefined, ({ host, port = destination }) => {
      if (host === undefined || port === undefined) return resetSocket(socket, socket);
      this.#hosts.set(address, { host, at: Date.now() });
      this.#serve(host, port, socket);
      if (this.#ports.has(port) || this.#ports.size >= MAX_PORT_LISTENERS) return;
      this.#ports.set(port, 0);
      this.open(port).catch(() => this.#ports.delete(port));
    });
  }

  #lookUp(address: string, sourcePort: number | undefined, done: (found: Destination) => void): void {
    if (this.#lookups.size >= MAX_PENDING_LOOKUPS) return done({});
    const id = (this.#nextId += 1);
    const settle = (found: Destination): void => {
      clearTimeout(timer);
      this.#lookups.delete(id);
      done(found);
    };
    const timer = setTimeout(() => settle({}), HELPER_TIMEOUT_MS);
    this.#lookups.set(id, settle);
    sendMessage(this.#helper, { type: 'lookup', id, address, sourcePort });
  }
}
