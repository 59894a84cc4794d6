import { withDeadline, setSilenceTimer } from '@xylem/net';
import type { MethodDefinition } from '@grpc/grpc-js';
import { backoffMs, errorMessage } from '@xylem/base';
import { IdleLanePool, openLane } from '@xylem/connection';
import type { Lane, MutualTlsOptions, StreamPeer } from '@xylem/connection';
import { GrpcChannel } from '@xylem/grpc';
import { systemResolver } from '@xylem/net/resolve';
import type { TlsSource } from '@xylem/pki';
import { health, MAX_ANSWER_BYTES } from '@xylem/wire';
import { PeerService } from '@xylem/wire/peer';
import type { access } from '@xylem/wire/access';
import type { ProxyRecorder } from '../telemetry/recorder.ts';
import type { RevocationChecker } from '../auth/revocation-checker.ts';

/** The address of another root proxy's peer service. */
export interface PeerAddress {
  readonly proxy: string;
  /** Address as host:port. */
  readonly address: string;
}

export interface PeerDeps {
  readonly self: string;
  readonly domain: string;
  readonly tls: TlsSource;
  readonly revoked: Pick<RevocationChecker, 'isRevoked'>;
  readonly recorder: Pick<ProxyRecorder, 'peerConnected' | 'peerLost'>;
}

/** Full-jitter backoff between attempts to connect to an unreachable member. */
const BACKOFF = { minMs: 100, maxMs: 5_000 } as const;

/**
 * Health check settings. Two consecutive failures detect a dead host within 10 s. The interval is jittered so that
 * peers do not synchronise.
 */
const CHECK = { intervalMs: 2_500, deadlineMs: 3_000, failures: 2 } as const;

/**
 * A dial that is unanswered after `afterMs` triggers an extra health check. If the check fails, new dials avoid the
 * peer. Open connections are closed only if the regular checks fail too.
 */
const STALL = { afterMs: 500, deadlineMs: 1_000 } as const;

/** Root proxies that are at least this far apart are in different regions. */
const REGION_DISTANCE_MS = 20;

/** Lanes to peers can switch to raw bytes at any time, so TCP keeps them alive in firewalls, instead of pings. */
const LANE_KEEPALIVE_MS = 20_000;

/**
 * A lane, or the raw socket of a sealed lane. The socket lacks `use` and `onRequest`, because this root proxy sends no
 * requests on it.
 */
type CarriedLane = Pick<Lane, 'closed' | 'fail'> & Partial<Pick<Lane, 'use' | 'onRequest'>>;

/**
 * Maintains the connection and the lanes to another root proxy, for as long as that proxy is a member of the root
 * cluster.
 */
export class Peer {
  readonly at: PeerAddress;
  readonly #deps: PeerDeps;
  readonly #idle = new IdleLanePool();
  /** Open lanes that end at the peer or are relayed by it. */
  readonly #lanes = new Set<CarriedLane>();
  /** The lanes whose dials have no other route, and therefore outlast a stall of the peer. */
  readonly #lastResorts = new WeakSet<CarriedLane>();
  /** The peer's TLS identity on each lane that this root proxy opened. */
  readonly #identities = new WeakMap<CarriedLane, StreamPeer>();
  #channel: GrpcChannel | undefined;
  #check: NodeJS.Timeout | undefined;
  /** The connection attempt in progress, which new dials wait for. Never rejects. */
  #attempt: Promise<void> = Promise.resolve();
  #retry: NodeJS.Timeout | undefined;
  /** Timer of the stall check. Set when a request is sent on a lane, and cleared when the check has finished. */
  #stallCheck: NodeJS.Timeout | undefined;
  /** The `onSilent` callbacks of dials that are waiting for a message relayed by this peer. */
  readonly #waiting = new Set<() => void>();
  #isSilent = false;
  #failures = 0;
  #outage: { readonly since: number; readonly detail: string } | undefined;
  #roundTripsMs: readonly number[] = [];
  #lostAt = -Infinity;
  /** Aborts the lanes that are being opened when the peer is lost. */
  #loss = new AbortController();
  #closed = false;

  constructor(at: PeerAddress, deps: PeerDeps) {
    this.at = at;
    this.#deps = deps;
    this.#connect();
  }

  /** Whether the peer left its latest health check or handshake unanswered. Dials then prefer other routes. */
  get isSilent(): boolean {
    return this.#isSilent;
  }

  /** Whether the peer has a connection, on which it may be merely slow to answer. */
  get isConnected(): boolean {
    return this.#channel !== undefined;
  }

  /** The minimum round-trip time of the last four health checks. The minimum filters out event loop delays. */
  get roundTripMs(): number | undefined {
    return this.#roundTripsMs.length === 0 ? undefined : Math.min(...this.#roundTripsMs);
  }

