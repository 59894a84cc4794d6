import type { AgentId, DialId, InstanceNonce, LeafId, ProxyId, TunnelId } from '@xylem/base';
import { AgentRunner, PingRunner, defaultSiteConfig } from '@xylem/discovery';
import type {
  AgentCore,
  AgentHost,
  DialFailure,
  FenceMark,
  LeafConfig,
  LeafEffect,
  LeafEvent,
  RootCloseReason,
  SiteList,
} from '@xylem/discovery';
import type { Host } from './host.ts';
import type { ProxyMessage } from './messages.ts';
import type { SimulatedSocket } from './network.ts';
import type { CoreFactories } from './cores.ts';

/** The parts of the simulated deployment that this process uses. */
interface AgentEnvironment {
  readonly cores: CoreFactories;
  dial(
    agent: AgentProcess,
    target: ProxyId | undefined,
    answer: (reached: SimulatedSocket | DialFailure) => void,
  ): void;
  /** Like `dial`, without the load balancer. */
  readonly dialDirectly?: AgentEnvironment['dial'];
}

/** Retry delay after a busy root proxy sheds a dial. It matches apps/leaf-agent. */
export const BUSY_RETRY_MS = 6_000;
/** Valid reasons for an agent to give up a claim. `drained` is valid only after a drain was announced. */
const GIVE_UP_REASONS: ReadonlySet<string> = new Set(['replaced', 'drained', 'stale-incarnation', 'leaving']);

/** The agent's state for one tunnel. */
interface Tunnel {
  readonly id: TunnelId;
  readonly proxy: ProxyId;
  readonly end: SimulatedSocket;
  readonly pings: PingRunner;
  granted: boolean;
  drainAnnounced: boolean;
}

/** A simulated leaf agent: the production AgentRunner on simulated connections. */
export class AgentProcess implements AgentHost {
  readonly host: Host;
  readonly leaf: LeafId;
  readonly agent: AgentId;
  readonly #world: AgentEnvironment;
  readonly #config: LeafConfig;
  readonly #tunnels = new Map<TunnelId, Tunnel>();
  readonly #dials = new Map<DialId, SimulatedSocket | undefined>();
  /** Root proxies that were unregistered at the welcome and have not reported registering since. Used by checkers. */
  readonly metUnregistered = new Set<ProxyId>();
  /** Highest mark that each root proxy has reported. It is the reference against which the fence is checked. */
  readonly #seen = new Map<ProxyId, FenceMark>();
  /** The second discovery, which keeps the tunnels to site proxies. It starts with the first site list. */
  sites: AgentProcess | undefined;
  #runner: AgentRunner | undefined;
  #nextTunnel = 0;
  #dialsMade = 0;
  #directAttemptsMade = 0;

  constructor(world: AgentEnvironment, host: Host, config: LeafConfig) {
    this.host = host;
    this.leaf = config.leaf;
    this.agent = config.agent;
    this.#world = world;
    this.#config = config;
  }

  get discovery(): AgentCore | undefined {
    return this.#runner?.discovery;
  }

  /** Connections opened to the balancer since the simulation began. */
  get dialsMade(): number {
    return this.#dialsMade;
  }

  /** Number of dials in `dialsMade` that tried to replace an open tunnel. */
  get directAttemptsMade(): number {
    return this.#directAttemptsMade;
  }

  /** Returns the agent's open tunnels, for the checkers and the adversarial load balancer. */
  tunnelEnds(): readonly Pick<Tunnel, 'proxy' | 'end'>[] {
    return [...this.#tunnels.values()];
  }

  /** Marks the tunnels to a root proxy as used, as an open connection of a user does. */
  holdConnection(proxy: ProxyId): void {
    for (const tunnel of this.#tunnels.values()) if (tunnel.proxy === proxy) tunnel.pings.setUsed(true);
  }

  start(): void {
    this.host.start();
    this.#reset();
    this.#startDiscovery();
  }

  #startDiscovery(): void {
    const { cores } = this.#world;
    this.#runner = new AgentRunner(cores.leaf(this.#config, this.host), cores.fence(), this.host, this);
    this.#runner.start();
  }

  crash(): void {
    this.#runner = undefined;
    this.#reset();
    this.host.crash();
  }

  #reset(): void {
    this.sites = undefined;
    this.#tunnels.clear();
    this.#dials.clear();
    this.metUnregistered.clear();
    this.#seen.clear();
  }

