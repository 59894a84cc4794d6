import type { Socket } from 'node:dgram';
import { once } from 'node:events';
import { createUdpSocket } from '@xylem/connection';
import { sendMessage } from '../protocol/messages.ts';
import type { ClientMessage } from '../protocol/messages.ts';
import type { AddressTable } from './address-table.ts';
import { expandPorts } from './listings.ts';
import type { Client } from './system.ts';

export const MAX_UDP_PORTS = 64;
/** Privileged ports that have no assigned service. */
const RELAY_PORTS = { from: 916, to: 988 } as const;

/**
 * Relays the datagrams of one local OS user over the control connection to that user's xylem client. Datagrams are
 * redirected to privileged ports of
 * the helper rather than to the client, because UDP has no handshake in which nftables could check the receiver's
 * account.
 */
export class UdpRelay {
  /** Whether the client lists ports that are not relayed. */
  isIncomplete = false;
  readonly #client: Client;
  readonly #address: string;
  readonly #table: AddressTable;
  /** The socket for each destination port. */
  readonly #sockets = new Map<number, Socket>();

  constructor(client: Client, address: string, table: AddressTable) {
    this.#client = client;
    this.#address = address;
    this.#table = table;
  }

  /** Opens a relay socket for each listed UDP port. Resolves with pairs of destination port and relay port. */
  async update(): Promise<readonly (readonly [number, number])[]> {
    const offers = this.#client.listings.flatMap(({ nodes, networks }) => [...nodes, ...networks]);
    const ranges = offers.flatMap(({ ports }) => ports);
    const listed = expandPorts(ranges, 'udp', MAX_UDP_PORTS + 1);
    const wanted = listed.slice(0, MAX_UDP_PORTS);
    for (const [port, socket] of this.#sockets)
      if (!wanted.includes(port) && this.#sockets.delete(port)) socket.close();
    for (const port of wanted) if (!this.#sockets.has(port)) await this.#open(port);
    this.isIncomplete = this.#sockets.size < listed.length;
    return [...this.#sockets].map(([port, socket]) => [port, socket.address().port]);
  }

  send({ address, port, sourcePort, data }: ClientMessage<'datagram'>): void {
    this.#sockets.get(port)?.send(Buffer.from(data, 'base64'), sourcePort, address, () => undefined);
  }

  close(): void {
    for (const socket of this.#sockets.values()) socket.close();
    this.#sockets.clear();
  }

  /**
   * Binds a relay socket. The preferred relay port is derived from `port`, so that conntrack entries usually stay valid
   * across a restart.
   */
  async #open(port: number): Promise<void> {
    const count = RELAY_PORTS.to - RELAY_PORTS.from + 1;
    for (let attempt = 0; attempt < count; attempt += 1) {
      const socket = createUdpSocket(this.#address).on('error', () => undefined);
      try {
        await once(socket.bind(RELAY_PORTS.from + ((port + attempt) % count), this.#address), 'listening');
      } catch {
        socket.close();
        continue;
      }
      socket.on('message', (datagram, { address, port: sourcePort }) => {
        const [host, data] = [this.#table.hostAt(address), datagram.toString('base64')];
        if (host !== undefined)
          sendMessage(this.#client.socket, { type: 'datagram', host, address, port, sourcePort, data });
      });
      return void this.#sockets.set(port, socket);
    }
  }
}
