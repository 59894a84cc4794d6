/** The two parts of the name helper that differ between Linux and the other systems. */
import type { Socket } from 'node:net';
import type { ClientMessage, Listing } from '../protocol/messages.ts';

/** The `xylem up` of one account. */
export interface Client {
  readonly account: string;
  readonly socket: Socket;
  listings: readonly Listing[];
  listeners: ClientMessage<'listeners'> | undefined;
}

/** Delivers each connection to a name's address to the client of the account that made it. */
export interface Delivery {
  /** Applies the current clients, and repairs what another program has changed. */
  update(clients: readonly Client[]): Promise<void>;
  /** Called before DNS reveals an address. Resolves with false if the name must be withheld. */
  prepare?(host: string, address: string): Promise<boolean>;
  /** Returns the address on which an account's client must listen. */
  listenAddress?(account: string): string;
  /** Resolves with the port that a connection to the client's fallback listener asked for. */
  findPort?(client: Client, address: string, sourcePort: number): Promise<number | undefined>;
  sendDatagram?(client: Client, message: ClientMessage<'datagram'>): void;
  warnings(client: Client): readonly string[];
  close(): Promise<void>;
}

export interface PublishedNames {
  readonly suffixes: readonly string[];
  /** The address of each listed name. */
  readonly hosts: ReadonlyMap<string, string>;
}

/** Makes the system resolve the names. */
export interface SystemResolver {
  /** Applies the names, and resolves with what to call the mechanism. The object is replaced when they change. */
  update(names: PublishedNames): Promise<string>;
  /** Makes the system forget that it was refused a name. */
  flushCache?(): Promise<void>;
  upstreamServers(): Promise<readonly string[]>;
  close(): Promise<void>;
}
