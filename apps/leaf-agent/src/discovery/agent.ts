import type { OfferedNetwork } from '@xylem/agent/networks/schema';
import { MAX_NETWORK_LIST_BYTES } from '@xylem/agent/networks/schema';
import { describeHost } from '@xylem/agent/nodes/host-info';
import type { ListedNode } from '@xylem/agent/nodes/list';
import type { LeafPolicyCache } from '@xylem/agent/trust/leaf-policy';
import { withDeadline } from '@xylem/net';
import type { HttpProxy, TransportSelector } from '@xylem/net';
import { AgentRunner, DialFence, GreedyDiscovery } from '@xylem/discovery';
import type { AgentHost, LeafConfig, LeafEffect, LeafEvent, LeafStatus } from '@xylem/discovery';
import type { ProxyId, TunnelId } from '@xylem/base';
import type { AuditLog } from '@xylem/audit';
import type { TlsSource } from '@xylem/pki';
import type { StatementVerifier } from '@xylem/pki/statements';
import { SYSTEM_CLOCK, SYSTEM_RANDOM } from '@xylem/platform';
import { ATTRIBUTE, EVENT, SPAN } from '@xylem/service';
import type { Telemetry } from '@xylem/service';
import { RenewalService, tunnel as wire } from '@xylem/wire';
import type { enrolment } from '@xylem/wire';
import { VERSION } from '@xylem/service/version';
import { CAPABILITIES } from '@xylem/policy';
import { DiscoveryObserver } from '../telemetry/discovery-observer.ts';
import type { DiscoveryDialDetails } from '../telemetry/discovery-observer.ts';
import { DiscoveryTracer } from '../telemetry/discovery-tracer.ts';
import { AdaptiveKeepalive } from '../tunnel/adaptive-keepalive.ts';
import type { AgentTunnel, DiscoveryMessage, TunnelCloseInfo } from '../tunnel/agent-tunnel.ts';
import { createRootChannel } from '../tunnel/attach.ts';
import type { AttachedTunnel } from '../tunnel/attach.ts';
import type { DialHandlerDeps } from '../tunnel/dial-handler.ts';
import { verifyGossip, verifySiteList } from '../trust/gossip-verification.ts';
import { PolicyReceiver } from '../trust/policy-receiver.ts';
import type { PolicyMessage } from '../trust/policy-receiver.ts';
import { PROTOCOL_VERSIONS } from '../version.ts';
import { PoolReporter, buildPoolReport } from './pool-report.ts';
import type { AddressFinder } from './address-finder.ts';
import { SiteProxyTunnels } from './site-proxies.ts';
import { TunnelDialer } from './tunnel-dialer.ts';
import type { DialEffect, DialPlan } from './tunnel-dialer.ts';
import { toLeafEvent } from './tunnel-events.ts';

export interface DiscoveryAgentDeps {
  readonly root: string;
  /** HTTP proxy through which to reach the load balancer, if any. */
  readonly proxy: HttpProxy | undefined;
  /** Chooses between direct TLS and a WebSocket. Without it, connections are direct. */
  readonly transport?: TransportSelector | undefined;
  /** Undefined if the agent uses no address but `root`. */
  readonly finder?: AddressFinder | undefined;
  readonly domain: string;
  readonly tls: TlsSource;
  readonly telemetry: Telemetry;
  readonly audit: Pick<AuditLog, 'record'>;
  /** Called when the trusted CAs may have changed, so that the agent can renew its certificate. */
  readonly trustChanged: (generation: number) => void;
  readonly dialDeps: DialHandlerDeps;
  readonly statements: Pick<
    StatementVerifier,
    'membership' | 'placement' | 'addresses' | 'siteProxies' | 'upgradeOrder'
  >;
  readonly policy: LeafPolicyCache;
  /** Random ID of this process, used to detect two agents that run under the same name. */
  readonly instance: string;
  /** Whether the link to the root cluster is charged by volume. */
  readonly metered?: boolean;
}

