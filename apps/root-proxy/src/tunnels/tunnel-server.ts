import { EventEmitter } from 'node:events';
import { status } from '@grpc/grpc-js';
import type {
  LivenessConfig,
  ProxyRunner,
  RootCloseReason,
  RootStatus,
  TunnelEffect,
  TunnelHost,
} from '@xylem/discovery';
import { setSilenceTimer } from '@xylem/net';
import { MAX_IDLE_MS } from '@xylem/discovery';
import { unreachable } from '@xylem/base';
import type { ProxyId } from '@xylem/base';
import { StatusError } from '@xylem/grpc';
import { MemoryCharge, hasMemoryForTunnel, tunnelChargeBytes } from '@xylem/connection';
import type { StreamPeer } from '@xylem/connection';
import { DISTRUSTED_CODE } from '@xylem/pki';
import { isShareSite } from '@xylem/policy';
import type { RunningShares } from '@xylem/proxy/auth/running-shares';
import type { Caller } from '@xylem/proxy/operations/callers';
import type { Tracing } from '@xylem/service';
import { carry } from '@xylem/wire';
import type { tunnel as wire } from '@xylem/wire';
import { now } from '@xylem/proxy/clock';
import type { RevocationChecker } from '../auth/revocation-checker.ts';
import type { ProxyRecorder } from '../telemetry/recorder.ts';
import type { RegistryChannel } from '../registry/registry-channel.ts';
import { LeafPolicyFeed } from './leaf-policies.ts';
import type { AgentLanePool } from './lane-pool.ts';
import { IdleProbes } from './idle-probes.ts';
import { tuneHeapForFleet } from './fleet-heap.ts';
import { AttachQuotas } from './attach-quotas.ts';
import { GossipSender } from './gossip-sender.ts';
import { GossipTracer } from './gossip-tracer.ts';
import { Tunnel } from './tunnel.ts';
import type { ControlStream, TunnelConnection, TunnelObserver } from './tunnel.ts';
import { checkAgentHello } from './hello.ts';
import type { AcceptedHello } from './hello.ts';
import { AgentInventory, describeArrival } from './agent-inventory.ts';
import type { TunnelEnd } from '../telemetry/events.ts';

export interface TunnelServerOptions {
  readonly maxTunnels: number;
  /** Maximum time between the TLS handshake and the Attach call. */
  readonly attachTimeoutMs: number;
  readonly proxy: ProxyId;
  readonly software: string;
  readonly liveness: LivenessConfig;
}

export interface TunnelServerDeps {
  readonly lanePool: AgentLanePool;
  /** Open tunnels by leaf cluster. The tunnel server writes this map and the router reads it. */
  readonly leaves: Map<string, Set<Tunnel>>;
  readonly runner: ProxyRunner;
  readonly recorder: ProxyRecorder;
  readonly tracing: Tracing;
  readonly link: RegistryChannel;
  readonly revoked: Pick<RevocationChecker, 'isDistrusted'>;
  readonly shares: Pick<RunningShares, 'bySite' | 'awaitStart'>;
}

/** Events of the tunnel server. Listeners run synchronously. */
interface TunnelServerEvents {
  opened: [tunnel: Tunnel];
  closed: [tunnel: Tunnel, end: TunnelEnd];
}

const { Reason } = carry;

/** Maps each close reason to the wire code that is sent to the agent. */
const REASON_OF_CLOSE: Readonly<Record<RootCloseReason, carry.Reason>> = {
  'duplicate-id': Reason.REASON_DUPLICATE_ID,
  replaced: Reason.REASON_REPLACED,
  'drain-deadline': Reason.REASON_DRAIN_DEADLINE,
  draining: Reason.REASON_SHUTDOWN,
  'standby-unwanted': Reason.REASON_CLAIM_HELD,
  'claim-lost': Reason.REASON_CLAIM_HELD,
  overloaded: Reason.REASON_OVERLOADED,
};

/**
 * How long a tunnel is reported as contested after another agent with the same name was refused. If that agent is still
 * running, it retries well within this time.
 */
