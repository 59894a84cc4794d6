import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import type { ProxyId } from '@xylem/base';
import type { Journal } from '../journal.ts';

/** A connection of an agent, direct or through another root proxy. */
export interface TunnelConnection {
  /** What StreamPeer.address says of it. */
  readonly label: string;
  /** The root proxy that relays it; undefined for a direct one. */
  readonly via: ProxyId | undefined;
  /** The agent's address, as whoever accepted it saw it. */
  readonly source: string;
  /** Ends the connection under all its streams. Idempotent. */
  close(): void;
}

interface Entry extends TunnelConnection {
  readonly stream: Duplex;
  readonly deadline: NodeJS.Timeout;
  readonly settled: () => void;
  attached: boolean;
}

export type AttachAdmission =
  | { readonly kind: 'admitted'; readonly connection: TunnelConnection }
  /** The connection has an Attach already, or it had one. */
  | { readonly kind: 'second' }
  | { readonly kind: 'unknown' };

/**
 * Connections of agents by the address that their streams report, so that an Attach finds the connection it came on.
 * One that does not attach in time is closed, however far its handshakes have come.
 */
export class TunnelConnections {
  readonly #attachTimeoutMs: number;
  readonly #journal: Pick<Journal, 'attachTimedOut'>;
  readonly #entries = new Map<string, Entry>();
  /** Numbers connections of which two may have one source. */
  #lastNumber = 0;

  /** @param attachTimeoutMs From accept to hello, TLS included. */
  constructor(attachTimeoutMs: number, journal: Pick<Journal, 'attachTimedOut'>) {
    this.#attachTimeoutMs = attachTimeoutMs;
    this.#journal = journal;
  }

  get size(): number {
    return this.#entries.size;
  }

  /**
   * The label of the answer has to be handed on as the connection's address.
   *
   * @param settled Called once, when the connection has attached, has proved to be no agent's, or has ended.
   */
  addDirect(socket: Socket, source: string, settled: () => void): TunnelConnection {
    // Two balancers may each have a connection from the same port of one client.
    const label = this.#entries.has(source) ? `${source} #${this.#nextNumber()}` : source;
    return this.#add(socket, label, undefined, source, settled);
  }

  /** As addDirect. */
  addRelayed(stream: Duplex, via: ProxyId, source: string, settled: () => void): TunnelConnection {
    return this.#add(stream, `${source} via ${via} #${this.#nextNumber()}`, via, source, settled);
  }

  /** The connection with this label has shown a certificate that is no agent's: no Attach is waited for. */
  notAnAgent(label: string): void {
    const entry = this.#entries.get(label);
    if (entry === undefined) return;
    this.#entries.delete(label);
    clearTimeout(entry.deadline);
    entry.attached = true;
    entry.settled();
  }

  /** An Attach stream has begun on the connection with this label. One per connection. */
  attach(label: string): AttachAdmission {
    const entry = this.#entries.get(label);
    if (entry === undefined) return { kind: 'unknown' };
    if (entry.attached) return { kind: 'second' };
    entry.attached = true;
    clearTimeout(entry.deadline);
    entry.settled();
    return { kind: 'admitted', connection: entry };
  }

  closeAll(): void {
    for (const entry of [...this.#entries.values()]) entry.close();
  }

  #nextNumber(): number {
    this.#lastNumber += 1;
    return this.#lastNumber;
  }

  #add(stream: Duplex, label: string, via: ProxyId | undefined, source: string, settled: () => void): TunnelConnection {
    const late = (): void => {
      this.#journal.attachTimedOut(source);
      stream.destroy();
    };
    const deadline = setTimeout(late, this.#attachTimeoutMs);
    const entry: Entry = {
      label,
      via,
      source,
      stream,
      deadline,
      settled,
      attached: false,
      close: () => void stream.destroy(),
    };
    this.#entries.set(label, entry);
    stream.once('close', () => {
      clearTimeout(deadline);
      if (this.#entries.get(label) === entry) this.#entries.delete(label);
      if (!entry.attached) settled();
    });
    return entry;
  }
}
