import { defaultLeafConfig, routeByServerName, serverNameFor } from '@xylem/discovery';
import type { AgentId, LeafId, ProxyId } from '@xylem/base';
import type { DialFailure, Member } from '@xylem/discovery';
import { AgentProcess } from './agent-process.ts';
import { SimulatedBalancer } from './balancer.ts';
import type { Backend, BalancerPolicy } from './balancer.ts';
import { PRODUCTION_CORES } from './cores.ts';
import type { CoreFactories } from './cores.ts';
import { Host } from './host.ts';
import { DOMAIN } from './messages.ts';
import { Network } from './network.ts';
import type { SimulatedSocket } from './network.ts';
import { ProxyProcess } from './proxy-process.ts';
import { KeyedRandom } from './random.ts';
import { RegistryProcess } from './registry-process.ts';
import { Scheduler } from './scheduler.ts';
import { StoreModel } from './store-model.ts';
import { Trace } from './trace.ts';

/** Interval of the load balancer's health checks. */
const HEALTH_INTERVAL_MS = 1_000;
/** How often users dial over every tunnel. */
const TRAFFIC_INTERVAL_MS = 2_000;

export interface WorldOptions {
  readonly seed: number;
  readonly registries: number;
  readonly proxies: number;
  /** Number of agents in each leaf cluster, keyed by its name. */
  readonly leaves: Readonly<Record<string, number>>;
  readonly balancer: BalancerPolicy;
  /** Overrides production state machines, to plant bugs. */
  readonly cores?: Partial<CoreFactories>;
  readonly keepTrace?: boolean;
  /** Maximum relative clock drift. Zero gives exact clocks. */
  readonly drift?: number;
}

/** A complete simulated deployment, in which one seed controls everything around the production state machines. */
export class SimulatedDeployment {
  readonly seed: number;
  readonly cores: CoreFactories;
  readonly scheduler: Scheduler;
  readonly network: Network;
  readonly store: StoreModel;
  readonly trace: Trace;
  readonly gossip = new GossipFaults();
  readonly balancer: SimulatedBalancer;
  readonly registries = new Map<string, RegistryProcess>();
  /** Root proxies, keyed by host name. */
  readonly proxies = new Map<string, ProxyProcess>();
  /** Site proxies, keyed by host name. The load balancer does not know them. */
  readonly siteProxies = new Map<string, ProxyProcess>();
  readonly agents = new Map<string, AgentProcess>();
  readonly #options: WorldOptions;
  readonly #random: KeyedRandom;
  readonly #healthy = new Set<string>();
  /** Set to true to stop generating user dials. */
  quiet = false;
  /** Running root proxies that have been removed from the load balancer's rotation. */
  readonly outOfRotation = new Set<string>();
  #nextProxy = 0;

