/**
 * Agents and root proxies that are light enough to simulate 100,000 sites. They run the production runners, but their
 * tunnels have a fixed delay, exchange no pings and leave no trace.
 */
import type { AgentId, Clock, DialId, InstanceNonce, LeafId, ProxyId, Random, TunnelId } from '@xylem/base';
import {
  AgentRunner,
  defaultLeafConfig,
  defaultRootConfig,
  DialFence,
  HandshakeScheduler,
  GreedyDiscovery,
  ProxyRunner,
  RegistryLink,
  RootDiscovery,
} from '@xylem/discovery';
import type {
  AgentHost,
  DialFailure,
  LeafEffect,
  LeafEvent,
  MembershipSnapshot,
  SessionHost,
  TunnelEffect,
  TunnelHost,
} from '@xylem/discovery';
import { BUSY_RETRY_MS } from '../agent-process.ts';
import { ADMISSION } from '../cores.ts';
import { LEAVE_MS } from '../proxy-process.ts';

/** The parts of the simulated fleet that its processes use. */
export interface FleetEnvironment extends Clock {
  readonly random: Random;
  /** Runs `work` after the network's delay, in the order of the calls. */
  travel(work: () => void): void;
  /** Returns the root proxy at which the load balancer delivers a dial. */
  route(target: ProxyId | undefined): FleetProxy | undefined;
  /** Called when a tunnel with a claim has ended at either side. */
  claimEnded(agent: FleetAgent): void;
}

interface FleetTunnel {
  readonly id: TunnelId;
  readonly agent: FleetAgent;
  readonly proxy: FleetProxy;
  hasClaim: boolean;
  /** Gossip in transit. A newer list replaces it, as if the older one had been lost. */
  gossip: MembershipSnapshot | undefined;
}

export class FleetAgent implements AgentHost {
  readonly leaf: LeafId;
  readonly runner: AgentRunner;
  readonly tunnels = new Map<TunnelId, FleetTunnel>();
  readonly #world: FleetEnvironment;
  readonly #dials = new Set<DialId>();

  constructor(world: FleetEnvironment, leaf: LeafId) {
    this.#world = world;
    this.leaf = leaf;
    const core = new GreedyDiscovery(defaultLeafConfig(leaf, 'a1' as AgentId), world.random, world.now());
    this.runner = new AgentRunner(core, new DialFence(), world, this);
  }

  perform(effect: LeafEffect): void {
    if (effect.type === 'dial') return this.#dial(effect.dial, effect.target);
    if (effect.type === 'cancelDial') return this.#fail(effect.dial, 'timeout');
    const tunnel = this.tunnels.get(effect.tunnel);
    if (tunnel === undefined || effect.type === 'challengeTunnel') return;
    this.receive({ type: 'tunnelClosed', tunnel: tunnel.id, graceful: true, reason: effect.reason });
    if (tunnel.hasClaim) this.#world.claimEnded(this);
    this.#world.travel(() => tunnel.proxy.detach(tunnel));
  }

  receive(event: Extract<LeafEvent, { tunnel: TunnelId }>): void {
    if (!this.tunnels.has(event.tunnel)) return;
    if (event.type === 'tunnelClosed') this.tunnels.delete(event.tunnel);
    this.runner.feed(event);
  }

  #dial(dial: DialId, target: ProxyId | undefined): void {
    const world = this.#world;
    this.#dials.add(dial);
    world.travel(() => {
      const proxy = world.route(target);
      if (proxy === undefined) return this.#fail(dial, 'unreachable');
      proxy.handshakes.request('agent', this.leaf, (isAdmitted) =>
        isAdmitted ? this.#establish(dial, proxy) : this.#fail(dial, 'refused'),
      );
    });
  }

  #establish(dial: DialId, proxy: FleetProxy): void {
    if (proxy.state !== 'ready') return this.#fail(dial, 'lost');
    if (!this.#dials.delete(dial)) return;
    const id = `${this.leaf}.${dial}` as TunnelId;
    const tunnel: FleetTunnel = { id, agent: this, proxy, hasClaim: false, gossip: undefined };
    this.tunnels.set(id, tunnel);
    proxy.attach(tunnel);
    const { incarnation } = proxy.runner.link.status();
    this.runner.feed({ type: 'tunnelEstablished', dial, tunnel: id, proxy: proxy.id, incarnation, via: undefined });
  }

  #fail(dial: DialId, reason: DialFailure): void {
    const retryAfterMs = reason === 'refused' ? BUSY_RETRY_MS : 0;
    if (this.#dials.delete(dial)) this.runner.feed({ type: 'dialFailed', dial, reason, retryAfterMs });
  }
}

