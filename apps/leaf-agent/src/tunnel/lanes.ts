import { EventEmitter, once } from 'node:events';
import { setImmediate as yieldToEventLoop, setTimeout as pause } from 'node:timers/promises';
import { systemResolver } from '@xylem/net/resolve';
import { errorMessage } from '@xylem/base';
import {
  LANE_PROTOCOL,
  TICKET_TTL_MS,
  TlsServer,
  acceptSealedLane,
  outcomeToWire,
  openLane,
  MEMORY_COST,
  chargeMemoryDuring,
} from '@xylem/connection';
import type { Lane, StreamPeer } from '@xylem/connection';
import type { HedgePlan, HttpProxy, TransportSelector } from '@xylem/net';
import {
  ConnectError,
  HandshakeTimes,
  HandshakeWindow,
  Preconnector,
  checkDescriptorReserve,
  planHedge,
} from '@xylem/net';
import { parseIdentity, isLogin } from '@xylem/pki';
import type { TlsSource } from '@xylem/pki';
import type { carry } from '@xylem/wire';

interface Dials {
  /** Returns true if the lane now forwards a connection. */
  dial(lane: Lane, open: carry.Open): Promise<boolean>;
  /** Tells the root proxy why a lane that it requested could not be opened. */
  reportLaneFailure(detail: string): void;
}

export interface AgentLanePoolOptions {
  /** The load balancer's host:port. */
  readonly root: string;
  /** Set if there is no load balancer. Returns a root proxy's own host:port, which replaces `root`. */
  readonly findAddress?: (proxy: string) => string | undefined;
  /** HTTP proxy through which to reach the load balancer, if any. */
  readonly proxy: HttpProxy | undefined;
  /** Chooses between direct TLS and a WebSocket. Without it, connections are direct. */
  readonly transport?: TransportSelector | undefined;
  /**
   * Set if traffic is charged by volume. The agent then accepts a relayed lane, because finding a direct lane would
   * cost extra handshakes.
   */
  readonly metered?: boolean;
  readonly domain: string;
  readonly tls: TlsSource;
  /** Returns the reason to reject the root proxy's certificate, or undefined if it is acceptable. */
  readonly refusal: (peer: StreamPeer | undefined) => string | undefined;
  readonly onFailed: (failure: { readonly proxy: string; readonly detail: string }) => void;
}

/** Lane state for one root proxy to which this agent has a tunnel. */
interface ProxyLanes {
  /** Dial handlers, keyed by the tunnel ID that the agent assigned. */
  readonly tunnels: Map<string, Dials>;
  /** Idle lanes. */
  readonly free: Set<Lane>;
  readonly opening: Set<Promise<void>>;
  window: HandshakeWindow;
  /** When the window last measured concurrent handshakes. */
  measuredAt: number;
  /** Number of requested lanes that the agent has not started to open. */
  wanted: number;
  /** How many of the `wanted` lanes are for dials that request a sealed lane. */
  wantedSealed: number;
  /** When a failure to open a lane was last reported. */
  reportedAt: number;
  /** The root proxy's distance from the next region, or 0 if there is only one. */
  nextRegionMs: number;
  readonly handshakes: HandshakeTimes;
}

const OPEN_TIMEOUT_MS = 5_000;
const RETRY_MS = 200;
/** Attempt limit per lane. A connection without a server name may reach a different root proxy each time. */
const MAX_ATTEMPTS = 32;
/** Limit on idle and opening lanes per root proxy. It caps their memory at about 15 MB. */
const MAX_FREE = 256;
/** More concurrent handshakes than this count as a burst. */
const BURST_OPENING = 4;
/** A burst that follows another this soon, as a page's pictures follow the page, keeps its handshake window. */
const WINDOW_VALID_MS = 1_500;
const WELCOME_MS = 2_000;
/** Idle timeout for a lane. The root proxy normally closes unused lanes much sooner. */
const IDLE_TIMEOUT_MS = 180_000;
const REPORT_INTERVAL_MS = 5_000;
/** Interval of the heartbeats on a lane that is not being read. The root proxy relies on it. */
const PAUSED_BEAT_MS = 1_000;

