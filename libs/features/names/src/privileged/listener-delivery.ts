import { randomUUID } from 'node:crypto';
import type { Server, Socket } from 'node:net';
import { errorMessage } from '@xylem/base';
import { Connection, SocketEndpoint, resetSocket } from '@xylem/connection';
import { setLoopbackAlias } from '@xylem/platform/services';
import { LOOPBACK } from '@xylem/client/local/local-port';
import { parseNodeName } from '../protocol/addresses.ts';
import { HELPER_TIMEOUT_MS, sendMessage } from '../protocol/messages.ts';
import { listenForStreams } from '../client/redirect-listeners.ts';
import type { AddressTable } from './address-table.ts';
import type { IdentifyPeer } from './control-server.ts';
import { expandPorts, listOfferedRanges } from './listings.ts';
import type { Client, Delivery } from './system.ts';

const MAX_PORTS_PER_NAME = 128;
const MAX_LISTENERS = 4_096;
const MAX_WAITING_CONNECTIONS = 1_024;
const MAX_WARNINGS = 16;
const TICKET_BYTES = randomUUID().length;

/**
 * Delivers connections on macOS and Windows. When a name is first resolved, the helper starts listening on the name's
 * listed TCP ports. It identifies the account that made each connection, and relays the connection to that account's
 * client. The listeners stay open after the client exits, so that a cached address never reaches a local server on
 * 0.0.0.0.
 */
export class ListenerDelivery implements Delivery {
  readonly #table: AddressTable;
  readonly #identify: IdentifyPeer;
  readonly #aliases = new Map<string, Promise<void>>();
  readonly #listeners = new Map<string, Promise<{ readonly server: Server }>>();
  /** Accepted connections that no client has collected yet, by ticket. */
  readonly #waiting = new Map<string, Socket>();
  readonly #sockets = new Set<Socket>();
  readonly #withheld = new Map<string, string>();
  #relay: { readonly server: Server; readonly port: number } | undefined;
  #clients: readonly Client[] = [];

  constructor(table: AddressTable, identify: IdentifyPeer) {
    this.#table = table;
    this.#identify = identify;
  }

  async update(clients: readonly Client[]): Promise<void> {
    this.#clients = clients;
    this.#relay ??= await listenForStreams(LOOPBACK, 0, (socket) => this.#collect(socket));
  }

  async prepare(host: string, address: string): Promise<boolean> {
    const ports = new Set(this.#clients.flatMap((client) => listPorts(client, host)));
    if (ports.size === 0) return false;
    try {
      if (ports.size > MAX_PORTS_PER_NAME) throw new Error(`it has more than ${MAX_PORTS_PER_NAME} ports`);
      await getOrStart(this.#aliases, address, () => setLoopbackAlias(address, true));
      for (const port of ports)
        await getOrStart(this.#listeners, `${address}:${port}`, () =>
          listenForStreams(address, port, (socket) => void this.#offer(socket, address, port)),
        );
      this.#withheld.delete(host);
      return true;
    } catch (error) {
      if (this.#withheld.size < MAX_WARNINGS) this.#withheld.set(host, errorMessage(error));
      return false;
    }
  }

  warnings(client: Client): readonly string[] {
    const own = [...this.#withheld].filter(([host]) => listPorts(client, host).length > 0);
    return own.map(([host, cause]) => `${host} is not available by name (${cause}); reach it with xylem forward`);
  }

  async close(): Promise<void> {
    this.#relay?.server.close();
    for (const socket of this.#sockets) resetSocket(socket, socket);
    await Promise.allSettled([...this.#listeners.values()].map(async (listener) => (await listener).server.close()));
    for (const address of this.#aliases.keys()) await setLoopbackAlias(address, false);
  }

  async #offer(socket: Socket, address: string, port: number): Promise<void> {
    if (this.#waiting.size >= MAX_WAITING_CONNECTIONS) return resetSocket(socket, socket);
    const ticket = randomUUID();
    this.#waiting.set(ticket, socket);
    this.#track(socket).once('close', () => this.#waiting.delete(ticket));
    const account = await this.#identify(socket);
    const client = this.#clients.find((each) => each.account === account);
    const [host, relayPort] = [this.#table.hostAt(address), this.#relay?.port];
    if (client === undefined || host === undefined || relayPort === undefined) return resetSocket(socket, socket);
    sendMessage(client.socket, { type: 'connection', host, port, relayPort, ticket });
  }

  #collect(socket: Socket): void {
    const readTicket = (): void => {
      const ticket: unknown = socket.read(TICKET_BYTES);
      if (!Buffer.isBuffer(ticket)) return;
      socket.off('readable', readTicket);
      const waiting = this.#waiting.get(ticket.toString());
      if (waiting === undefined) return resetSocket(socket, socket);
      this.#waiting.delete(ticket.toString());
      void new Connection(new SocketEndpoint(waiting.setTimeout(0)), new SocketEndpoint(socket.setTimeout(0))).closed;
    };
    this.#track(socket).on('readable', readTicket);
  }

  #track(socket: Socket): Socket {
    this.#sockets.add(socket.once('close', () => this.#sockets.delete(socket)));
    return socket.setTimeout(HELPER_TIMEOUT_MS, () => resetSocket(socket, socket));
  }
}

function listPorts({ listings }: Client, host: string): readonly number[] {
  const name = parseNodeName(host);
  return name === undefined ? [] : expandPorts(listOfferedRanges(listings, name), 'tcp', MAX_PORTS_PER_NAME + 1);
}

/** Starts at most one task for each key. A task that has failed is started again by the next call. */
function getOrStart<Value>(
  tasks: Map<string, Promise<Value>>,
  key: string,
  start: () => Promise<Value>,
): Promise<Value> {
  if (!tasks.has(key) && tasks.size >= MAX_LISTENERS)
    throw new Error(`the helper has reached its limit of ${MAX_LISTENERS} listeners`);
  const task = tasks.getOrInsertComputed(key, start);
  task.catch(() => tasks.delete(key));
  return task;
}