  #handle(event: LeafEvent): void {
    this.#runner?.feed(event);
  }

  perform(effect: LeafEffect): void {
    switch (effect.type) {
      case 'dial':
        return this.#dial(effect);
      case 'cancelDial': {
        const { dial } = effect;
        this.#dials.get(dial)?.reset();
        this.#dials.delete(dial);
        // Dial results are always delivered asynchronously.
        return this.host.after(0, () => this.#handle({ type: 'dialFailed', dial, reason: 'timeout', retryAfterMs: 0 }));
      }
      case 'challengeTunnel':
        return this.#tunnels.get(effect.tunnel)?.pings.relayLost();
      case 'closeTunnel':
        return this.#close(effect.tunnel, effect.reason);
    }
  }

  #close(id: TunnelId, reason: string): void {
    const tunnel = this.#tunnels.get(id);
    if (tunnel === undefined) return;
    const { proxy, end, granted, drainAnnounced } = tunnel;
    this.host.note(`closes ${proxy}: ${reason}`);
    const limit = this.discovery?.status().tunnelLimit ?? Infinity;
    const isSurplus = reason === 'surplus' && this.#tunnels.size > limit;
    if (granted && !isSurplus && (!GIVE_UP_REASONS.has(reason) || (reason === 'drained' && !drainAnnounced)))
      this.host.fail('L6', `gave up its claim on ${proxy}, for an invalid reason: ${reason}`);
    end.send({ type: 'goodbye', reason });
    end.close();
    this.host.after(0, () => this.#closed(id, true, reason));
  }

  #dial({ dial, target, replaces }: Extract<LeafEffect, { type: 'dial' }>): void {
    this.#dialsMade += 1;
    if (replaces !== undefined && this.#tunnels.has(replaces)) this.#directAttemptsMade += 1;
    this.#dials.set(dial, undefined);
    this.host.note(`dials ${target ?? 'anyone'}${replaces === undefined ? '' : ' again, directly'}`);
    this.#world.dial(
      this,
      target,
      this.host.bind((reached) => {
        if (typeof reached === 'string') return this.#dialFailed(dial, reached);
        if (!this.#dials.has(dial)) return reached.reset();
        this.#dials.set(dial, reached);
        this.#greet(dial, reached, replaces);
      }),
    );
  }

  #greet(dial: DialId, end: SimulatedSocket, replaces: TunnelId | undefined): void {
    const tunnel = `${this.host.life}.${String(this.#nextTunnel)}` as TunnelId;
    this.#nextTunnel += 1;
    end.listen({
      onMessage: (message) => this.#received(dial, tunnel, end, message as ProxyMessage),
      onEnd: (how) => {
        if (this.#dials.has(dial)) this.#dialFailed(dial, 'lost');
        else this.#closed(tunnel, false, how);
      },
    });
    const { leaf, agent } = this;
    end.send({ type: 'hello', leaf, agent, nonce: this.host.life as InstanceNonce, tunnel, replaces });
  }

  #dialFailed(dial: DialId, reason: DialFailure): void {
    if (!this.#dials.delete(dial)) return;
    this.host.note(`dial failed: ${reason}`);
    this.#handle({ type: 'dialFailed', dial, reason, retryAfterMs: reason === 'refused' ? BUSY_RETRY_MS : 0 });
  }

  #closed(id: TunnelId, graceful: boolean, reason: string, closeReason?: RootCloseReason): void {
    const tunnel = this.#tunnels.get(id);
    if (tunnel === undefined) return;
    this.#tunnels.delete(id);
    tunnel.pings.stop();
    this.host.note(`tunnel to ${tunnel.proxy} closed: ${reason}`);
    this.#handle({ type: 'tunnelClosed', tunnel: id, graceful, reason, closeReason });
  }

  #received(dial: DialId, id: TunnelId, end: SimulatedSocket, message: ProxyMessage): void {
    if (message.type === 'welcome') return this.#welcomed(dial, id, end, message);
    const tunnel = this.#tunnels.get(id);
    if (tunnel === undefined) return;
    const { proxy, pings } = tunnel;
    if (message.type === 'recorded' || message.type === 'gossip') this.metUnregistered.delete(proxy);
    if (message.type === 'ping' || message.type === 'pong') return pings.received(message.type, message.nonce);
    pings.receivedOther();
    switch (message.type) {
      case 'granted':
        tunnel.granted = true;
        this.host.note(`holds ${proxy}`);
        return this.#handle({ type: 'claimGranted', tunnel: id });
      case 'recorded': {
        const { token, incarnation } = message;
        this.#see(proxy, message);
        return this.#handle({ type: 'claimRecorded', tunnel: id, token, incarnation });
      }
      case 'held':
        this.host.note(`finds ${proxy} held by ${message.holder}`);
        return this.#handle({ type: 'claimHeld', tunnel: id, holder: message.holder });
      case 'gossip':
        return this.#handle({ type: 'gossipReceived', tunnel: id, snapshot: message.snapshot });
      case 'siteList':
        return this.#siteListReceived(message.list);
      case 'drain':
        tunnel.drainAnnounced = true;
        return this.#handle({ ...message, type: 'drainAnnounced', tunnel: id });
      case 'goodbye':
        end.close();
        return this.#closed(id, true, message.reason, message.closeReason);
      case 'dial':
        return this.#serve(tunnel, message);
    }
  }

  #siteListReceived(list: SiteList): void {
    const { cores, dialDirectly } = this.#world;
    if (list.site !== this.leaf) this.host.fail('site', `heard of the site proxies of ${list.site}`);
    if (dialDirectly === undefined) return;
    if (this.sites === undefined) {
      this.sites = new AgentProcess({ cores, dial: dialDirectly }, this.host, defaultSiteConfig(this.leaf, this.agent));
      this.sites.#startDiscovery();
    }
    this.sites.#handle({ type: 'listReceived', snapshot: list });
  }

  #welcomed(
    dial: DialId,
    id: TunnelId,
    end: SimulatedSocket,
    welcome: Extract<ProxyMessage, { type: 'welcome' }>,
  ): void {
    if (!this.#dials.delete(dial)) return end.reset();
    const { proxy, incarnation, via } = welcome;
    if (incarnation === 0n) this.metUnregistered.add(proxy);
    this.#see(proxy, { incarnation, token: 0n });
    const pings = new PingRunner(this.#world.cores.agentLiveness(this.host), this.host, {
      sendPing: (type, nonce) => end.send({ type, nonce }),
      fellSilent: () => {
        end.reset();
        this.#closed(id, false, 'silent');
      },
    });
    this.#tunnels.set(id, { id, proxy, end, pings, granted: false, drainAnnounced: false });
    this.host.note(via === undefined ? `reaches ${proxy} directly` : `reaches ${proxy} relayed by ${via}`);
    this.#handle({ type: 'tunnelEstablished', dial, tunnel: id, proxy, incarnation, via });
  }

  #see(proxy: ProxyId, { incarnation, token }: FenceMark): void {
    const seen = this.#seen.get(proxy) ?? { incarnation: -1n, token: 0n };
    if (incarnation > seen.incarnation || (incarnation === seen.incarnation && token > seen.token))
      this.#seen.set(proxy, { incarnation, token });
  }

  /** Serves a user's dial, and checks that stale dials are rejected (S3) and all others are served (L4). */
  #serve({ id, proxy, end }: Tunnel, mark: Extract<ProxyMessage, { type: 'dial' }>): void {
    const refusal = this.#runner?.whyStale(id, mark);
    const seen = this.#seen.get(proxy);
    if (mark.incarnation > 0n && isOlder(mark, seen) !== (refusal !== undefined)) {
      const what = `a dial of ${proxy} at ${describe(mark)}, having seen ${describe(seen)}`;
      if (refusal === undefined) this.host.fail('S3', `served ${what}`);
      else this.host.fail('L4', `refused ${what}`);
    }
    this.#see(proxy, mark);
    if (refusal !== undefined) return this.host.note(`refuses a dial: ${refusal}`);
    if (mark.incarnation === 0n) this.host.note(`serves a dial of an unregistered ${proxy}`);
    end.send({ type: 'dialServed', dial: mark.dial });
  }
}

/** Reports whether `mark` is stale. Token zero is a provisional claim and is not compared. */
function isOlder(mark: FenceMark, seen: FenceMark | undefined): boolean {
  if (seen === undefined || mark.incarnation > seen.incarnation) return false;
  return mark.incarnation < seen.incarnation || (mark.token !== 0n && mark.token < seen.token);
}

function describe(mark: FenceMark | undefined): string {
  return mark === undefined ? 'nothing' : `${String(mark.incarnation)}/${String(mark.token)}`;
}
