import type { LeafId, ProxyId } from '@xylem/base';
import { RegistryCore } from '@xylem/discovery';
import type { SessionReply } from '@xylem/discovery';
import { PRODUCTION_CORES } from '../cores.ts';
import type { CoreFactories } from '../cores.ts';
import { Host } from '../host.ts';
import { Network } from '../network.ts';
import { draw } from '../random.ts';
import { RegistryProcess } from '../registry-process.ts';
import { Scheduler } from '../scheduler.ts';
import { StoreModel } from '../store-model.ts';
import { Trace } from '../trace.ts';
import { FleetAgent, FleetProxy } from './processes.ts';
import type { FleetEnvironment } from './processes.ts';
import { canForward, listHolders, routeDial } from './routing.ts';

export interface FleetOptions {
  readonly seed: number;
  readonly sites: number;
  readonly proxies: number;
  readonly tunnelsPerAgent: number;
}

/** The state of the fleet after one step of the scenario. */
export interface FleetStep {
  readonly name: string;
  /** Virtual time until every agent had tunnels to exactly its selected root proxies. Undefined if that never happened. */
  readonly settledMs: number | undefined;
  /** Number of sites to which some root proxy could not have routed a dial, at any time so far. */
  readonly unreachable: number;
  /** Number of dials that were routed during this step, and of those among them that had to ask all peers. */
  readonly dials: number;
  readonly searches: number;
  readonly fewestTunnels: number;
  readonly mostTunnels: number;
  /** The highest number of claims in a root proxy's view. */
  readonly mostClaimsSeen: number;
}

const ZONES = 5;
/** Agents start just below each root proxy's handshake limit, because shed dials are costly to simulate. */
const START_HANDSHAKES_PER_SECOND = 40;
const DELAY_MS = 50;
/** Once the fleet is connected, each site is dialled this often, through the root proxies in turn. */
const DIAL_INTERVAL_MS = 5_000;
const SETTLE = { checkMs: 5_000, deadlineMs: 900_000 } as const;
const DRAIN = { spreadMs: 5_000, deadlineMs: 30_000 } as const;

/**
 * Connects a fleet, and then replaces a tenth of its root proxies: the new ones start, half of the old ones are killed
 * at once, and the others drain at once. The old ones share a zone.
 */
export function* simulateFleet(options: FleetOptions): Generator<FleetStep> {
  const fleet = new Fleet(options);
  const first = Array.from({ length: options.proxies }, (_, index) => fleet.addProxy(index % ZONES));
  fleet.run(1_000);
  for (let site = 1; site <= options.sites; site += 1) {
    fleet.addAgent(`site-${site}` as LeafId);
    fleet.run((1_000 * (options.tunnelsPerAgent + 1)) / (START_HANDSHAKES_PER_SECOND * options.proxies));
  }
  yield fleet.settle(`${options.sites} sites connect`);
  fleet.keepDialling(0);
  const old = first.filter((_, index) => index % (2 * ZONES) === 0);
  const added = old.map(() => fleet.addProxy(0));
  yield fleet.settle(`${added.length} root proxies start`);
  const killed = old.splice(0, Math.ceil(old.length / 2));
  for (const proxy of killed) proxy.kill();
  for (const proxy of old) proxy.drain(DRAIN.spreadMs, DRAIN.deadlineMs);
  yield fleet.settle(`${killed.length} are killed, ${old.length} drain`);
}

