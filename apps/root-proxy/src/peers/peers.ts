import type { MethodDefinition } from '@grpc/grpc-js';
import type { Lane, StreamPeer } from '@xylem/connection';
import type { access } from '@xylem/wire/access';
import { Peer } from './peer.ts';
import type { PeerAddress, PeerDeps } from './peer.ts';

/** By this time, a dead peer has lost its default lease, and a restarted one has been reached again. */
const OUTAGE_WARNING_MS = 10_000;

/** Maintains one connection to every other live root proxy. */
export class PeerPool {
  readonly #deps: PeerDeps;
  readonly #peers = new Map<string, Peer>();
  /** Former members that still carry user connections. */
  readonly #retired = new Set<Peer>();

  constructor(deps: PeerDeps) {
    this.#deps = deps;
  }

  /**
   * Applies a new membership list: connects to new members and retires removed ones. A new incarnation at the same
   * address needs no action, because a restart has already broken the old connections.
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

  /** Closes the connection and all lanes to a revoked root proxy, then reconnects. */
  cut(proxy: string, detail: string): void {
    for (const peer of [this.#peers.get(proxy), ...this.#retired]) if (peer?.at.proxy === proxy) peer.cut(detail);
  }

  /**
   * Like `cut`, for the root proxies that presented a matching certificate. Returns the number of matching root
   * proxies.
   */
  cutMatching(matches: (peer: StreamPeer) => boolean, detail: string): number {
    const matching = [...this.#peers.values(), ...this.#retired].filter((peer) => peer.hasPresented(matches));
    for (const peer of matching) peer.cut(detail);
    return matching.length;
  }

  /** Resolves to an idle lane to a peer, or to undefined if none is available in time. Never rejects. */
  takeLane(proxy: string, withinMs: number, isLastResort = false): Promise<Lane | undefined> {
    return this.#peers.get(proxy)?.takeLane(withinMs, isLastResort) ?? Promise.resolve(undefined);
  }

  releaseLane(proxy: string, lane: Lane): void {
    const peer = this.#peers.get(proxy);
    if (peer === undefined) lane.close();
    else peer.releaseLane(lane);
  }

  get(proxy: string): Peer | undefined {
    return this.#peers.get(proxy);
  }

  /** The round-trip time to the nearest root proxy of another region, or undefined if all are in this region. */
  get nextRegionMs(): number | undefined {
    const distancesMs = [...this.#peers.values()].flatMap(({ regionDistanceMs }) => regionDistanceMs ?? []);
    return distancesMs.length === 0 ? undefined : Math.min(...distancesMs);
  }

  /** Returns the sorted names of all other live members. */
  names(): readonly string[] {
    return [...this.#peers.keys()].toSorted();
  }

  /** Describes the members that this root proxy cannot reach. No other root proxy can see a cut in this direction. */
  listWarnings(now: number = performance.now()): access.HealthProblem[] {
    const { self } = this.#deps;
    return [...this.#peers.values()].flatMap(({ at: { proxy, address }, outage }) => {
      if (outage === undefined || now - outage.since < OUTAGE_WARNING_MS) return [];
      const remedy = `check that ${proxy} is running, its peer.advertise, and the firewall from ${self} to ${address}`;
      return { component: 'membership', detail: `${self} cannot reach ${proxy} (${outage.detail}); ${remedy}` };
    });
  }

  close(): void {
    for (const peer of [...this.#peers.values(), ...this.#retired]) peer.close();
    this.#peers.clear();
    this.#retired.clear();
  }
}

/** Other root proxies, by name. */
export interface CallablePeers {
  names(): readonly string[];
  get(proxy: string): Pick<Peer, 'unary'> | undefined;
}

/** Calls every other root proxy. `silent` names those that are unreachable or too slow. */
export async function callPeers<Request, Response>(
  peers: CallablePeers,
  method: MethodDefinition<Request, Response>,
  request: Request,
  deadlineMs: number,
): Promise<{ readonly answers: Response[]; readonly silent: string[] }> {
  const names = peers.names();
  const results = await Promise.all(
    names.map(async (name) =>
      peers
        .get(name)
        ?.unary(method, request, deadlineMs)
        .catch(() => undefined),
    ),
  );
  return {
    answers: results.filter((result) => result !== undefined),
    silent: names.filter((_, index) => results[index] === undefined),
  };
}

export function describeSilentPeers(names: readonly string[]): string {
  return `${names.length === 1 ? 'root proxy' : 'root proxies'} ${names.join(', ')} did not respond`;
}
