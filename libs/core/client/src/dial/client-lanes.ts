import { formatTarget } from '@xylem/base';
import type { Target } from '@xylem/base';
import { IdleLanePool, TICKET_TTL_MS, outcomeFromWire, openLane } from '@xylem/connection';
import type { Lane } from '@xylem/connection';
import { HandshakePacer, Preconnector, clientTransport } from '@xylem/net';
import type { TlsDialOptions } from '@xylem/net';
import { parseIdentity } from '@xylem/pki';
import type { FileTlsSource, TlsMaterial } from '@xylem/pki';
import { toRootProxyError, proxyTo, rootProxies } from '../cluster/root-proxy-client.ts';
import type { ClientConfig } from '../profiles/config.ts';
import type { Exchange } from './dial-exchange.ts';
import { Regions } from './regions.ts';
import { ReuseWatch } from './reuse-watch.ts';
import { ClientSealedLanes } from './sealed-lanes.ts';
import { withProgress } from '../terminal/progress.ts';
import { ShortestPaths } from './shortest-paths.ts';

/**
 * How long a resume attempt waits for an unresponsive root proxy. The wait is short because the load balancer may still
 * route to the root proxy that failed.
 */
const SILENT_MS = 200;
/**
 * Replaces `SILENT_MS` if no root proxy has missed its heartbeats lately. This wait is longer, because a root proxy
 * that has just restarted is slow to complete the handshakes of all its clients.
 */
const BUSY_SILENT_MS = 1_000;
const MAX_SILENT_MS = 2_000;
const FROZEN_MEMORY_MS = 60_000;
/** Interval of the liveness check. A root proxy sends a heartbeat every 5 s. */
const LIVENESS_INTERVAL_MS = 6_000;
const MAX_MISSED_HEARTBEATS = 2;

/** The root proxy to which a lane is connected. */
interface LaneEntry {
  readonly proxy: string;
  readonly address: string;
  /** Equals `address` if that was chosen as the shortest path to a site, and is otherwise undefined. */
  readonly path: string | undefined;
  readonly login: TlsMaterial;
  readonly handshakeMs: number;
}

/** Opens and pools a client's lanes, and fails those that go silent. */
export class ClientLanes {
  readonly sealed: ClientSealedLanes;
  readonly paths: ShortestPaths;
  readonly preconnector = new Preconnector();
  readonly reuse: ReuseWatch = new ReuseWatch({
    silentMs: () => this.#resumeSilentMs(),
    openBeside: async (lane) => this.put(await this.#open(this.#entries.get(lane)?.path, this.#resumeSilentMs())),
    listLanes: () => [...this.#lanes, ...this.sealed.lanes],
  });
  readonly #config: ClientConfig;
  readonly #tls: FileTlsSource;
  readonly #regions: Regions;
  readonly #idle = new Map<LaneEntry['path'], IdleLanePool>();
  readonly #pacer = new HandshakePacer();
  /** One pacer per site, because a sealed lane's handshake also crosses the network link of that site's agent. */
  readonly #sealedPacers = new Map<string, HandshakePacer>();
  readonly #entries = new WeakMap<Lane, LaneEntry>();
  readonly #lanes = new Set<Lane>();
  readonly #looks = setInterval(() => this.#closeSilent(), LIVENESS_INTERVAL_MS).unref();
  /** How long it took to open the last lane. */
  #latestOpenMs = 0;
  /** The root proxy that the last lane reached. */
  #latestProxy = '';
  /** When a root proxy last missed its heartbeats. */
  #silenceSeenAt = -Infinity;
  #isClosed = false;

  constructor(config: ClientConfig, tls: FileTlsSource) {
    this.#config = config;
    this.#tls = tls;
    this.paths = new ShortestPaths(config, tls);
    this.#regions = new Regions(config.identityDir);
    this.sealed = new ClientSealedLanes({
      domain: config.domain,
      tls,
      regions: this.#regions,
      poolKey: (target) => `${formatTarget(target)} ${this.paths.find(target.leaf)}`,
      // Each address is tried again, because the load balancer may pick an unresponsive root proxy more than once.
      dialOptions: (control, grantMs) => ({
        ...this.#dialOptions(this.#entries.get(control)?.address, [...rootProxies(config), ...rootProxies(config)]),
        // The handshake travels the same path as the request that granted the lane, but needs a few more round trips.
        silentMs: Math.min(TICKET_TTL_MS / 2, Math.max(BUSY_SILENT_MS, 4 * grantMs)),
        hedge: this.#entries.get(control)?.path === undefined ? this.#regions.planHedge() : undefined,
      }),
      release: (lane) => this.put(lane),
    });
  }

  /** Returns the name of the root proxy at the other end of a lane. */
  entryOf(lane: Lane): string {
    return this.#entries.get(lane)?.proxy ?? '';
  }

  /** Returns an idle or new lane to a root proxy, on the shortest known path to the site. Rejects with a CommandError. */
  async take(leaf: string, isResume = false): Promise<Lane> {
    const path = this.paths.find(leaf);
    const idle = this.#takeIdle(path);
    if (idle !== undefined) return idle;
    if (isResume) return this.#open(path, this.#resumeSilentMs());
    let freed: Lane | undefined;
    const open = async (): Promise<Lane> => {
      freed = this.#takeIdle(path);
      return freed ?? this.#open(path, this.#pacer.silentMs);
    };
    return withProgress(
      'connecting to a root proxy',
      this.#pacer.run(open, (lane) => lane !== freed),
    );
  }

  /**
   * Skips the lanes of an earlier login, on which a root proxy would refuse the dials of another user, and those that
   * the load balancer may have sent to another region.
   */
  #takeIdle(path: LaneEntry['path']): Lane | undefined {
    return this.#idle.get(path)?.take((lane) => {
      const entry = this.#entries.get(lane);
      if (entry?.login !== this.#tls.current()) return false;
      return path !== undefined || this.#regions.isShortPath(entry.handshakeMs);
    });
  }

