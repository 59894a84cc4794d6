import { defaultRootConfig, PingRunner, ProxyRunner } from '@xylem/discovery';
import type { AgentId, Incarnation, InstanceNonce, LeafId, ProxyId, TunnelId } from '@xylem/base';
import type {
  HandshakeClass,
  RegistryLink,
  RootCloseReason,
  RootDiscovery,
  RegistryHello,
  ProxySession,
  SessionHost,
  SessionReply,
  TunnelEffect,
  TunnelHost,
} from '@xylem/discovery';
import { CPU_COST_MS } from './cpu.ts';
import type { Host } from './host.ts';
import type { ProxyMessage, SimulatedAgentMessage } from './messages.ts';
import type { SimulatedSocket } from './network.ts';
import type { CoreFactories } from './cores.ts';
import type { KeyedRandom } from './random.ts';

/** The parts of the simulated deployment that this process uses. */
interface ProxyEnvironment {
  readonly cores: CoreFactories;
  readonly registries: ReadonlyMap<string, unknown>;
  readonly gossip: { deliveries(random: KeyedRandom): readonly number[] };
  openSession(proxy: ProxyProcess, name: string, answer: (end: SimulatedSocket | undefined) => void): void;
}

export const LEAVE_MS = 2_000;
/** An agent that was paused or partitioned within this time may have been unable to answer a 1 s challenge. */
const ANSWER_MS = 2_000;

/** The root proxy's state for one tunnel. */
interface Tunnel {
  readonly id: TunnelId;
  readonly leaf: LeafId;
  readonly agent: AgentId;
  readonly end: SimulatedSocket;
  readonly pings: PingRunner;
  /** Whether the agent was sent a grant. */
  granted: boolean;
  grantedOffline: boolean;
  standsBy: boolean;
  drainAnnounced: boolean;
}

/** A simulated root proxy: the production ProxyRunner on simulated tunnels and registry sessions. */
export class ProxyProcess implements TunnelHost, SessionHost {
  readonly host: Host;
  readonly id: ProxyId;
  readonly world: ProxyEnvironment;
  /** The leaf cluster of a site proxy. */
  readonly site: LeafId | undefined;
  readonly #tunnels = new Map<TunnelId, Tunnel>();
  /** User dials of the latest round that have not been served yet. */
  readonly #unserved = new Map<number, TunnelId>();
  #runner: ProxyRunner | undefined;
  #admission: ReturnType<CoreFactories['handshakes']> | undefined;
  #lastDial = 0;
  /** Called when the root proxy has drained and deregistered. */
  onEnded: () => void = () => undefined;

  constructor(world: ProxyEnvironment, host: Host, id: ProxyId, site?: LeafId) {
    this.site = site;
    this.world = world;
    this.host = host;
    this.id = id;
  }

  get root(): RootDiscovery | undefined {
    return this.#runner?.claims;
  }

  get link(): RegistryLink | undefined {
    return this.#runner?.link;
  }

  get isDraining(): boolean {
    return this.root?.status().draining === true;
  }

  get nonce(): InstanceNonce {
    return this.host.life as InstanceNonce;
  }

  /** Returns the root proxy's open tunnels, for the checkers. */
  tunnelEnds(): readonly Pick<Tunnel, 'id' | 'agent' | 'end' | 'granted'>[] {
    return [...this.#tunnels.values()];
  }

  /** Sends one user dial on every claimed tunnel, with the incarnation and token that production would send. */
  dialNodes(): void {
    this.#unserved.clear();
    for (const { tunnel, state } of this.root?.status().tunnels ?? []) {
      if (state !== 'claimed' && state !== 'provisional') continue;
      this.#lastDial += 1;
      this.#unserved.set(this.#lastDial, tunnel);
      this.#tunnels.get(tunnel)?.pings.setUsed(true);
      this.#tunnels.get(tunnel)?.end.send({ type: 'dial', dial: this.#lastDial, ...this.#runner?.markOf(tunnel) });
    }
  }

  /** Tunnels whose dial in the latest round was not served. */
  get unserved(): readonly TunnelId[] {
    return [...this.#unserved.values()];
  }

  start(): void {
    const { host, id } = this;
    const { cores, registries } = this.world;
    host.start();
    this.#tunnels.clear();
    this.#admission = cores.handshakes(host);
    this.#runner = new ProxyRunner(
      cores.root(defaultRootConfig(id), host),
      cores.link([...registries.keys()], host),
      host,
    );
    this.#runner.serve(this);
    const addresses = { peerAddress: `${host.name}:7201`, tunnelAddress: `${host.name}:7200` };
    const features = { locatesSites: true, readsSiteLists: true, isSiteProxy: this.site !== undefined };
    this.#runner.register(
      () => ({ proxy: id, instanceNonce: this.nonce, software: 'simulated', ...features, ...addresses }),
      this,
    );
  }

