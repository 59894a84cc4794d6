import type { Instant } from '@xylem/base';

export interface QueuedHandshake {
  readonly network: string;
  readonly arrivedAt: Instant;
  readonly decide: (isAdmitted: boolean) => void;
}

/** Waiting handshakes. Client networks take turns, so a flood from one network delays only that network. */
export class HandshakeQueue {
  /** In serving order. Each list is oldest first. */
  readonly #byNetwork = new Map<string, QueuedHandshake[]>();
  /** In order of arrival. */
  readonly #all = new Set<QueuedHandshake>();

  get size(): number {
    return this.#all.size;
  }

  get oldest(): QueuedHandshake | undefined {
    return this.#all.values().next().value;
  }

  add(handshake: QueuedHandshake): void {
    const own = this.#byNetwork.get(handshake.network) ?? [];
    own.push(handshake);
    this.#byNetwork.set(handshake.network, own);
    this.#all.add(handshake);
  }

  /** Returns the handshake, or undefined if it is not queued. */
  remove(handshake: QueuedHandshake | undefined): QueuedHandshake | undefined {
    if (handshake === undefined || !this.#all.delete(handshake)) return undefined;
    const own = this.#byNetwork.get(handshake.network) ?? [];
    own.splice(own.indexOf(handshake), 1);
    if (own.length === 0) this.#byNetwork.delete(handshake.network);
    return handshake;
  }

  /** Removes the next network's oldest handshake, and moves that network to the back. */
  takeNext(): QueuedHandshake | undefined {
    const [first] = this.#byNetwork;
    if (first === undefined) return undefined;
    const [network, own] = first;
    this.#byNetwork.delete(network);
    this.#byNetwork.set(network, own);
    return this.remove(own[0]);
  }

  /** Removes the handshake that would be served last: the newest of the network that has the most. */
  takeLast(): QueuedHandshake | undefined {
    let largest: readonly QueuedHandshake[] = [];
    for (const own of this.#byNetwork.values()) if (own.length >= largest.length) largest = own;
    return this.remove(largest.at(-1));
  }
}