/** Receives upgrade orders if the agent has opted in to remote upgrades. */
interface UpgradeHandler {
  readonly status: wire.UpgradeStatus;
  receive(order: wire.UpgradeOrder): Promise<void>;
}

const NOT_OPTED_IN: wire.UpgradeStatus = {
  obstacle: 'not opted in; set upgrade.enabled in its configuration',
  platform: '',
  nonce: '',
  orderNonce: '',
  phase: '',
  detail: '',
};

/** Extra time that shutdown waits after the drain deadline, so that tunnels can send GOODBYE. */
const LEAVE_MARGIN_MS = 2_000;
/** How long a handover waits for its GOODBYE messages. Closing the sockets frees the claims too. */
const HANDOVER_GOODBYE_MS = 200;
/** Timeout for a renewal call. It exceeds the 6 s that a root proxy waits for its registry. */
const RENEWAL_MS = 7_000;
const PROBE_CONNECT_MS = 15_000;
/**
 * If the previous dial took longer than `SLOW_DIAL_MS`, a node list larger than `SLOW_HELLO_BYTES` is sent after the
 * hello instead of inside it, because the hello has a fixed deadline.
 */
const SLOW_DIAL_MS = 1_500;
const SLOW_HELLO_BYTES = 8_192;

/** Opens and closes tunnels as requested by AgentRunner, and passes the tunnels' messages back to AgentRunner. */
export class DiscoveryAgent implements AgentHost {
  readonly runner: AgentRunner;
  /** Set before `start` if the agent accepts remote upgrades. */
  upgrades: UpgradeHandler | undefined;
  /** Called when `status` may have changed. */
  onSettled: (() => void) | undefined;
  /** Receives the requests that root proxies have answered, if this is the agent of a share. */
  requestsLogged: ((log: wire.RequestLog) => void) | undefined;
  readonly #deps: DiscoveryAgentDeps;
  readonly #config: LeafConfig;
  readonly #observer: DiscoveryObserver;
  readonly #tracer: DiscoveryTracer;
  readonly #reporter: PoolReporter;
  readonly #keepalive: AdaptiveKeepalive;
  readonly #dialer: TunnelDialer;
  readonly #tunnels: TunnelDialer['tunnels'];
  readonly #policyReceivers = new WeakMap<AgentTunnel, PolicyReceiver>();
  /** Created when the first list of site proxies arrives. */
  #site: SiteProxyTunnels | undefined;
  #wasDialSlow = false;
  #left: (() => void) | undefined;