  crash(): void {
    this.#runner = undefined;
    this.#tunnels.clear();
    this.#unserved.clear();
    this.host.crash();
  }

  /** Simulates SIGTERM: drains, deregisters and exits. */
  drain(spreadMs: number, deadlineMs: number, onEnded: () => void): void {
    this.host.note('drains');
    this.onEnded = onEnded;
    this.#runner?.feed({ type: 'drainRequested', spreadMs, deadlineMs });
  }

  /** Calls `decide` when a new client's handshake has completed or is refused. */
  admit(claimed: HandshakeClass, network: string, decide: (isAdmitted: boolean) => void): void {
    const { host } = this;
    host.cpu?.spend(CPU_COST_MS.clientHello);
    this.#admission?.request(claimed, network, (isAdmitted) => {
      if (!isAdmitted) return decide(false);
      host.cpu?.spend(CPU_COST_MS.handshake);
      host.run(() => decide(true));
    });
  }

  /** Accepts a tunnel connection whose TLS handshake has completed. */
  accept(end: SimulatedSocket, via: ProxyId | undefined): void {
    let id: TunnelId | undefined;
    end.listen({
      onMessage: (raw) => {
        const message = raw as SimulatedAgentMessage;
        if (message.type === 'hello') {
          id = message.tunnel;
          this.#attach(end, message, via);
        } else if (id !== undefined) this.#received(id, message);
      },
      onEnd: (how) => {
        if (id !== undefined) this.#closed(id, how);
      },
    });
  }

  #attach(
    end: SimulatedSocket,
    hello: Extract<SimulatedAgentMessage, { type: 'hello' }>,
    via: ProxyId | undefined,
  ): void {
    const root = this.root;
    if (root === undefined) return;
    this.host.cpu?.spend(CPU_COST_MS.attach);
    const { tunnel: id, leaf, agent } = hello;
    const pings = new PingRunner(this.world.cores.proxyLiveness(this.host), this.host, {
      sendPing: (type, nonce) => end.send({ type, nonce }),
      challengeAnswered: () => {
        this.host.note(`challenge answered by ${id}`);
        this.#runner?.feed({ type: 'challengeAnswered', tunnel: id });
      },
      fellSilent: () => {
        end.reset();
        this.#closed(id, 'silent');
      },
    });
    const flags = { granted: false, grantedOffline: false, standsBy: false, drainAnnounced: false };
    this.#tunnels.set(id, { id, leaf, agent, end, pings, ...flags });
    const { incarnation } = root.status();
    end.send({ type: 'welcome', proxy: this.id, incarnation, via });
    this.#runner?.feed({ ...hello, type: 'attachRequested' });
  }

  #received(id: TunnelId, message: SimulatedAgentMessage): void {
    const tunnel = this.#tunnels.get(id);
    if (tunnel === undefined) return;
    if (message.type === 'ping' || message.type === 'pong') return tunnel.pings.received(message.type, message.nonce);
    tunnel.pings.receivedOther();
    switch (message.type) {
      case 'hello':
        return;
      case 'goodbye':
        tunnel.end.close();
        return this.#closed(id, message.reason);
      case 'dialServed':
        tunnel.pings.setUsed(false);
        return void this.#unserved.delete(message.dial);
    }
  }

  #closed(id: TunnelId, how: string): void {
    this.#tunnels.get(id)?.pings.stop();
    if (!this.#tunnels.delete(id)) return;
    this.host.note(`tunnel ${id} closed: ${how}`);
    this.#runner?.feed({ type: 'tunnelClosed', tunnel: id });
  }

  openSession(session: number, registry: string, hello: RegistryHello): ProxySession {
    let stream: SimulatedSocket | undefined;
    let isClosed = false;
    const onEnd = (detail: string): void => this.#runner?.sessionEnded(session, detail);
    const reached = (end: SimulatedSocket | undefined): void => {
      if (end === undefined) return onEnd('refused');
      if (isClosed) return end.close();
      stream = end;
      end.listen({ onMessage: (reply) => this.#runner?.received(session, reply as SessionReply), onEnd });
      end.send({ type: 'hello', ...hello });
    };
    this.world.openSession(this, registry, this.host.bind(reached));
    return {
      send: (request) => stream?.send(request),
      close: () => {
        isClosed = true;
        stream?.close();
      },
    };
  }

  registered(incarnation: Incarnation): void {
    this.host.note(`is registered as incarnation ${String(incarnation)}`);
  }

  registryLost(): void {
    this.host.note('has no registry');
  }

  drained(): void {
    this.#runner?.leave(LEAVE_MS);
  }

  left(): void {
    this.host.note('has left');
    this.host.after(0, () => this.onEnded());
  }

  tell(effect: TunnelEffect): void {
    const tunnel = this.#tunnels.get(effect.tunnel);
    if (tunnel === undefined) return;
    const { id, end } = tunnel;
    switch (effect.type) {
      case 'grantClaim':
        return this.#grant(tunnel);
      case 'confirmClaim': {
        const { token, incarnation } = effect;
        if (tunnel.grantedOffline) this.host.note(`records a claim that was provisional: ${id}`);
        tunnel.grantedOffline = false;
        return end.send({ type: 'recorded', token, incarnation });
      }
      case 'reportHeld':
        tunnel.standsBy = true;
        return end.send({ type: 'held', holder: effect.holder });
      case 'sendGossip':
        if (this.site === undefined) this.#gossip(id, { type: 'gossip', snapshot: effect.snapshot });
        return this.#sendSiteList(tunnel);
      case 'challengeTunnel':
        this.host.note(`challenges ${id}`);
        return tunnel.pings.challenge();
      case 'closeTunnel':
        return this.#close(tunnel, effect.reason, effect.detail);
      case 'announceDrain':
        tunnel.drainAnnounced = true;
        return end.send({ ...effect, type: 'drain' });
    }
  }

  siteListsChanged(): void {
    for (const tunnel of this.#tunnels.values()) this.#sendSiteList(tunnel);
  }

  #sendSiteList({ id, leaf }: Tunnel): void {
    const list = this.#runner?.siteLists.get(leaf);
    if (list !== undefined) this.#gossip(id, { type: 'siteList', list });
  }

  /** Sends gossip. Unlike other messages, it may be dropped, duplicated or reordered even on a healthy connection. */
  #gossip(id: TunnelId, message: ProxyMessage): void {
    for (const delayMs of this.world.gossip.deliveries(this.host.random)) {
      const say = (): void => this.#tunnels.get(id)?.end.send(message);
      if (delayMs === 0) say();
      else this.host.after(delayMs, say);
    }
  }

  #grant(tunnel: Tunnel): void {
    tunnel.granted = true;
    tunnel.grantedOffline = this.root?.status().registryConnected !== true;
    const what = tunnel.standsBy ? 'promotes standby' : 'grants the claim';
    this.host.note(`${what}${tunnel.grantedOffline ? ', without a registry,' : ''} to ${tunnel.id}`);
    tunnel.standsBy = false;
    tunnel.end.send({ type: 'granted' });
  }

  #close(tunnel: Tunnel, reason: RootCloseReason, detail: string): void {
    const { id, end } = tunnel;
    this.host.note(`closes ${id}: ${reason}: ${detail}`);
    if (reason === 'drain-deadline' && !tunnel.drainAnnounced)
      this.host.fail('drain', `closed ${id} for its drain without having announced it`);
    if (reason === 'replaced' && detail.includes('stopped responding') && isHealthy(end))
      this.host.fail('S1', `reassigned the claim of ${id}, whose agent is healthy`);
    if (reason === 'claim-lost') this.host.fail('S3', `closed ${id} as claim-lost, but no other holder is possible`);
    tunnel.granted = false;
    end.send({ type: 'goodbye', reason: `${reason}: ${detail}`, closeReason: reason });
    end.close();
    // Report the close asynchronously, as a real stream would.
    this.host.after(0, () => this.#closed(id, reason));
  }
}

/** Reports whether the peer is alive, has not closed the connection, and was able to answer a recent challenge. */
function isHealthy(end: SimulatedSocket): boolean {
  const { peerDiedAt, peerClosed, peer } = end;
  return peerDiedAt === undefined && !peerClosed && !peer.pausedWithin(ANSWER_MS) && !end.blockedWithin(ANSWER_MS);
}
