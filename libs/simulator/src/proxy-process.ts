import { defaultRootConfig, HandshakeAdmission } from '@xylem/control';
import type { AgentId, InstanceNonce, LeafId, ProxyId, TunnelId } from '@xylem/base';
import type { RegistryLink, RootCloseReason, RootDiscovery, RootEffect, RootEvent, Snapshot } from '@xylem/control';
import type { Host } from './host.ts';
import type { AgentMessage } from './messages.ts';
import type { End } from './network.ts';
import { Pings } from './pings.ts';
import { ProxySession } from './proxy-session.ts';
import type { World } from './world.ts';

/** As in apps/root-proxy. */
const ADMISSION = { handshakesPerSecond: 50, maxWaitMs: 5_000 } as const;
/** A challenge is answered within a second; whoever was held up within this may have had no chance to. */
const ANSWER_MS = 2_000;

/** One tunnel as its root proxy has it. */
interface Tunnel {
  readonly id: TunnelId;
  readonly leaf: LeafId;
  readonly agent: AgentId;
  readonly end: End;
  readonly pings: Pings;
  /** It was told that the claim is its own. */
  granted: boolean;
  grantedOffline: boolean;
  standsBy: boolean;
  drainAnnounced: boolean;
}

/** One root proxy: its real cores, with tunnels, registry sessions and gossip simulated. */
export class ProxyProcess {
  readonly host: Host;
  readonly id: ProxyId;
  readonly world: World;
  readonly #session: ProxySession;
  readonly #tunnels = new Map<TunnelId, Tunnel>();
  /** Users' connections of the last round that are not served yet. */
  readonly #unserved = new Map<number, TunnelId>();
  #root: RootDiscovery | undefined;
  #admission: HandshakeAdmission | undefined;
  #lastDial = 0;
  #turns = 0;
  /** Called when it has drained and left the registry. */
  onEnded: () => void = () => undefined;

  constructor(world: World, host: Host, id: ProxyId) {
    this.world = world;
    this.host = host;
    this.id = id;
    this.#session = new ProxySession(this);
  }

  get root(): RootDiscovery | undefined {
    return this.#root;
  }

  get link(): RegistryLink | undefined {
    return this.#session.link;
  }

  /** Rises whenever a core was told something: checkers look again then. */
  get turns(): number {
    return this.#turns;
  }

  get isDraining(): boolean {
    return this.#root?.status().draining === true;
  }

  get nonce(): InstanceNonce {
    return this.host.life as InstanceNonce;
  }