/** One registry, the root proxies and the agents, behind a load balancer that routes by server name. */
class Fleet implements FleetEnvironment {
  readonly seed: number;
  readonly scheduler: Scheduler;
  readonly trace = new Trace(false);
  readonly random = { next: (): number => draw(this.seed, '', '', (this.#draws += 1)) };
  readonly #network: Network;
  readonly #registry: RegistryProcess;
  readonly #proxies = new Map<ProxyId, FleetProxy>();
  readonly #agents: FleetAgent[] = [];
  readonly #unreachable = new Set<FleetAgent>();
  #inTransit: (() => void)[] = [];
  #draws = 0;
  #routed = { dials: 0, searches: 0 };

  constructor({ seed, tunnelsPerAgent }: FleetOptions) {
    this.seed = seed;
    this.scheduler = new Scheduler(seed);
    this.#network = new Network(seed, this.scheduler);
    const registry: CoreFactories['registry'] = (config, host) =>
      new RegistryCore({ ...config, tunnelsPerAgent }, host.now());
    const store = new StoreModel(seed, this.scheduler, () => undefined);
    this.#registry = new RegistryProcess({ cores: { ...PRODUCTION_CORES, registry }, store }, this.#host('r1'));
    this.#registry.start();
  }

  now(): number {
    return this.scheduler.now;
  }

  at(instant: number, ring: () => void): () => void {
    const timer = this.scheduler.at(instant, ring);
    return () => timer.cancel();
  }

  travel(work: () => void): void {
    if (this.#inTransit.push(work) > 1) return;
    this.scheduler.after(DELAY_MS, () => {
      const arrived = this.#inTransit;
      this.#inTransit = [];
      for (const each of arrived) each();
    });
  }

  route(target: ProxyId | undefined): FleetProxy | undefined {
    const proxy = this.#proxies.get(
      target ?? (`p${1 + Math.floor(this.random.next() * this.#proxies.size)}` as ProxyId),
    );
    return proxy?.state === 'ready' ? proxy : undefined;
  }

  claimEnded(agent: FleetAgent): void {
    const [entries, holders] = [this.#listEntries(), listHolders(agent)];
    if (entries.some((entry) => !holders.some((holder) => canForward(entry, holder)))) this.#unreachable.add(agent);
    this.#dial(entries, agent);
  }

  keepDialling(first: number): void {
    const end = first + Math.ceil((this.#agents.length * DELAY_MS) / DIAL_INTERVAL_MS);
    const entries = this.#listEntries();
    for (const agent of this.#agents.slice(first, end)) this.#dial(entries, agent);
    this.scheduler.after(DELAY_MS, () => this.keepDialling(end < this.#agents.length ? end : 0));
  }

  /** Returns the root proxies to which a load balancer sends users. */
  #listEntries(): readonly FleetProxy[] {
    return [...this.#proxies.values()].filter(
      ({ state, runner }) => state === 'ready' && runner.link.view() !== undefined,
    );
  }

  #dial(entries: readonly FleetProxy[], agent: FleetAgent): void {
    const entry = entries[this.#routed.dials % entries.length];
    const route = entry === undefined ? 'failed' : routeDial(entry, agent);
    this.#routed.dials += 1;
    if (route === 'searched') this.#routed.searches += 1;
    if (route === 'failed') this.#unreachable.add(agent);
  }

  addAgent(leaf: LeafId): void {
    const agent = new FleetAgent(this, leaf);
    this.#agents.push(agent);
    agent.runner.start();
  }

  addProxy(zone: number): FleetProxy {
    const proxy = new FleetProxy(this, `p${this.#proxies.size + 1}` as ProxyId);
    const host = this.#host(proxy.id);
    this.#proxies.set(proxy.id, proxy);
    host.start();
    proxy.start(`zone-${zone}`, (session, _registry, hello) => {
      const [end, remote] = this.#network.connect(host, this.#registry.host).ends;
      this.#registry.accept(remote, proxy.id);
      end.listen({
        onMessage: (reply) => proxy.runner.received(session, reply as SessionReply),
        onEnd: (detail) => proxy.runner.sessionEnded(session, detail),
      });
      end.send({ type: 'hello', ...hello });
      return end;
    });
    return proxy;
  }

  run(ms: number): void {
    const until = this.now() + ms;
    while (this.scheduler.step(until));
  }

  settle(name: string): FleetStep {
    const ready = [...this.#proxies.values()].filter(({ state }) => state === 'ready');
    let settledMs: number | undefined;
    for (let ms: number = SETTLE.checkMs; ms <= SETTLE.deadlineMs && settledMs === undefined; ms += SETTLE.checkMs) {
      this.run(SETTLE.checkMs);
      if (this.#isSettled(ready)) settledMs = ms;
    }
    const counts = ready.map(({ tunnels }) => tunnels.size);
    const routed = this.#routed;
    this.#routed = { dials: 0, searches: 0 };
    return {
      name,
      ...routed,
      settledMs,
      unreachable: this.#unreachable.size,
      fewestTunnels: Math.min(...counts),
      mostTunnels: Math.max(...counts),
      mostClaimsSeen: Math.max(...ready.map(({ runner }) => runner.link.view()?.allClaims().length ?? 0)),
    };
  }

  /** Reports whether all claims are recorded, and each agent has its tunnels where a root proxy would look for it. */
  #isSettled(ready: readonly FleetProxy[]): boolean {
    if (ready.some(({ runner }) => runner.claims.status().unrecorded > 0)) return false;
    return this.#agents.every(({ leaf, tunnels }, index) => {
      const expected = ready[index % ready.length]?.runner.link.view()?.selectedFor(leaf) ?? [];
      return (
        tunnels.size === expected.length &&
        [...tunnels.values()].every(({ hasClaim, proxy }) => hasClaim && expected.includes(proxy.id))
      );
    });
  }

  #host(name: string): Host {
    return new Host(name, this, { offsetMs: 0, rate: 1 });
  }
}