const CONTESTED_MS = 60_000;
const HELLO_TIMEOUT_MS = 5_000;
/** How long a share's agent waits for the registry to announce its share here. */
const SHARE_WAIT_MS = 2_000;
const SHARE_ENDED = 'the share is not running';
/** Time allowed for final messages between the end of Attach and closing its connection. */
const LAST_MESSAGES_MS = 1_000;
/** Maximum number of open NAT probes. Each uses a file descriptor. */
const MAX_IDLE_PROBES = 2_048;
const RETRY_AFTER_MS = { draining: 1_000, overloaded: 20_000, refused: 5_000, share: 1_000 } as const;

/** Accepts tunnels from agents, reports the tunnels to ProxyRunner, and sends ProxyRunner's decisions to the agents. */
export class TunnelServer extends EventEmitter<TunnelServerEvents> implements TunnelHost, TunnelObserver {
  readonly #options: TunnelServerOptions;
  readonly #deps: TunnelServerDeps;
  readonly #runner: ProxyRunner;
  readonly #tunnels = new Map<string, Tunnel>();
  readonly #leaves: Map<string, Set<Tunnel>>;
  readonly #memory = new MemoryCharge();
  readonly #quotas = new AttachQuotas();
  readonly #idleProbes = new IdleProbes(MAX_IDLE_PROBES);
  /** Connections of agents that have not called Attach yet. */
  readonly #expected = new Map<StreamPeer, TunnelConnection>();
  readonly inventory: AgentInventory;
  /** The registry-signed policy of each leaf cluster that has a tunnel here. */
  readonly leafPolicies: LeafPolicyFeed;
  readonly gossipTracer: GossipTracer;
  readonly #gossip: GossipSender;
  /** The signed list of site proxies that each tunnel was last sent. */
  readonly #siteLists = new WeakMap<Tunnel, string>();
  #lastClosedAt = now();
  #trustGeneration = 0n;
  readonly #drained = Promise.withResolvers<void>();