  constructor(options: WorldOptions) {
    this.seed = options.seed;
    this.#options = options;
    this.cores = { ...PRODUCTION_CORES, ...options.cores };
    this.scheduler = new Scheduler(options.seed);
    this.network = new Network(options.seed, this.scheduler);
    this.trace = new Trace(options.keepTrace ?? false);
    this.store = new StoreModel(options.seed, this.scheduler, (what) => this.trace.add(this.now, 'store', what));
    this.balancer = new SimulatedBalancer(options.balancer, options.seed);
    this.#random = new KeyedRandom(options.seed, 'world');
    for (let index = 1; index <= options.registries; index += 1) {
      const registry = new RegistryProcess(this, this.#host(`r${String(index)}`));
      this.registries.set(registry.host.name, registry);
      registry.start();
    }
    for (let index = 1; index <= options.proxies; index += 1) this.addProxy();
    for (const [leaf, count] of Object.entries(options.leaves)) {
      for (let index = 1; index <= count; index += 1) this.addAgent(leaf, `${leaf}-${String(index)}`);
    }
    this.#checkHealth();
    this.#traffic();
  }

  get now(): number {
    return this.scheduler.now;
  }

  fail(invariant: string, detail: string): void {
    this.trace.fail(this.now, invariant, detail);
  }

  /** Starts a root proxy with a name never used before. */
  addProxy(): ProxyProcess {
    this.#nextProxy += 1;
    const name = `p${String(this.#nextProxy)}`;
    return this.#startProxy(name as ProxyId, name);
  }

  /** Starts a root proxy that is bound to a leaf cluster. */
  addSiteProxy(name: string, site: string): ProxyProcess {
    const proxy = new ProxyProcess(this, this.#host(name), name as ProxyId, site as LeafId);
    this.siteProxies.set(name, proxy);
    proxy.start();
    return proxy;
  }

  /** Starts a root proxy with the same name on a new host, as an operator would for one that appears dead. */
  replaceProxy(old: ProxyProcess): ProxyProcess {
    return this.#startProxy(old.id, `${old.host.name}b`);
  }

  /** Returns all root proxy processes with this ID, oldest first. */
  instances(id: string): readonly ProxyProcess[] {
    return [...this.proxies.values()].filter((proxy) => proxy.id === id);
  }

  #startProxy(id: ProxyId, host: string): ProxyProcess {
    const proxy = new ProxyProcess(this, this.#host(host), id);
    this.proxies.set(host, proxy);
    proxy.start();
    return proxy;
  }

  /** Kills a process, as with kill -9. With `silently`, its whole host vanishes. */
  crash(process: ProxyProcess | AgentProcess | RegistryProcess, silently = false): void {
    this.network.crash(process.host, silently);
    process.crash();
  }

  /** Runs until `until` on the virtual clock. */
  run(until: number): void {
    while (this.scheduler.step(until));
  }

  /** Returns the root proxies that are running and not draining. */
  liveProxies(): readonly ProxyProcess[] {
    return [...this.proxies.values()].filter(
      ({ host, root, isDraining }) => host.alive && !host.paused && root !== undefined && !isDraining,
    );
  }

  /** Starts an agent. Passing a different `host` allows a second agent with the same name. */
  addAgent(leaf: string, name: string, host = name): AgentProcess {
    const config = defaultLeafConfig(leaf as LeafId, name as AgentId);
    const agent = new AgentProcess(this, this.#host(host), config);
    this.agents.set(host, agent);
    agent.start();
    return agent;
  }

  #host(name: string): Host {
    const random = new KeyedRandom(this.seed, `clock/${name}`);
    const drift = this.#options.drift ?? 0;
    const rate = 1 + random.between('drift', -drift, drift);
    return new Host(name, this, { offsetMs: Math.floor(random.between('offset', 0, 1e6)), rate });
  }

  /** Connects a root proxy to a registry. Calls `answer` with the endpoint, or undefined if the registry is down. */
  openSession(proxy: ProxyProcess, name: string, answer: (end: SimulatedSocket | undefined) => void): void {
    this.#travel(() => {
      const registry = this.registries.get(name);
      if (registry === undefined || !registry.host.alive) return this.#travel(() => answer(undefined));
      const connection = this.network.connect(proxy.host, registry.host);
      registry.host.run(() => registry.accept(connection.ends[1], proxy.id, proxy.site));
      answer(connection.ends[0]);
    });
  }

  // ---- tunnels through the balancer --------------------------------------------------------------------------------

  /** Connects an agent through the load balancer. Calls `answer` with the endpoint or the failure. */
  dial(
    agent: AgentProcess,
    target: ProxyId | undefined,
    answer: (reached: SimulatedSocket | DialFailure) => void,
  ): void {
    this.#travel(() => {
      const held = new Set<string>(agent.tunnelEnds().map(({ proxy }) => proxy));
      const attempt = { source: agent.host.name, serverName: target, held };
      const chosen = this.balancer.choose(attempt, this.#backends());
      const proxy = chosen === undefined ? undefined : this.proxies.get(chosen);
      // A draining root proxy has closed its listener.
      if (proxy === undefined || !proxy.host.alive || proxy.isDraining)
        return this.#travel(() => answer('unreachable'));
      // The kernel accepts immediately, but a paused process handles the connection only when it resumes.
      proxy.host.run(() => this.#arrive(agent, proxy, target, answer));
    });
  }