  /** Runs a sealed lane's set-up through the site's pacer, which limits concurrent handshakes. */
  async paceSealed<Result>(
    { leaf, node }: Target,
    setUp: () => Promise<Result>,
    isSample: (result: Result) => boolean,
  ): Promise<Result> {
    const pacer = this.#sealedPacers.getOrInsertComputed(leaf, () => new HandshakePacer());
    return pacer.run(setUp, isSample, node).finally(() => pacer.isIdle && this.#sealedPacers.delete(leaf));
  }

  /** Returns an unsealed lane to its pool. */
  put(lane: Lane): void {
    if (this.#isClosed) return lane.close();
    const path = this.#entries.get(lane)?.path;
    this.#idle.getOrInsertComputed(path, () => new IdleLanePool()).put(lane);
  }

  freeAfterwards(lane: Lane): void {
    const isSealed = this.sealed.agentOf(lane) !== undefined;
    void lane.done().then(() => (isSealed ? this.sealed.put(lane) : this.put(lane)));
  }

  /** After a failed dial, returns the lane to its pool, or closes the lane if it is no longer usable. */
  releaseRefused({ lane, answer, sealedTo }: Exchange): void {
    if (answer?.$case !== 'outcome') lane.close();
    else if (sealedTo === undefined) this.put(lane);
    else if (outcomeFromWire(answer.value.code) === 'tunnel-lost') lane.close();
    else this.sealed.put(lane);
  }

  /** Subjects a lane to the liveness check until it closes. */
  #watch(lane: Lane): Lane {
    this.#lanes.add(lane);
    void lane.closed.then(() => this.#lanes.delete(lane));
    return lane;
  }

  failAll(cause: string): void {
    for (const lane of [...this.#lanes]) lane.fail('tunnel-lost', cause);
  }

  close(): void {
    this.#isClosed = true;
    clearInterval(this.#looks);
    for (const pool of this.#idle.values()) pool.close();
    this.sealed.close();
    this.paths.close();
  }

  #dialOptions(first: string | undefined, others: readonly string[]): TlsDialOptions {
    const { root, timeoutMs } = this.#config;
    const address = first === undefined ? others : [first, ...others];
    return {
      address,
      proxy: proxyTo(root[0] ?? ''),
      transport: clientTransport(),
      timeoutMs,
      preconnector: this.preconnector,
    };
  }

  /**
   * Returns how long a resume waits for a handshake before it starts a second one. The wait grows when handshakes are
   * slow, because a second handshake would only add to the load of a busy root proxy.
   */
  #resumeSilentMs(): number {
    const mayBeFrozen = performance.now() - this.#silenceSeenAt < FROZEN_MEMORY_MS;
    return Math.min(MAX_SILENT_MS, Math.max(mayBeFrozen ? SILENT_MS : BUSY_SILENT_MS, 2 * this.#latestOpenMs));
  }

  async #open(path: string | undefined, silentMs?: number): Promise<Lane> {
    const startedAt = performance.now();
    const { domain } = this.#config;
    const login = this.#tls.current();
    let [address, handshakeMs] = ['', 0];
    const onConnected = (answered: string, ms: number): void => {
      if (address === '') [address, handshakeMs] = [answered, ms];
    };
    const hedge = path === undefined ? this.#regions.planHedge() : undefined;
    const options = { ...this.#dialOptions(path, rootProxies(this.#config)), silentMs, hedge, onConnected };
    const { lane, peer } = await openLane({ ...options, tls: this.#tls, serverName: domain }).catch(
      (error: unknown) => {
        // The link may have become too slow for hedging.
        this.#regions.forgetHandshakes();
        throw toRootProxyError(error);
      },
    );
    this.#latestOpenMs = performance.now() - startedAt;
    if (path !== undefined && address !== path) this.paths.forget(path);
    if (path === undefined) this.#regions.recordHandshake(handshakeMs);
    // The root proxy learns to expect heartbeats on this lane, and this client learns whether it answers pings.
    lane.ping();
    const identity = parseIdentity(peer.uris, domain);
    const proxy = identity.kind === 'proxy' ? identity.proxy : '';
    this.#latestProxy = proxy;
    // Root proxies of different regions or releases report different distances, so follow one at a time.
    lane.onHeartbeat = ({ nextRegionMs = 0 }) => proxy === this.#latestProxy && this.#regions.update(nextRegionMs);
    this.#entries.set(lane, { proxy, address, path: address === path ? path : undefined, login, handshakeMs });
    return this.#watch(lane);
  }

  /**
   * Fails lanes that have missed their heartbeats. A frozen or partitioned root proxy does not close its connections.
   */
  #closeSilent(): void {
    for (const lane of this.#lanes) {
      const isSilent = lane.countSilence() >= MAX_MISSED_HEARTBEATS;
      if (isSilent) this.#silenceSeenAt = performance.now();
      if (isSilent) lane.fail('tunnel-lost', 'the root proxy stopped responding');
      else lane.beat();
    }
    this.sealed.checkLiveness();
  }
}