  /** The round-trip time to the peer if that puts it in another region, and otherwise undefined. */
  get regionDistanceMs(): number | undefined {
    return this.isConnected ? findRegionDistance(this.#roundTripsMs) : undefined;
  }

  /** While there is no connection, the monotonic time of the first failure and the cause of the latest one. */
  get outage(): { readonly since: number; readonly detail: string } | undefined {
    return this.#outage;
  }

  wasLostWithin(ms: number): boolean {
    return performance.now() - this.#lostAt < ms;
  }

  /** Calls `onSilent` if the peer turns out not to respond. Returns a function that ends the watch. */
  watch(onSilent: () => void): () => void {
    this.#waiting.add(onSilent);
    this.#watchRequests();
    return () => void this.#waiting.delete(onSilent);
  }

  /** Resolves to an idle lane, or to undefined if the peer cannot be reached in time. */
  async takeLane(withinMs: number, isLastResort = false): Promise<Lane | undefined> {
    const lane = await this.#findLane(withinMs);
    if (lane !== undefined && isLastResort) this.#lastResorts.add(lane);
    return lane;
  }

  async #findLane(withinMs: number): Promise<Lane | undefined> {
    const startedAt = performance.now();
    const idle = this.#idle.take();
    if (idle !== undefined) return idle;
    if ((await this.#ready(withinMs)) === undefined) return undefined;
    const timeoutMs = Math.max(1, Math.ceil(withinMs - (performance.now() - startedAt)));
    const options = { ...this.#to(), timeoutMs, signal: this.#loss.signal };
    // The dial that requested the lane reports the failure.
    const opened = await openLane(options, LANE_KEEPALIVE_MS).catch(() => undefined);
    if (opened === undefined && timeoutMs >= STALL.afterMs) this.#isSilent = true;
    if (opened === undefined) return undefined;
    const { lane, peer } = opened;
    if (this.#deps.revoked.isRevoked(peer)) {
      lane.close();
      return undefined;
    }
    this.#identities.set(lane, peer);
    this.carries(lane);
    return lane;
  }

  /** Tracks a lane so that it fails if the peer stops responding. A frozen process does not close its sockets. */
  carries(lane: CarriedLane): void {
    this.#lanes.add(lane);
    lane.onRequest = () => this.#watchRequests();
    void lane.closed.then(() => this.#lanes.delete(lane));
  }

  releaseLane(lane: Lane): void {
    this.#lastResorts.delete(lane);
    this.#idle.put(lane);
  }

  /** Fetches the peer's status. Rejects with a one-line error on timeout. */
  async describe(withinMs: number, leaf = ''): Promise<access.ProxyStatus> {
    const { status } = await this.unary(PeerService.describe, { leaf }, withinMs);
    if (status === undefined) throw new Error(`root proxy ${this.at.proxy} returned an empty response`);
    return status;
  }

  /** Calls a PeerService method. Rejects with a one-line error on timeout. */
  async unary<Request, Response>(
    method: MethodDefinition<Request, Response>,
    request: Request,
    withinMs: number,
  ): Promise<Response> {
    const channel = await this.#ready(withinMs);
    if (channel !== undefined) return channel.unary(method, request, withinMs);
    throw new Error(`root proxy ${this.at.proxy} at ${this.at.address} cannot be reached`);
  }

  /**
   * Stops reconnecting and resolves when no lane is left. A removed peer may have lost nothing but its registry
   * session, so lanes in use stay open for as long as the peer responds.
   */
  async retire(): Promise<void> {
    this.#stop();
    await Promise.all([...this.#lanes].map(({ closed }) => closed));
    this.close();
  }

  /** Reports whether the peer presented a matching certificate on a connection that this root proxy opened. */
  hasPresented(matches: (peer: StreamPeer) => boolean): boolean {
    const presented = [this.#channel?.peer, ...[...this.#lanes].map((lane) => this.#identities.get(lane))];
    return presented.some((peer) => peer !== undefined && matches(peer));
  }

  /** Closes the connection and all lanes, then reconnects with backoff. */
  cut(detail: string): void {
    const channel = this.#channel;
    this.#lose(detail);
    channel?.close();
    if (channel !== undefined) this.#failed(detail);
  }

  /** Ends the connection and all lanes. */
  close(): void {
    const channel = this.#channel;
    this.#stop();
    clearTimeout(this.#check);
    clearTimeout(this.#stallCheck);
    this.#lose('this root proxy is shutting down');
    channel?.close();
  }

  #stop(): void {
    this.#closed = true;
    clearTimeout(this.#retry);
    this.#idle.close();
  }

  #lose(detail: string): void {
    this.#channel = undefined;
    this.#lostAt = performance.now();
    this.#loss.abort();
    this.#loss = new AbortController();
    for (const lane of [...this.#lanes]) lane.fail('tunnel-lost', `root proxy ${this.at.proxy}: ${detail}`);
  }

  async #ready(withinMs: number): Promise<GrpcChannel | undefined> {
    if (this.#channel === undefined) await withDeadline(this.#attempt, withinMs);
    return this.#channel;
  }

  #to(): MutualTlsOptions {
    const { address, proxy } = this.at;
    const { tls, domain } = this.#deps;
    return { address, resolve: systemResolver, tls, serverName: `${proxy}.${domain}` };
  }

  #connect(): void {
    this.#attempt = this.#try();
  }

  async #try(): Promise<void> {
    const channel = new GrpcChannel({ ...this.#to(), maxMessageBytes: MAX_ANSWER_BYTES });
    try {
      await channel.connect();
    } catch (error) {
      return this.#failed(errorMessage(error));
    }
    if (this.#closed) return channel.close();
    if (channel.peer !== undefined && this.#deps.revoked.isRevoked(channel.peer)) {
      channel.close();
      return this.#failed('its certificate was revoked');
    }
    this.#failures = 0;
    this.#outage = undefined;
    this.#isSilent = false;
    this.#channel = channel;
    this.#deps.recorder.peerConnected(this.at.proxy);
    this.#checkLater(channel, 0);
    void this.#watch(channel);
  }

  async #watch(channel: GrpcChannel): Promise<void> {
    const loss = await channel.lost;
    if (this.#channel === channel) this.cut(loss.detail);
  }

  #checkLater(channel: GrpcChannel, failures: number): void {
    clearTimeout(this.#check);
    this.#check = setTimeout(() => void this.#probe(channel, failures), CHECK.intervalMs * (0.75 + Math.random() / 2));
  }

  async #probe(channel: GrpcChannel, failuresBefore: number): Promise<void> {
    const startedAt = performance.now();
    const alive = await responds(channel, CHECK.deadlineMs);
    if (this.#channel !== channel) return;
    this.#isSilent = !alive;
    if (alive) this.#roundTripsMs = [...this.#roundTripsMs.slice(-3), performance.now() - startedAt];
    const failures = alive ? 0 : failuresBefore + 1;
    if (failures >= CHECK.failures) this.cut('it stopped responding');
    else this.#checkLater(channel, failures);
  }

  #watchRequests(): void {
    this.#stallCheck ??= setTimeout(() => void this.#checkStall(), STALL.afterMs).unref();
  }

  /**
   * Fails the unanswered dials and the idle lanes of a peer that does not respond. Established connections are not
   * affected.
   */
  async #checkStall(): Promise<void> {
    const isWaiting = (): boolean => this.#waiting.size > 0 || [...this.#lanes].some(({ use }) => use === 'requesting');
    const channel = this.#channel;
    if (channel !== undefined && isWaiting() && !(await responds(channel, STALL.deadlineMs))) {
      this.#isSilent = true;
      for (const onSilent of [...this.#waiting]) onSilent();
      const unused = [...this.#lanes].filter(({ use }) => use === 'requesting' || use === 'idle');
      for (const lane of unused)
        if (!this.#lastResorts.has(lane)) lane.fail('tunnel-lost', `root proxy ${this.at.proxy} does not respond`);
    }
    this.#stallCheck = undefined;
    if (isWaiting()) this.#watchRequests();
  }

  #failed(detail: string): void {
    if (this.#closed) return;
    if (this.#failures === 0) this.#deps.recorder.peerLost(this.at.proxy, detail);
    this.#outage = { since: this.#outage?.since ?? performance.now(), detail };
    const ceilingMs = backoffMs(this.#failures, BACKOFF);
    this.#failures += 1;
    this.#retry = setTimeout(() => this.#connect(), Math.random() * ceilingMs);
  }
}

/** One slow health check proves nothing, because either root proxy may have been busy. */
export function findRegionDistance(roundTripsMs: readonly number[]): number | undefined {
  const fastestMs = Math.min(...roundTripsMs);
  return roundTripsMs.length > 1 && fastestMs >= REGION_DISTANCE_MS ? Math.round(fastestMs) : undefined;
}

function responds(channel: GrpcChannel, deadlineMs: number): Promise<boolean> {
  const { promise, resolve } = Promise.withResolvers<boolean>();
  const cancelTimer = setSilenceTimer(() => resolve(false), deadlineMs);
  // The call's own deadline only frees it. It would also count a stall of this process.
  channel.unary(health.HealthService.check, { service: '' }, 20 * deadlineMs).then(
    () => resolve(true),
    () => resolve(false),
  );
  return promise.finally(cancelTimer);
}