  constructor(config: LeafConfig, deps: DiscoveryAgentDeps) {
    this.#config = config;
    this.#deps = deps;
    this.#tracer = new DiscoveryTracer(deps.telemetry.tracing, config);
    deps.dialDeps.nodes.onChanged = () => this.#offerChanged();
    if (deps.finder !== undefined) deps.finder.onChanged = () => this.#sendOffer();
    deps.policy.onUpdate(() => this.#refreshAddresses());
    const discovery = new GreedyDiscovery(config, SYSTEM_RANDOM, SYSTEM_CLOCK.now());
    this.runner = new AgentRunner(discovery, new DialFence(), SYSTEM_CLOCK, this);
    this.#dialer = new TunnelDialer({
      idPrefix: 't',
      runner: this.runner,
      dialDeps: deps.dialDeps,
      owner: this,
      plan: (id, effect) => this.#planDial(id, effect),
      describeOffer: () => this.#describeOffer(),
      onDialled: (tunnel) => this.#dialled(tunnel),
    });
    this.#tunnels = this.#dialer.tunnels;
    this.#observer = new DiscoveryObserver(
      deps.telemetry,
      deps.audit,
      this.status(),
      () => deps.finder?.inUse ?? deps.root,
    );
    this.#keepalive = new AdaptiveKeepalive({
      createChannel: () => createRootChannel(deps, '', PROBE_CONNECT_MS),
      onProbed: (result) => deps.telemetry.log.info(EVENT.keepaliveProbed, result),
    });
    this.#reporter = new PoolReporter(
      () => buildPoolReport(this.status()),
      (report) => {
        for (const tunnel of this.#tunnels.values()) tunnel.report(report);
      },
    );
  }

  start(): void {
    this.#deps.tls.onChange(() => this.#trustChanged());
    if (this.#deps.metered === true) this.#deps.policy.onWanted = () => this.#requestPolicy();
    this.runner.start();
  }

  status(): LeafStatus {
    return this.runner.discovery.status();
  }

  /**
   * Replaces the node list, and the networks if they are given, and advertises both to every root proxy. Closes the
   * connections to targets that are no longer offered.
   */
  offer(nodes: readonly ListedNode[], networks?: readonly OfferedNetwork[]): void {
    const { nodes: list, networks: gate } = this.#deps.dialDeps;
    list.replace(nodes);
    if (networks !== undefined) gate.replace(networks);
    this.#offerChanged();
  }

  #offerChanged(): void {
    const { grants, nodes, owner } = this.#deps.dialDeps;
    grants.decideAll();
    nodes.setRestrictions(owner.describeNodes(), (node) => owner.findOpeningEnd(node));
    this.#sendOffer();
    this.#refreshAddresses();
  }

  #sendOffer(): void {
    const offer = this.#describeOffer();
    for (const tunnel of this.#listAllTunnels()) tunnel.offer(offer);
  }

  #listAllTunnels(): readonly AgentTunnel[] {
    return [...this.#tunnels.values(), ...(this.#site?.dialer.tunnels.values() ?? [])];
  }

  #describeOffer(): wire.Offer {
    const { root, finder, dialDeps } = this.#deps;
    const { nodes, networks } = dialDeps;
    const report = nodes.reportAddresses(MAX_NETWORK_LIST_BYTES);
    return {
      nodes: nodes.offered,
      networks: networks.offered,
      addresses: { ...report, offersNetworks: networks.offered !== undefined, enforcesAppRules: true },
      root: finder?.report ?? { configured: root, inUse: root, known: [root], learns: false, acceptedPort: 0 },
    };
  }

  #refreshAddresses(): void {
    // A metered agent gets its policy along with a dial, and a dial to a closed site must not cause a DNS lookup.
    if (this.#deps.metered === true && this.#deps.dialDeps.owner.state.open.length === 0) return;
    const policy = this.#deps.policy.latest()?.policy;
    if (policy !== undefined) void this.#deps.dialDeps.networks.refreshAddresses(policy);
  }

  /** Drains and closes all tunnels. Resolves when they are closed, or shortly after the deadline at the latest. */
  async leave(deadlineMs: number): Promise<void> {
    const span = this.#deps.telemetry.tracing.startSpan(SPAN.drain, {
      attributes: { [ATTRIBUTE.agent]: this.#config.agent, [ATTRIBUTE.leaf]: this.#config.leaf },
    });
    const left = Promise.withResolvers<void>();
    this.#left = left.resolve;
    for (const runner of [this.runner, this.#site?.runner]) runner?.feed({ type: 'leaveRequested', deadlineMs });
    const timer = setTimeout(left.resolve, deadlineMs + LEAVE_MARGIN_MS);
    this.#resolveIfDrained();
    await left.promise;
    clearTimeout(timer);
    this.#deps.dialDeps.resumable.close('the agent has shut down');
    this.runner.stop();
    this.#site?.runner.stop();
    this.#reporter.stop();
    span.end();
    this.#deps.telemetry.log.info(EVENT.drainFinished);
  }

  /**
   * Closes all tunnels without resetting their connections. Resolves once the root proxies have answered, or after
   * `HANDOVER_GOODBYE_MS`.
   */
  async closeForHandover(): Promise<void> {
    const left = Promise.withResolvers<void>();
    this.#left = left.resolve;
    this.#reporter.stop();
    for (const dialer of [this.#dialer, this.#site?.dialer]) dialer?.closeForHandover();
    this.#resolveIfDrained();
    await withDeadline(left.promise, HANDOVER_GOODBYE_MS);
  }

  /** Sends a JSON renewal request to a registry, trying each tunnel in turn. Rejects if all of them fail. */
  async renew(body: string): Promise<enrolment.RenewResponse> {
    let failure: unknown = new Error('no tunnel to any root proxy');
    for (const { attached } of [...this.#tunnels.values()]) {
      try {
        return await attached.channel.unary(RenewalService.renew, { body, address: '' }, RENEWAL_MS);
      } catch (error) {
        failure = error;
      }
    }
    throw failure;
  }

  get verifier(): DiscoveryAgentDeps['statements'] {
    return this.#deps.statements;
  }

  /** Whether the agent has a valid policy, without which it refuses every dial. */
  get hasPolicy(): boolean {
    return this.#deps.policy.current() !== undefined;
  }

  get openTunnels(): readonly AttachedTunnel[] {
    return [...this.#tunnels.values()].map(({ attached }) => attached);
  }

  reportUpgrade(status: wire.UpgradeStatus): void {
    for (const tunnel of this.#tunnels.values()) tunnel.reportUpgrade(status);
  }

  async upgradeOrdered(order: wire.UpgradeOrder): Promise<void> {
    await this.upgrades?.receive(order);
  }

  settled(status: LeafStatus): void {
    this.#deps.dialDeps.lanes.hasTunnelLimit = status.tunnelLimit !== undefined;
    this.#observer.changed(status);
    this.#tracer.settled(status);
    this.#reporter.touch();
    this.onSettled?.();
  }

  perform(effect: LeafEffect): void {
    this.#observer.effect(effect);
    this.#dialer.perform(effect);
  }

  #planDial(id: TunnelId, { target, replaces }: DialEffect): DialPlan {
    const started = performance.now();
    const span = this.#deps.telemetry.tracing.startSpan(SPAN.discoveryDial, {
      kind: 'client',
      traceparent: this.#tracer.findDialParent(started),
      attributes: {
        [ATTRIBUTE.tunnel]: id,
        [ATTRIBUTE.steered]: target !== undefined,
        ...(target === undefined ? {} : { [ATTRIBUTE.proxy]: target }),
      },
    });
    const finish = (hasConnected: boolean): DiscoveryDialDetails => {
      span.end();
      const tookMs = Math.round(performance.now() - started);
      // A dial that did not connect says nothing about the link's speed.
      this.#wasDialSlow = tookMs > SLOW_DIAL_MS && hasConnected;
      return { target, tookMs, traceparent: span.traceparent };
    };
    const { root, proxy, transport, domain, tls } = this.#deps;
    return {
      root,
      proxy,
      transport,
      domain,
      tls,
      hello: this.#hello(id, target, replaces, span.traceparent),
      refusal: (peer) => this.#deps.policy.refusal(peer),
      denied: () => this.#deps.trustChanged(Number.POSITIVE_INFINITY),
      onFailed: (event, failure) => {
        span.fail(failure.reason, failure.detail);
        this.#observer.dialFailed(event, finish(failure.error === undefined), failure);
      },
      onOpened: (event, tunnel) => {
        span.setAttribute(ATTRIBUTE.proxy, event.proxy);
        if (this.#deps.metered === true) this.#keepalive.tunnelOpened(tunnel);
        this.#observer.established(event, finish(true));
        tunnel.report(buildPoolReport(this.status()));
        // The upgrade status may have changed since the hello was sent.
        if (this.upgrades !== undefined) tunnel.reportUpgrade(this.upgrades.status);
      },
    };
  }

  #dialled(tunnel: AgentTunnel | undefined): void {
    // The root proxy's certificate may have been revoked since the handshake.
    if (tunnel !== undefined) this.#dropIfRevoked(tunnel);
    this.#resolveIfDrained();
  }

  #hello(tunnelId: string, target: ProxyId | undefined, replaces: TunnelId | undefined, traceparent: string) {
    const offer = this.#describeOffer();
    const isDeferred = this.#wasDialSlow && wire.Offer.encode(offer).finish().length > SLOW_HELLO_BYTES;
    return {
      minVersion: PROTOCOL_VERSIONS.min,
      maxVersion: PROTOCOL_VERSIONS.max,
      leaf: this.#config.leaf,
      agent: this.#config.agent,
      instanceNonce: this.#deps.instance,
      tunnelId,
      replacesTunnelId: replaces ?? '',
      wantedProxy: target ?? '',
      ...(isDeferred ? { nodes: [], networks: undefined, root: offer.root, isOfferDeferred: true } : offer),
      software: VERSION,
      host: describeHost(),
      upgrade: this.upgrades?.status ?? NOT_OPTED_IN,
      capabilities: { names: [...CAPABILITIES] },
      metered: this.#deps.metered === true ? true : undefined,
      reportsPausedLanes: true,
      traceparent,
    };
  }

  /**
   * Handles a root proxy's hint that the trusted CAs have changed. The agent verifies the hint by renewing its
   * certificate.
   */
  renewalDue(trustGeneration: number): void {
    this.#deps.trustChanged(trustGeneration);
  }

  /** Logs a message that violates the protocol. The tunnel stays open. */
  rejected(tunnel: AgentTunnel, detail: string): void {
    this.#deps.telemetry.log.warn(EVENT.requestRejected, { proxy: tunnel.attached.proxy, detail });
  }

  received(tunnel: AgentTunnel, message: DiscoveryMessage): void | Promise<void> {
    if (message.$case === 'discoveryRequest') return this.#gossip(tunnel, message.value);
    const event = toLeafEvent(tunnel.id, message);
    if (typeof event === 'string') return this.rejected(tunnel, event);
    this.#observer.event(event);
    this.runner.feed(event);
  }

  gossipRepeated(tunnel: AgentTunnel, request: wire.DiscoveryRequest): Promise<void> {
    return this.#gossip(tunnel, request, true);
  }

  /**
   * Verifies and applies a list of root proxies.
   *
   * @param isRepeat Set if the agent is applying an earlier list again. If that list has since become invalid, the root
   *   proxy is not penalized.
   */
  async #gossip(tunnel: AgentTunnel, request: wire.DiscoveryRequest, isRepeat = false): Promise<void> {
    const { statements, finder } = this.#deps;
    const { id } = tunnel;
    const backoff = tunnel.gossipBackoff;
    if (backoff.ignores(performance.now())) return this.#observer.metrics.gossipRefused.add('ignored');
    const reading = await verifyGossip(statements, request);
    // The tunnel may have closed during verification.
    if (!this.#tunnels.has(id)) return;
    if (reading.kind === 'malformed') return isRepeat ? undefined : this.#refuseGossip(tunnel, reading.detail);
    const event: LeafEvent = { type: 'gossipReceived', tunnel: id, snapshot: reading.snapshot };
    backoff.accepted();
    this.#observer.gossip(event);
    if (!isRepeat) this.#tracer.gossipReceived(request, tunnel.attached.proxy, performance.now());
    this.runner.feed(event);
    if (!isRepeat) this.#observer.gossipHandled(event);
    if (request.addressStatement === undefined || finder === undefined) return;
    const addresses = await statements.addresses(request.addressStatement);
    if (addresses.kind === 'verified') finder.learn(addresses.content);
    else if (!isRepeat) this.#refuseGossip(tunnel, `cannot verify the signed addresses: ${addresses.detail}`);
  }

  async siteProxiesListed(tunnel: AgentTunnel, statement: string): Promise<void> {
    if (tunnel.gossipBackoff.ignores(performance.now())) return;
    const list = await verifySiteList(this.#deps.statements, statement, this.#config.leaf);
    if (!this.#tunnels.has(tunnel.id) || this.#left !== undefined) return;
    if (typeof list === 'string') {
      tunnel.gossipBackoff.refused(performance.now());
      return this.rejected(tunnel, list);
    }
    const { domain, tls, telemetry, dialDeps, policy } = this.#deps;
    this.#site ??= new SiteProxyTunnels(this.#config, {
      domain,
      tls,
      log: telemetry.log,
      dialDeps,
      owner: this,
      refusal: (peer) => policy.refusal(peer),
      // The site's own network is not metered.
      buildHello: (id, target, replaces) => ({ ...this.#hello(id, target, replaces, ''), metered: undefined }),
      describeOffer: () => this.#describeOffer(),
      onDialled: (opened) => this.#dialled(opened),
      onClosed: () => this.#resolveIfDrained(),
    });
    this.#deps.transport?.locator?.addSiteProxies(list.proxies.map(({ address }) => address));
    this.#site.listed(list);
  }

  /** Records forged or outdated gossip, and ignores the tunnel's gossip for a backoff period. */
  #refuseGossip(tunnel: AgentTunnel, detail: string): void {
    tunnel.gossipBackoff.refused(performance.now());
    this.#observer.gossipRefused(tunnel.id, detail);
  }

  policyReceived(tunnel: AgentTunnel, message: PolicyMessage): Promise<void> {
    const receiver =
      this.#policyReceivers.get(tunnel) ??
      new PolicyReceiver({
        policy: this.#deps.policy,
        onRefused: (detail) => this.rejected(tunnel, detail),
        onRevoked: () => this.#dropRevoked(),
      });
    this.#policyReceivers.set(tunnel, receiver);
    return receiver.receive(message);
  }

  #requestPolicy(): void {
    for (const tunnel of this.#tunnels.values()) tunnel.requestPolicy();
  }

  /**
   * After a certificate renewal, checks the root proxies' certificates again and retries the policies that the agent
   * refused, because the next policy may not arrive for five minutes. The renewal may have added the root CA that
   * signed a refused policy, or removed the root CA whose policy took precedence.
   */
  #trustChanged(): void {
    this.#dropRevoked();
    for (const tunnel of this.#listAllTunnels()) this.#policyReceivers.get(tunnel)?.retry();
  }

  #dropRevoked(): void {
    for (const tunnel of this.#listAllTunnels()) this.#dropIfRevoked(tunnel);
    for (const lanes of [this.#deps.dialDeps.lanes, this.#site?.lanes]) lanes?.closeRefused();
  }

  #dropIfRevoked(tunnel: AgentTunnel): void {
    const { policy } = this.#deps;
    const { peer } = tunnel.attached.channel;
    const detail = policy.refusal(peer);
    if (detail === undefined) return;
    const { leaf, agent } = this.#config;
    this.#observer.revoked(
      tunnel.id,
      tunnel.attached.proxy,
      `leaf/${leaf}/agent/${agent}`,
      detail,
      policy.findDistrustedIssuer(peer),
    );
    tunnel.closeRevoked(detail);
  }

  pinged(roundTripMs: number): void {
    this.#observer.metrics.pinged(roundTripMs);
  }

  silent(tunnel: AgentTunnel, silentMs: number): void {
    this.#observer.metrics.livenessLosses.add();
    this.#deps.telemetry.log.warn(EVENT.peerSilent, {
      tunnel: tunnel.id,
      proxy: tunnel.attached.proxy,
      silentMs: Math.round(silentMs),
    });
  }

  /** Handles a closed tunnel. This is the last callback that a tunnel makes. */
  ended(tunnel: AgentTunnel, end: TunnelCloseInfo): void {
    this.#tunnels.delete(tunnel.id);
    this.#keepalive.tunnelClosed(tunnel);
    const event: LeafEvent = { type: 'tunnelClosed', tunnel: tunnel.id, ...end };
    this.#observer.event(event);
    this.runner.feed(event);
    this.#resolveIfDrained();
  }

  #resolveIfDrained(): void {
    if (this.#left !== undefined && this.#dialer.isIdle && this.#site?.dialer.isIdle !== false) this.#left();
  }
}