  /** Tunnels as this end sees them: for checkers. */
  tunnelEnds(): readonly Pick<Tunnel, 'id' | 'agent' | 'end' | 'granted'>[] {
    return [...this.#tunnels.values()];
  }

  /** Users come: one connection over every claimed tunnel, with incarnation and token as in production. */
  dialNodes(): void {
    const status = this.#root?.status();
    this.#unserved.clear();
    for (const { tunnel, state, token } of status?.tunnels ?? []) {
      if (status === undefined || (state !== 'claimed' && state !== 'provisional')) continue;
      this.#lastDial += 1;
      this.#unserved.set(this.#lastDial, tunnel);
      const { incarnation } = status;
      this.#tunnels.get(tunnel)?.end.send({ type: 'dial', dial: this.#lastDial, incarnation, token });
    }
  }

  /** Tunnels over which a user of the last round was not served. */
  get unserved(): readonly TunnelId[] {
    return [...this.#unserved.values()];
  }

  start(): void {
    this.host.start();
    this.#tunnels.clear();
    this.#root = this.world.cores.root(defaultRootConfig(this.id), this.host);
    this.#admission = new HandshakeAdmission(ADMISSION, this.host.now);
    this.#session.start();
    this.perform();
  }

  crash(): void {
    this.#root = undefined;
    this.#session.crash();
    this.#tunnels.clear();
    this.#unserved.clear();
    this.host.crash();
  }

  /** SIGTERM: drains, leaves the registry, then ends. */
  drain(spreadMs: number, deadlineMs: number, onEnded: () => void): void {
    this.host.note('drains');
    this.onEnded = onEnded;
    this.toRoot({ type: 'drainRequested', spreadMs, deadlineMs });
  }

  /** A ClientHello has come: milliseconds until its handshake may begin; undefined when too many wait. */
  admit(): number | undefined {
    return this.#admission?.arrive(this.host.now);
  }

  /** A tunnel's connection has arrived, TLS done. */
  accept(end: End, via: ProxyId | undefined): void {
    let id: TunnelId | undefined;
    end.listen({
      onMessage: (raw) => {
        const message = raw as AgentMessage;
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

  #attach(end: End, hello: Extract<AgentMessage, { type: 'hello' }>, via: ProxyId | undefined): void {
    const root = this.#root;
    if (root === undefined) return;
    const { tunnel: id, leaf, agent } = hello;
    const pings = new Pings(end, this.host, this.world.cores.proxyLiveness(this.host), {
      answered: () => {
        this.host.note(`challenge answered by ${id}`);
        this.toRoot({ type: 'challengeAnswered', tunnel: id });
      },
      silent: () => this.#closed(id, 'silent'),
    });
    const told = { granted: false, grantedOffline: false, standsBy: false, drainAnnounced: false };
    this.#tunnels.set(id, { id, leaf, agent, end, pings, ...told });
    const { incarnation } = root.status();
    end.send({ type: 'welcome', proxy: this.id, incarnation, via, life: this.host.life });
    this.toRoot({ ...hello, type: 'attachRequested' });
  }

  #received(id: TunnelId, message: AgentMessage): void {
    const tunnel = this.#tunnels.get(id);
    if (tunnel === undefined) return;
    switch (message.type) {
      case 'hello':
        return;
      case 'ping':
      case 'pong':
        tunnel.pings.received(message);
        return this.#wake();
      case 'goodbye':
        tunnel.end.close();
        return this.#closed(id, message.reason);
      case 'dialServed':
        return void this.#unserved.delete(message.dial);
    }
  }

  #closed(id: TunnelId, how: string): void {
    if (!this.#tunnels.delete(id)) return;
    this.host.note(`tunnel ${id} over: ${how}`);
    this.toRoot({ type: 'tunnelClosed', tunnel: id });
  }

  toRoot(event: RootEvent): void {
    this.inform(event);
    this.perform();
  }

  /** Tells the core without running what follows from it: for who is about to do that. */
  inform(event: RootEvent): void {
    if (event.type === 'registryConnected') this.world.registeredLives.add(this.host.life);
    this.#root?.handle(event, this.host.now);
  }

  /** Runs both cores' effects to the end; the one may feed the other. */
  perform(): void {
    this.#turns += 1;
    for (;;) {
      if (this.#session.step()) continue;
      const effect = this.#root?.pollEffect();
      if (effect === undefined) break;
      this.#do(effect);
    }
    this.#wake();
  }

  #wake(): void {
    const due = [...this.#tunnels.values()].map(({ pings }) => pings.nextTimeout());
    this.host.wakeAt([this.#root?.nextTimeout(), this.link?.nextTimeout(), ...due], () => this.#timeout());
  }

  #timeout(): void {
    for (const { pings } of [...this.#tunnels.values()]) pings.timeout();
    this.#session.timeout();
    if ((this.#root?.nextTimeout() ?? Infinity) <= this.host.now) this.inform({ type: 'timeout' });
    this.perform();
  }

  #do(effect: RootEffect): void {
    switch (effect.type) {
      case 'recordClaim':
        return this.#session.ask(effect, { type: 'claimUnknown', request: effect.request });
      case 'releaseClaim':
        return this.#session.ask(effect, { type: 'releaseUnknown', request: effect.request });
      case 'deregister':
        return this.#session.tell({ type: 'drainRequested' });
      case 'drained':
        return this.#session.tell({ type: 'leaveRequested', deadlineMs: 3_000 });
      default: {
        const tunnel = this.#tunnels.get(effect.tunnel);
        if (tunnel !== undefined) this.#say(tunnel, effect);
      }
    }
  }

  #say(tunnel: Tunnel, effect: Extract<RootEffect, { readonly tunnel: TunnelId }>): void {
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
        return this.#tell(id, effect.snapshot);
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

  /** Gossip is the one thing that may be lost, doubled, late and out of order even while the connection is fine. */
  #tell(id: TunnelId, snapshot: Snapshot): void {
    for (const delayMs of this.world.gossip.deliveries(this.host.random)) {
      const say = (): void => this.#tunnels.get(id)?.end.send({ type: 'gossip', snapshot });
      if (delayMs === 0) say();
      else this.host.after(delayMs, say);
    }
  }

  #grant(tunnel: Tunnel): void {
    tunnel.granted = true;
    tunnel.grantedOffline = this.#root?.status().registryConnected !== true;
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
    if (reason === 'replaced' && detail.includes('did not answer') && isWell(end))
      this.host.fail('S1', `gave the claim of ${id} away, whose process is well`);
    if (reason === 'claim-lost') this.host.fail('S3', `closed ${id} as lost, and nobody else can have had it`);
    tunnel.granted = false;
    end.send({ type: 'goodbye', reason: `${reason}: ${detail}` });
    end.close();
    // A closed stream is told after this turn, as a real one would.
    this.host.after(0, () => this.#closed(id, reason));
  }
}

/** Whether the process at the other end runs, has not closed the connection, and could answer all the time. */
function isWell(end: End): boolean {
  const { peerDiedAt, peerClosed, peer } = end;
  return peerDiedAt === undefined && !peerClosed && !peer.pausedWithin(ANSWER_MS) && !end.blockedWithin(ANSWER_MS);
}