  /** Connects an agent to a site proxy. */
  readonly dialDirectly: SimulatedDeployment['dial'] = (agent, target, answer) =>
    this.#travel(() => {
      const proxy = this.siteProxies.get(target ?? '');
      if (proxy?.site !== agent.leaf) this.fail('site', `${agent.host.name} dialled ${target ?? 'anyone'} directly`);
      if (proxy === undefined || !proxy.host.alive || proxy.isDraining) this.#travel(() => answer('unreachable'));
      else proxy.host.run(() => this.#serve(agent, proxy, undefined, answer));
    });

  /** Routes a connection by its server name, at the root proxy that the load balancer chose. */
  #arrive(
    agent: AgentProcess,
    proxy: ProxyProcess,
    target: ProxyId | undefined,
    answer: (reached: SimulatedSocket | DialFailure) => void,
  ): void {
    const name = target === undefined ? undefined : serverNameFor(target, DOMAIN);
    const memberOf = (id: ProxyId): Member | undefined => proxy.link?.view()?.member(id);
    const destination = routeByServerName(name, proxy.id, DOMAIN, (id) => memberOf(id) !== undefined);
    if (destination.kind !== 'proxy') {
      if (target !== undefined && target !== proxy.id) return this.#travel(() => answer('handshake'));
      return this.#serve(agent, proxy, undefined, answer);
    }
    const [host = ''] = memberOf(destination.proxy)?.tunnelAddress.split(':') ?? [];
    this.#travel(() => {
      const peer = this.proxies.get(host);
      if (peer === undefined || !peer.host.alive || !proxy.host.alive) return this.#travel(() => answer('lost'));
      peer.host.run(() => this.#serve(agent, peer, proxy, answer));
    });
  }

  /** Completes the handshake after the rate limiter's delay, or rejects the connection if the queue is full. */
  #serve(
    agent: AgentProcess,
    proxy: ProxyProcess,
    via: ProxyProcess | undefined,
    answer: (reached: SimulatedSocket | DialFailure) => void,
  ): void {
    proxy.admit('agent', agent.host.name, (isAdmitted) => {
      if (!isAdmitted) return this.#travel(() => answer('refused'));
      const connection = this.network.connect(agent.host, proxy.host, via?.host);
      proxy.accept(connection.ends[1], via?.id);
      this.#travel(() => answer(connection.ends[0]));
    });
  }

  #backends(): readonly Backend[] {
    return [...this.proxies.values()]
      .filter((proxy) => this.#healthy.has(proxy.host.name) || proxy.host.alive)
      .filter((proxy) => !this.outOfRotation.has(proxy.id))
      .map((proxy) => ({
        name: proxy.host.name,
        identity: proxy.id,
        healthy: this.#healthy.has(proxy.host.name),
        draining: proxy.isDraining,
        connections: proxy.tunnelEnds().length,
      }));
  }

  /** Returns the dead hosts that the load balancer still considers healthy. */
  staleBackends(): readonly string[] {
    return [...this.#healthy].filter((host) => this.proxies.get(host)?.host.alive === false);
  }

  #checkHealth(): void {
    for (const proxy of this.proxies.values()) {
      if (proxy.host.alive && !proxy.host.paused && !proxy.isDraining) this.#healthy.add(proxy.host.name);
      else if (this.balancer.policy !== 'stale-health' || this.#random.chance('health', 0.05))
        this.#healthy.delete(proxy.host.name);
    }
    this.scheduler.after(HEALTH_INTERVAL_MS, () => this.#checkHealth());
  }

  /** Generates user dials periodically. A paused root proxy handles its share when it resumes. */
  #traffic(): void {
    for (const proxy of [...this.proxies.values(), ...this.siteProxies.values()])
      proxy.host.run(() => proxy.dialNodes());
    this.scheduler.after(TRAFFIC_INTERVAL_MS, () => {
      if (!this.quiet) this.#traffic();
    });
  }

  #travel(work: () => void): void {
    this.scheduler.after(this.#random.between('travel', this.network.minDelayMs, this.network.maxDelayMs), work);
  }
}

/** Currently active gossip faults: loss, duplication and reordering. */
class GossipFaults {
  dropChance = 0;
  duplicateChance = 0;
  /** Each message is held back by up to this much, so that a later one may overtake it. */
  maxDelayMs = 0;

  /** Returns the delay of each delivered copy of a message. The result is empty if the message is lost. */
  deliveries(random: KeyedRandom): readonly number[] {
    const copies = random.chance('gossip-drop', this.dropChance)
      ? 0
      : random.chance('gossip-duplicate', this.duplicateChance)
        ? 2
        : 1;
    return Array.from({ length: copies }, () =>
      this.maxDelayMs === 0 ? 0 : random.between('gossip-delay', 0, this.maxDelayMs),
    );
  }

  quiet(): void {
    this.dropChance = 0;
    this.duplicateChance = 0;
    this.maxDelayMs = 0;
  }
}