export class FleetProxy implements TunnelHost {
  readonly id: ProxyId;
  readonly runner: ProxyRunner;
  readonly handshakes: HandshakeScheduler;
  readonly tunnels = new Map<TunnelId, FleetTunnel>();
  state: 'ready' | 'draining' | 'stopped' = 'ready';
  readonly #world: FleetEnvironment;

  constructor(world: FleetEnvironment, id: ProxyId) {
    const [{ random }, now] = [world, world.now()];
    this.#world = world;
    this.id = id;
    this.handshakes = new HandshakeScheduler(world, ADMISSION);
    this.runner = new ProxyRunner(
      new RootDiscovery(defaultRootConfig(id), random, now),
      new RegistryLink(['r1'], random, now),
      world,
    );
  }

  start(zone: string, openSession: SessionHost['openSession']): void {
    const { id } = this;
    const addresses = { peerAddress: `${id}:7201`, tunnelAddress: `${id}:7200` };
    this.runner.serve(this);
    this.runner.register(
      () => ({ proxy: id, instanceNonce: id, software: 'simulated', zone, locatesSites: true, ...addresses }),
      { openSession, registered: () => undefined, registryLost: () => undefined, left: () => this.kill() },
    );
  }

  drain(spreadMs: number, deadlineMs: number): void {
    this.state = 'draining';
    this.runner.feed({ type: 'drainRequested', spreadMs, deadlineMs });
  }

  drained(): void {
    this.runner.leave(LEAVE_MS);
  }

  kill(): void {
    this.state = 'stopped';
    this.runner.stop();
    for (const tunnel of this.tunnels.values()) {
      this.detach(tunnel);
      this.#send(tunnel, { type: 'tunnelClosed', tunnel: tunnel.id, graceful: false, reason: 'reset' });
    }
  }

  attach(tunnel: FleetTunnel): void {
    const hello = { leaf: tunnel.agent.leaf, agent: 'a1' as AgentId, nonce: 'n' as InstanceNonce, replaces: undefined };
    this.tunnels.set(tunnel.id, tunnel);
    this.runner.feed({ type: 'attachRequested', tunnel: tunnel.id, ...hello });
  }

  detach(tunnel: FleetTunnel): void {
    if (!this.tunnels.delete(tunnel.id)) return;
    this.runner.feed({ type: 'tunnelClosed', tunnel: tunnel.id });
    if (!tunnel.hasClaim) return;
    tunnel.hasClaim = false;
    this.#world.claimEnded(tunnel.agent);
  }

  tell(effect: TunnelEffect): void {
    const tunnel = this.tunnels.get(effect.tunnel);
    if (tunnel === undefined) return;
    switch (effect.type) {
      case 'grantClaim':
        tunnel.hasClaim = true;
        return this.#send(tunnel, { type: 'claimGranted', tunnel: tunnel.id });
      case 'confirmClaim':
        return this.#send(tunnel, { ...effect, type: 'claimRecorded' });
      case 'reportHeld':
        return this.#send(tunnel, { ...effect, type: 'claimHeld' });
      case 'announceDrain':
        return this.#send(tunnel, { ...effect, type: 'drainAnnounced' });
      case 'sendGossip':
        return this.#gossip(tunnel, effect.snapshot);
      case 'challengeTunnel':
        if (tunnel.agent.tunnels.has(tunnel.id)) this.runner.feed({ type: 'challengeAnswered', tunnel: tunnel.id });
        return;
      case 'closeTunnel':
        this.detach(tunnel);
        return this.#send(tunnel, { ...effect, type: 'tunnelClosed', graceful: true, closeReason: effect.reason });
    }
  }

  #gossip(tunnel: FleetTunnel, latest: MembershipSnapshot): void {
    const isInTransit = tunnel.gossip !== undefined;
    tunnel.gossip = latest;
    if (isInTransit) return;
    this.#world.travel(() => {
      const snapshot = tunnel.gossip ?? latest;
      tunnel.gossip = undefined;
      tunnel.agent.receive({ type: 'gossipReceived', tunnel: tunnel.id, snapshot });
    });
  }

  #send({ agent }: FleetTunnel, event: Parameters<FleetAgent['receive']>[0]): void {
    this.#world.travel(() => agent.receive(event));
  }
}