/** Opens lanes when root proxies request them, and serves the dials on each lane one at a time. */
export class SpareLanePool {
  /**
   * Set while the agent has tunnels to only some root proxies. A lane without a server name would then usually reach a
   * root proxy that cannot use it.
   */
  hasTunnelLimit = false;
  readonly #options: AgentLanePoolOptions;
  readonly #reached = new Map<string, ProxyLanes>();
  /** Emits the ID of each new tunnel as an event name. */
  readonly #opened = new EventEmitter().setMaxListeners(MAX_FREE);
  /** The root proxy at the other end of each open lane. */
  readonly #peers = new Map<Lane, StreamPeer>();
  readonly #preconnector = new Preconnector();
  #pauseReports: NodeJS.Timeout | undefined;
  #isTryingDirect = false;
  /** Terminates the TLS of sealed lanes. It is created on first use. */
  #sealedServer: TlsServer | undefined;

  constructor(options: AgentLanePoolOptions) {
    this.#options = options;
  }

  tunnelOpened(proxy: string, tunnelId: string, dials: Dials): void {
    const reached = this.#reached.get(proxy) ?? {
      tunnels: new Map(),
      free: new Set(),
      opening: new Set(),
      window: new HandshakeWindow(),
      measuredAt: 0,
      wanted: 0,
      wantedSealed: 0,
      reportedAt: -Infinity,
      nextRegionMs: 0,
      handshakes: new HandshakeTimes(),
    };
    reached.tunnels.set(tunnelId, dials);
    this.#reached.set(proxy, reached);
    this.#opened.emit(tunnelId);
  }

  /** Removes a tunnel. If it was the last one to its root proxy, also closes that root proxy's idle lanes. */
  tunnelClosed(proxy: string, tunnelId: string): void {
    const reached = this.#reached.get(proxy);
    reached?.tunnels.delete(tunnelId);
    if (reached === undefined || reached.tunnels.size > 0) return;
    this.#reached.delete(proxy);
    for (const lane of reached.free) lane.close();
  }

  /**
   * Fails the lanes whose root proxy presented a certificate that is no longer acceptable. Each lane is checked
   * separately, because its certificate may differ from the tunnel's.
   */
  closeRefused(): void {
    for (const [lane, peer] of [...this.#peers]) {
      const detail = this.#options.refusal(peer);
      if (detail !== undefined) lane.fail('tunnel-lost', `the root proxy is untrusted: ${detail}`);
    }
  }

  /** Handles a root proxy's request for one more lane. */
  wanted(proxy: string, isSealed = false, nextRegionMs = 0): void {
    const reached = this.#reached.get(proxy);
    if (reached === undefined) return;
    reached.nextRegionMs = nextRegionMs;
    if (reached.opening.size === 0 && performance.now() - reached.measuredAt > WINDOW_VALID_MS)
      reached.window = new HandshakeWindow();
    reached.wanted += 1;
    if (isSealed) reached.wantedSealed = Math.min(reached.wanted, reached.wantedSealed + 1);
    this.#openWanted(proxy, reached);
  }

  /** Resolves when no more lanes are being opened to the root proxy. */
  async opened(proxy: string): Promise<void> {
    const opening = this.#reached.get(proxy)?.opening ?? new Set();
    // The iterator also visits the attempts that are added while it waits.
    for (const attempt of opening) await attempt;
  }

  /** Opens the agent's end of a sealed lane. Resolves with undefined if that fails or the peer is not `user`. */
  async acceptSealed(
    proxy: string,
    ticket: string,
    user: string,
  ): Promise<{ lane: Lane; peer: StreamPeer } | undefined> {
    const { root, proxy: httpProxy, transport, domain, tls } = this.#options;
    this.#sealedServer ??= new TlsServer(tls, [LANE_PROTOCOL], TICKET_TTL_MS, { resumesSessions: true });
    const route = {
      address: [root, root, root, root],
      proxy: httpProxy,
      transport,
      resolve: systemResolver,
      preconnector: this.#preconnector,
      timeoutMs: TICKET_TTL_MS,
      silentMs: this.#reached.get(proxy)?.window.silentMs,
      hedge: this.#planHedge(proxy),
    };
    const options = { ...route, serverName: `${proxy}.${domain}`, ticket };
    // The client tries again.
    const accepted = await acceptSealedLane(options, this.#sealedServer).catch((error: unknown) => {
      // Otherwise the client or the root proxy gave up, and has logged why.
      if (error instanceof ConnectError && error.stage !== 'tls') this.#report(proxy, error.message);
    });
    if (accepted === undefined) return undefined;
    const identity = parseIdentity(accepted.peer.uris, domain);
    if (isLogin(identity) && identity.user === user) return accepted;
    accepted.lane.fail('denied', 'this sealed lane was set up for another user');
    return undefined;
  }

  /** Returns how to hedge a connection that names the root proxy, and may therefore be relayed by another region. */
  #planHedge(proxy: string): HedgePlan | undefined {
    const reached = this.#reached.get(proxy);
    if (reached === undefined || this.#options.metered === true) return undefined;
    return planHedge(reached.nextRegionMs, reached.handshakes.fastestMs);
  }

  #openWanted(proxy: string, reached: ProxyLanes): void {
    if (this.#reached.get(proxy) !== reached) return;
    const { free, opening, window } = reached;
    while (reached.wanted > 0 && opening.size < window.size && free.size + opening.size < MAX_FREE) {
      // Near the file descriptor limit, open no more lanes. The waiting dials will be refused anyway, and one lane can
      // carry all the refusals.
      if (free.size + opening.size > 0 && checkDescriptorReserve('dial', opening.size) !== undefined) return;
      reached.wanted -= 1;
      const isSealed = reached.wantedSealed > 0;
      if (isSealed) reached.wantedSealed -= 1;
      const startedAt = performance.now();
      const opened = chargeMemoryDuring(MEMORY_COST.lane, this.#open(proxy, window.silentMs));
      const attempt: Promise<void> = opened.then((isOpen) => {
        const wasInBurst = opening.size > 1;
        opening.delete(attempt);
        if (isOpen) window.record(performance.now() - startedAt);
        if (isOpen && wasInBurst) reached.measuredAt = performance.now();
        // Start the sealed lane's TCP handshake now. It takes one round trip, so it completes just as the dial arrives.
        if (isOpen && isSealed) this.#preconnector.start();
        // After a failure, only a new request or dial starts another attempt, so an outage is not retried forever.
        if (isOpen) this.#openWanted(proxy, reached);
      });
      opening.add(attempt);
    }
  }

  /** Opens one lane to the root proxy, and reports whether that succeeded. */
  async #open(proxy: string, silentMs: number): Promise<boolean> {
    const isDirect = this.#options.findAddress !== undefined;
    const isNamed = isDirect || this.#reached.size > 1;
    // A lane opened with a TLS server name always reaches the intended root proxy, but may be relayed by another one.
    // Also try to open a direct lane.
    if (isNamed && !isDirect && !this.hasTunnelLimit) void this.#tryDirectLane();
    const giveUpAt = performance.now() + OPEN_TIMEOUT_MS;
    let failure = 'the load balancer keeps choosing other root proxies';
    // Without a server name, the load balancer may pick any root proxy, so retry until it picks the intended one.
    for (let attempt = 0; attempt < MAX_ATTEMPTS && this.#reached.has(proxy); attempt += 1) {
      const leftMs = giveUpAt - performance.now();
      if (leftMs < 1) break;
      // An agent that is limited to one tunnel omits the server name on every second attempt. A lane with a server name
      // may have to be relayed, which fails if root proxies cannot reach each other.
      const usesName = isNamed || ((this.hasTunnelLimit || this.#options.metered === true) && attempt % 2 === 0);
      try {
        if ((await this.#openOne(usesName ? proxy : undefined, leftMs, silentMs)) === proxy) return true;
      } catch (error) {
        // The link may have become too slow for hedging.
        this.#reached.get(proxy)?.handshakes.clear();
        // The last attempt may have had almost no time, so its timeout must not hide the cause.
        if (attempt === 0 || leftMs > 2 * RETRY_MS) failure = errorMessage(error);
        // During a rolling replacement, the load balancer may briefly have no healthy backend.
        await pause(RETRY_MS);
      }
    }
    this.#report(proxy, failure);
    return false;
  }

  #report(proxy: string, detail: string): void {
    const reached = this.#reached.get(proxy);
    if (reached === undefined || performance.now() - reached.reportedAt < REPORT_INTERVAL_MS) return;
    reached.reportedAt = performance.now();
    this.#options.onFailed({ proxy, detail });
    for (const dials of reached.tunnels.values()) dials.reportLaneFailure(detail);
  }

  /** Opens one lane without a server name. It is never relayed, and serves whichever root proxy it reaches. */
  async #tryDirectLane(): Promise<void> {
    if (this.#isTryingDirect) return;
    this.#isTryingDirect = true;
    // The attempt beside this one reports a failure.
    await this.#openOne(undefined, OPEN_TIMEOUT_MS).catch(() => undefined);
    this.#isTryingDirect = false;
  }

  /** Opens a lane and starts serving it. Resolves with the ID of the root proxy that it reached. */
  async #openOne(named: string | undefined, timeoutMs: number, silentMs?: number): Promise<string> {
    const { findAddress, proxy: httpProxy, transport, domain, tls, refusal } = this.#options;
    const root = findAddress?.(named ?? '') ?? this.#options.root;
    // List the address several times: if the load balancer picks an unresponsive root proxy, a later attempt may reach
    // another one. Use fewer attempts in a burst, when handshakes are slow because they share a CPU and further
    // attempts would only add to the load.
    const isBurst = [...this.#reached.values()].some(({ opening }) => opening.size > BURST_OPENING);
    const address = isBurst ? [root, root] : [root, root, root, root];
    const serverName = named === undefined ? domain : `${named}.${domain}`;
    const resolve = systemResolver;
    const options = { address, proxy: httpProxy, tls, serverName, resolve, timeoutMs: Math.ceil(timeoutMs) };
    const isSameServer = named !== undefined || (this.#reached.size === 1 && !this.hasTunnelLimit);
    const route = { preconnector: this.#preconnector, transport, silentMs, isSameServer };
    const hedge = named === undefined ? undefined : this.#planHedge(named);
    const onConnected = (_address: string, handshakeMs: number): void => {
      const reached = named === undefined ? undefined : this.#reached.get(named);
      if (reached !== undefined && reached.nextRegionMs > 0) reached.handshakes.record(handshakeMs);
    };
    const { lane, peer } = await openLane({ ...options, ...route, hedge, onConnected });
    const identity = parseIdentity(peer.uris, domain);
    if (identity.kind !== 'proxy' || refusal(peer) !== undefined) {
      lane.close();
      throw new Error(refusal(peer) ?? 'the server is not a root proxy');
    }
    const { proxy } = identity;
    this.#peers.set(lane, peer);
    this.#pauseReports ??= setInterval(() => this.#reportPauses(), PAUSED_BEAT_MS).unref();
    void lane.closed.then(() => this.#peers.delete(lane));
    void this.#serve(proxy, lane);
    return proxy;
  }

  #reportPauses(): void {
    for (const lane of this.#peers.keys()) lane.reportPause();
    if (this.#peers.size > 0) return;
    clearInterval(this.#pauseReports);
    this.#pauseReports = undefined;
  }

  async #serve(proxy: string, lane: Lane): Promise<void> {
    while (lane.isOpen) await this.#serveNext(proxy, lane);
  }

  async #serveNext(proxy: string, lane: Lane): Promise<void> {
    const reached = this.#reached.get(proxy);
    if (reached === undefined || reached.free.size >= MAX_FREE) return lane.close();
    reached.free.add(lane);
    const message = await lane.next(IDLE_TIMEOUT_MS);
    reached.free.delete(lane);
    if (message === undefined) return lane.close();
    if (message.$case !== 'open') return lane.fail('protocol-error', 'expected a request to open a connection');
    this.#openWanted(proxy, reached);
    const { tunnelId = '' } = message.value.claim ?? {};
    // A dial can arrive before its tunnel's welcome, because the two use different connections.
    if (!reached.tunnels.has(tunnelId)) {
      await once(this.#opened, tunnelId, { signal: AbortSignal.timeout(WELCOME_MS) }).catch(() => undefined);
    }
    const dials = reached.tunnels.get(tunnelId);
    const done = lane.done();
    if (dials === undefined) {
      const detail = 'the agent has closed this tunnel';
      lane.send({ $case: 'outcome', value: { code: outcomeToWire('tunnel-lost'), detail, via: [] } });
    } else if (await dials.dial(lane, message.value)) {
      return done;
    }
    // The root proxy reuses this lane for its next waiting dial, so open one lane fewer if file descriptors are scarce.
    if (reached.wanted > 0 && checkDescriptorReserve('dial') !== undefined) reached.wanted -= 1;
    // Yield to the event loop after each rejected dial, because a single read can contain thousands of them.
    await yieldToEventLoop();
  }
}
