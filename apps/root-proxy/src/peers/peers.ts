import type { Lane } from '@xylem/connection';
import { Peer } from './peer.ts';
import type { PeerAddress, PeerDeps } from './peer.ts';

/** One kept connection per other live member. */
export class PeerPool {
  readonly #deps: PeerDeps;
  readonly #peers = new Map<string, Peer>();
  /** Members no more, with connections of users still running over them. */
  readonly #retired = new Set<Peer>();

  constructor(deps: PeerDeps) {
    this.#deps = deps;
  }

  /**
   * Takes over a membership: connects to who is new, and uses who has left no more. A new incarnation at the same address
   * changes nothing: when it is another process, its connections have broken by themselves.
   */
  replace(members: readonly PeerAddress[]): void {
    const wanted = new Map(members.filter(({ proxy }) => proxy !== this.#deps.self).map((at) => [at.proxy, at]));
    for (const [proxy, peer] of this.#peers) {
      const at = wanted.get(proxy);
      if (at?.address === peer.at.address) continue;
      this.#retire(peer);
      this.#peers.delete(proxy);
    }
    for (const [proxy, at] of wanted) {
      if (!this.#peers.has(proxy)) this.#peers.set(proxy, new Peer(at, this.#deps));
    }
  }

  #retire(peer: Peer): void {
    this.#retired.add(peer);
    void peer.retire().then(() => this.#retired.delete(peer));
  }

  /** Ends the connection to a root proxy that is trusted no more, with all that runs over it; it is dialled again. */
  cut(proxy: string, detail: string): void {
    for (const peer of [this.#peers.get(proxy), ...this.#retired]) if (peer?.at.proxy === proxy) peer.cut(detail);
  }

  /** A free lane to another root proxy; undefined when there is none within the time. Never rejects. */
  takeLane(proxy: string, withinMs: number): Promise<Lane | undefined> {
    return this.#peers.get(proxy)?.takeLane(withinMs) ?? Promise.resolve(undefined);
  }

  /** The lane may serve the next dial. */
  giveBackLane(proxy: string, lane: Lane): void {
    const peer = this.#peers.get(proxy);
    if (peer === undefined) lane.close();
    else peer.giveBackLane(lane);
  }

  get(proxy: string): Peer | undefined {
    return this.#peers.get(proxy);
  }

  /** Names of all live members but this one, in order. */
  names(): readonly string[] {
    return [...this.#peers.keys()].toSorted();
  }

  close(): void {
    for (const peer of [...this.#peers.values(), ...this.#retired]) peer.close();
    this.#peers.clear();
    this.#retired.clear();
  }
}