  constructor(options: TunnelServerOptions, deps: TunnelServerDeps) {
    super();
    this.#options = options;
    this.#deps = deps;
    this.#leaves = deps.leaves;
    this.#runner = deps.runner;
    this.gossipTracer = new GossipTracer(deps.tracing, this.#tunnels);
    this.#gossip = new GossipSender(this.gossipTracer);
    const isAttached = (leaf: string, agent: string): boolean => this.#quotas.isAttached(leaf, agent);
    this.inventory = new AgentInventory({ link: deps.link, isAttached });
    this.leafPolicies = new LeafPolicyFeed(deps.link, (leaf, detail) => deps.recorder.leafPolicyFailed(leaf, detail));
  }

  status(): RootStatus {
    return this.#runner.claims.status();
  }

  /** Lists the tunnels that status reports and metrics show. A share is not a machine, so its tunnels are left out. */
  listMachineTunnels(): RootStatus['tunnels'] {
    return this.status().tunnels.filter(({ leaf }) => !isShareSite(leaf));
  }

  tunnel(id: string): Tunnel | undefined {
    return this.#tunnels.get(id);
  }

  get size(): number {
    return this.#tunnels.size;
  }

  /** For how long there has been no tunnel. */
  get emptyForMs(): number {
    return this.#tunnels.size === 0 ? now() - this.#lastClosedAt : 0;
  }

  /** Tunnels that reach this root proxy through another one. */
  get relayedTunnels(): number {
    return [...this.#tunnels.values()].filter(({ connection }) => connection.via !== undefined).length;
  }

  reportAgentsAgain(): void {
    this.inventory.reportAgain(this.#tunnels.values().map(describeArrival));
  }

  /** Tells current and future agents to renew their certificates, unless they already have this trust generation. */
  trustChanged(generation: bigint): void {
    if (generation <= this.#trustGeneration) return;
    this.#trustGeneration = generation;
    this.#gossip.trustChanged();
    for (const tunnel of this.#tunnels.values()) this.#adviseRenewal(tunnel);
  }

  #adviseRenewal(tunnel: Tunnel): void {
    if (this.#trustGeneration === 0n) return;
    tunnel.send({ $case: 'renewalDue', value: { trustGeneration: this.#trustGeneration } });
  }

  /** Returns whether a leaf cluster's `xylem-kubernetes` is an API server, or undefined if no agent here offers it. */
  findIsCluster(leaf: string): boolean | undefined {
    const nodes = [...(this.#leaves.get(leaf) ?? [])].flatMap(({ hello }) => hello.nodes);
    const reported = nodes.flatMap(({ isCluster }) => isCluster ?? []);
    return reported.length === 0 ? undefined : reported.includes(true);
  }

  /** Returns whether a node is a database, or undefined if the agents here disagree or none of them offers it. */
  findIsDatabase(leaf: string, node: string): boolean | undefined {
    const offered = [...(this.#leaves.get(leaf) ?? [])].flatMap(
      ({ hello }) => hello.nodes.find(({ name }) => name === node) ?? [],
    );
    const kinds = new Set(offered.map(({ databaseProtocol }) => databaseProtocol !== undefined));
    return kinds.size === 1 ? kinds.has(true) : undefined;
  }

  /** Counts the databases whose server has not confirmed a revocation, according to the agents connected here. */
  countUnconfirmedRevocations(): number {
    const databases = new Set<string>();
    for (const [leaf, tunnels] of this.#leaves)
      for (const { hello } of tunnels)
        for (const { name, hasUnconfirmedRevocation } of hello.nodes)
          if (hasUnconfirmedRevocation === true) databases.add(`${name}.${leaf}`);
    return databases.size;
  }

  /** Announces the shutdown. Resolves when all tunnels have closed or the deadline has passed. */
  drain(spreadMs: number, deadlineMs: number): Promise<void> {
    this.#idleProbes.cancelAll();
    this.#runner.feed({ type: 'drainRequested', spreadMs, deadlineMs });
    return this.#drained.promise;
  }

  /** Closes the selected tunnels, so that their agents reconnect through the load balancer to a ready root proxy. */
  disconnect(isSelected: (tunnel: Tunnel) => boolean, problem: string): void {
    const detail = `root proxy ${this.#options.proxy} is not ready: ${problem}`;
    for (const tunnel of [...this.#tunnels.values()])
      if (isSelected(tunnel) && !tunnel.isDraining) tunnel.goodbye(Reason.REASON_TUNNEL_LOST, 'unready', detail);
  }

  /** Closes the tunnels of a share that has ended, and with them its connections. */
  endShare(site: string): void {
    for (const tunnel of [...(this.#leaves.get(site) ?? [])]) tunnel.goodbye(Reason.REASON_DENIED, 'cut', SHARE_ENDED);
  }

  /** Closes every tunnel with a GOODBYE message. */
  stop(): void {
    this.#idleProbes.cancelAll();
    this.inventory.close();
    this.leafPolicies.close();
    for (const tunnel of [...this.#tunnels.values()])
      tunnel.goodbye(Reason.REASON_SHUTDOWN, 'shutdown', 'the root proxy is shutting down');
    this.#drained.resolve();
  }

  /** Registers an agent's gRPC connection, and closes it unless the agent attaches in time. */
  expect(peer: StreamPeer, connection: TunnelConnection): void {
    this.#expected.set(peer, connection);
    const late = (): void => {
      if (!this.#expected.delete(peer) || connection.socket.destroyed) return;
      this.#deps.recorder.attachTimedOut(peer.address);
      connection.socket.destroy();
    };
    setTimeout(late, this.#options.attachTimeoutMs).unref();
  }

  /** Serves a connection's only Attach stream, and closes the connection when the stream ends. */
  async attach(stream: ControlStream, identity: Caller<'agent-or-share'>): Promise<void> {
    const connection = this.#expected.get(stream.peer);
    if (connection === undefined)
      throw new StatusError(
        status.FAILED_PRECONDITION,
        'Attach was already called on this connection; open a new connection for each tunnel',
      );
    this.#expected.delete(stream.peer);
    try {
      await this.#serve(stream, identity, connection);
    } finally {
      setTimeout(() => connection.socket.destroy(), LAST_MESSAGES_MS).unref();
    }
  }

  /**
   * Keeps an agent's new connection idle for `idleMs`, and then closes it. Resolves with false if the probe ends early.
   */
  async probeIdle(peer: StreamPeer, agent: string, idleMs: number): Promise<boolean> {
    const socket = this.#expected.get(peer)?.socket;
    if (socket === undefined)
      throw new StatusError(status.FAILED_PRECONDITION, 'this connection is in use; open a new one for each probe');
    this.#expected.delete(peer);
    try {
      return await this.#idleProbes.hold(agent, socket, idleMs);
    } finally {
      setTimeout(() => socket.destroy(), LAST_MESSAGES_MS).unref();
    }
  }

  async #serve(stream: ControlStream, identity: Caller<'agent-or-share'>, connection: TunnelConnection): Promise<void> {
    const messages = stream[Symbol.asyncIterator]();
    const hello = await this.#awaitHello(stream, messages);
    const check = checkAgentHello(hello, identity, this.#options.proxy);
    if (!check.ok)
      return this.#refuse(stream, identity, check.refusal.reason, check.refusal.detail, RETRY_AFTER_MS.refused);
    if (identity.kind === 'share') {
      await this.#deps.shares.awaitStart(identity.leaf, SHARE_WAIT_MS);
      if (this.#deps.shares.bySite.get(identity.leaf)?.user !== identity.user)
        return this.#refuse(stream, identity, Reason.REASON_DENIED, SHARE_ENDED, RETRY_AFTER_MS.share);
    }
    const unwelcome = this.#checkAdmission(check.hello, identity.kind === 'share' ? identity.user : undefined);
    if (unwelcome !== undefined) return this.#refuse(stream, identity, ...unwelcome);
    await this.#welcome(stream, check.hello, connection).run(messages);
  }

  async #awaitHello(stream: ControlStream, messages: AsyncIterator<wire.AttachRequest>): Promise<wire.AgentHello> {
    const cancelTimer = setSilenceTimer(
      () => stream.cancel('timed out waiting for the hello message', status.DEADLINE_EXCEEDED),
      HELLO_TIMEOUT_MS,
    );
    const first = await messages.next();
    cancelTimer();
    const kind = first.done === true ? undefined : first.value.kind;
    if (kind?.$case !== 'hello') throw new StatusError(status.INVALID_ARGUMENT, 'the first message must be a hello');
    return kind.value;
  }

  /** Returns the reason, message and retry delay if a valid hello must be rejected for now. */
  #checkAdmission(hello: AcceptedHello, shareOwner: string | undefined): [carry.Reason, string, number] | undefined {
    const { proxy, maxTunnels } = this.#options;
    if (this.#runner.claims.status().draining)
      return [Reason.REASON_SHUTDOWN, `root proxy ${proxy} is shutting down`, RETRY_AFTER_MS.draining];
    if (this.#tunnels.has(hello.tunnel))
      return [Reason.REASON_PROTOCOL_ERROR, 'this tunnel_id is in use', RETRY_AFTER_MS.refused];
    if (this.#tunnels.size >= maxTunnels)
      return [
        Reason.REASON_OVERLOADED,
        `root proxy ${proxy} has reached its limit of ${maxTunnels} tunnels`,
        RETRY_AFTER_MS.overloaded,
      ];
    // Count only the memory used by tunnels. User connections must not cause a tunnel to be refused, because they may
    // need that tunnel in order to resume.
    if (!hasMemoryForTunnel(this.#tunnels.size))
      return [
        Reason.REASON_OVERLOADED,
        `root proxy ${proxy} has no memory for more than ${this.#tunnels.size} tunnels; give it more memory and restart it`,
        RETRY_AFTER_MS.overloaded,
      ];
    const refusal = this.#quotas.enter(hello.leaf, hello.agent, now(), shareOwner);
    return refusal && [Reason.REASON_OVERLOADED, refusal.detail, refusal.retryAfterMs];
  }

  #refuse(
    stream: ControlStream,
    identity: Caller<'agent-or-share'>,
    reason: carry.Reason,
    detail: string,
    retryAfterMs: number,
  ): void {
    this.#deps.recorder.tunnelRefused(
      stream.peer.address,
      `${identity.leaf}/${identity.agent}`,
      formatReason(reason),
      detail,
    );
    stream.send({ kind: { $case: 'refused', value: { reason, detail, retryAfterMs } } });
  }

  #welcome(stream: ControlStream, hello: AcceptedHello, connection: TunnelConnection): Tunnel {
    const { proxy, software, liveness } = this.#options;
    const tunnel = new Tunnel({ stream, hello, connection, liveness, observer: this });
    this.#tunnels.set(hello.tunnel, tunnel);
    this.#memory.set(tunnelChargeBytes(this.#tunnels.size));
    tuneHeapForFleet(this.#tunnels.size);
    const { incarnation } = this.#runner.claims.status();
    const { intervalMs: pingIntervalMs, deadAfterMs } = liveness;
    const via = connection.via ?? '';
    const maxIdleMs = hello.metered && MAX_IDLE_MS;
    tunnel.send({
      $case: 'welcome',
      value: { version: hello.version, proxy, incarnation, pingIntervalMs, deadAfterMs, maxIdleMs, via, software },
    });
    this.#deps.recorder.tunnelAttached(tunnel.summary);
    this.inventory.agentConnected(describeArrival(tunnel));
    const { leaf, agent, nonce, replaces } = hello;
    this.#deps.lanePool.tunnelOpened(tunnel);
    this.emit('opened', tunnel);
    this.#addToLeaf(tunnel);
    this.#runner.feed({ type: 'attachRequested', tunnel: tunnel.id, leaf, agent, nonce, replaces });
    this.#stopDialling(replaces);
    this.#adviseRenewal(tunnel);
    this.leafPolicies.add(tunnel);
    this.#sendSiteList(tunnel);
    // Close the tunnel when its TLS session is terminated; the agent is authorised again when it reconnects. If the
    // only cause was a distrusted root CA, the agent's connections resume once it reconnects with a certificate from
    // another CA.
    stream.peer.onEnding((detail) =>
      tunnel.goodbye(
        Reason.REASON_DENIED,
        this.#deps.revoked.isDistrusted(stream.peer) ? DISTRUSTED_CODE : 'cut',
        detail,
      ),
    );
    return tunnel;
  }

  #addToLeaf(tunnel: Tunnel): void {
    const { leaf } = tunnel.hello;
    const own = this.#leaves.get(leaf);
    if (own !== undefined) return void own.add(tunnel);
    this.#leaves.set(leaf, new Set([tunnel]));
  }

  #removeFromLeaf(tunnel: Tunnel): void {
    const { leaf } = tunnel.hello;
    const own = this.#leaves.get(leaf);
    own?.delete(tunnel);
    if (own?.size === 0) this.#leaves.delete(leaf);
    this.leafPolicies.remove(tunnel);
  }

  /** Stops routing new dials to a replaced tunnel. Its open connections continue. */
  #stopDialling(replaced: string | undefined): void {
    const tunnel = replaced === undefined ? undefined : this.#tunnels.get(replaced);
    if (tunnel === undefined || !this.#runner.claims.isFinishing(tunnel.id)) return;
    tunnel.isDraining = true;
  }

  #markContested({ leaf, agent }: AcceptedHello): void {
    for (const tunnel of this.#leaves.get(leaf) ?? [])
      if (tunnel.hello.agent === agent) tunnel.contestedUntil = now() + CONTESTED_MS;
  }

  offered(tunnel: Tunnel): void {
    this.inventory.agentConnected(describeArrival(tunnel));
  }

  policyNeeded(tunnel: Tunnel, isRequested: boolean): void {
    this.leafPolicies.catchUp(tunnel, isRequested);
  }

  leaving(tunnel: Tunnel): void {
    tunnel.isDraining = true;
    this.#runner.feed({ type: 'agentDraining', tunnel: tunnel.id });
  }

  restMs({ hello }: Tunnel): number {
    return this.#quotas.restMs(hello.leaf, hello.agent, now());
  }

  pinged(roundTripMs: number): void {
    this.#deps.recorder.pinged(roundTripMs);
  }

  alive(tunnel: Tunnel): void {
    this.#runner.feed({ type: 'challengeAnswered', tunnel: tunnel.id });
  }

  rejected(tunnel: Tunnel, detail: string): void {
    this.#deps.recorder.rejected(tunnel.summary, detail);
  }

  ended(tunnel: Tunnel, end: TunnelEnd): void {
    if (this.#tunnels.delete(tunnel.id)) this.#memory.set(tunnelChargeBytes(this.#tunnels.size));
    this.#lastClosedAt = now();
    this.#removeFromLeaf(tunnel);
    this.#quotas.left(tunnel.hello.leaf, tunnel.hello.agent);
    this.#deps.lanePool.tunnelClosed(tunnel);
    this.emit('closed', tunnel, end);
    this.#deps.recorder.tunnelClosed(tunnel.summary, end);
    this.inventory.agentDisconnected(describeArrival(tunnel), end);
    this.#runner.feed({ type: 'tunnelClosed', tunnel: tunnel.id });
  }

  siteListsChanged(): void {
    for (const tunnel of this.#tunnels.values()) this.#sendSiteList(tunnel);
  }

  #sendSiteList(tunnel: Tunnel): void {
    const statement = this.#runner.siteLists.get(tunnel.hello.leaf)?.statement ?? '';
    if (statement === (this.#siteLists.get(tunnel) ?? '')) return;
    this.#siteLists.set(tunnel, statement);
    tunnel.send({ $case: 'siteProxies', value: { statement } });
  }

  drained(): void {
    this.#drained.resolve();
  }

  tell(effect: TunnelEffect): void {
    const tunnel = this.#tunnels.get(effect.tunnel);
    if (tunnel === undefined) return;
    const { recorder } = this.#deps;
    switch (effect.type) {
      case 'grantClaim':
        tunnel.send({ $case: 'claimGranted', value: {} });
        tunnel.hasClaim = true;
        return recorder.granted(tunnel.summary);
      case 'confirmClaim': {
        const { token, incarnation } = effect;
        tunnel.send({ $case: 'claimRecorded', value: { token, incarnation } });
        return recorder.recorded(tunnel.summary, token);
      }
      case 'reportHeld':
        tunnel.send({ $case: 'claimHeld', value: { holder: effect.holder } });
        return recorder.held(tunnel.summary, effect.holder);
      case 'sendGossip':
        // A site proxy knows no member but itself.
        if (this.#deps.link.isSiteProxy) return;
        if (this.#gossip.send(tunnel, effect.snapshot)) recorder.gossipSent(tunnel.summary);
        return;
      case 'challengeTunnel':
        return tunnel.challenge();
      case 'closeTunnel':
        if (effect.reason === 'duplicate-id') this.#markContested(tunnel.hello);
        return tunnel.goodbye(REASON_OF_CLOSE[effect.reason], effect.reason, effect.detail);
      case 'announceDrain':
        tunnel.isDraining = true;
        // Send the current policy now, because the agent's next root proxy may be unable to reach a registry.
        this.leafPolicies.catchUp(tunnel, false);
        return tunnel.send({ $case: 'drain', value: { spreadMs: effect.spreadMs, deadlineMs: effect.deadlineMs } });
      default:
        return unreachable(effect);
    }
  }
}

/** Formats a reason for logs, for example `REASON_CLAIM_HELD` as `claim-held`. */
function formatReason(reason: carry.Reason): string {
  const name = Object.entries(Reason).find(([, code]) => code === reason)?.[0] ?? 'REASON_UNKNOWN';
  return name.slice('REASON_'.length).toLowerCase().replaceAll('_', '-');
}
