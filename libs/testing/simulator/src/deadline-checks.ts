import { parseKey } from '@xylem/discovery';
import type { ProxyProcess } from './proxy-process.ts';
import type { StoreChecks } from './store-checks.ts';
import type { SimulatedDeployment } from './world.ts';

/** How long each condition may last while no fault is active, in virtual milliseconds. */
const BOUNDS = {
  /** L5: a root proxy has no session although a registry is reachable. This covers its maximum backoff. */
  session: 6_000,
  /** L4: a claim has not been recorded. */
  record: 5_000,
  /** S4: a claim's record remains after its tunnel has closed. */
  orphan: 1_000,
} as const;

/** Checks time-bounded guarantees by polling. A condition seen in two consecutive polls is assumed to have lasted. */
export class DeadlineChecks {
  readonly #world: SimulatedDeployment;
  readonly #store: StoreChecks;
  /** Start time of each current condition, keyed by its description. */
  #since = new Map<string, number>();

  constructor(world: SimulatedDeployment, store: StoreChecks) {
    this.#world = world;
    this.#store = store;
  }

  /** Polls the conditions. Unless `calm` is set, meaning that all faults are over, only claim recording is checked. */
  poll(calm: boolean): void {
    const before = this.#since;
    this.#since = new Map();
    const note = (invariant: string, what: string, boundMs: number): void => {
      const since = before.get(what) ?? this.#world.now;
      this.#since.set(what, since);
      const ms = this.#world.now - since;
      if (ms > boundMs) this.#world.fail(invariant, `${what}, for ${ms.toFixed(0)} ms although no fault was active`);
    };
    for (const proxy of this.#world.liveProxies()) {
      if (proxy.link?.status().state !== 'connected') {
        if (calm) note('L5', `${proxy.id} has no registry`, BOUNDS.session);
      } else if ((proxy.root?.status().unrecorded ?? 0) > 0 && this.#mayRecord(proxy))
        note('L4', `${proxy.id} has claims that are not recorded`, BOUNDS.record);
    }
    if (calm) for (const what of this.#orphans()) note('S4', what, BOUNDS.orphan);
  }

  /** Reports whether the whole path between the root proxy and the store is healthy. */
  #mayRecord(proxy: ProxyProcess): boolean {
    const { store, network, registries } = this.#world;
    const { down, unknownOutcome, watchLagMs, lyingKeepalive } = store.faults;
    if (down || unknownOutcome > 0 || watchLagMs > 0 || lyingKeepalive > 0) return false;
    return [...registries.values()].every(
      ({ host }) => host.alive && !host.paused && !network.blockedWithin(proxy.host, host, 0),
    );
  }

  /** Returns descriptions of live root proxies' claim records that have no matching tunnel. */
  #orphans(): readonly string[] {
    return this.#store.claims.flatMap(({ key, createRevision }) => {
      const parsed = parseKey(key);
      if (parsed.kind !== 'claim') return [];
      const { leaf, proxy: name } = parsed.claim;
      const proxy = this.#world.instances(name).find(isUp);
      if (proxy === undefined) return [];
      const held = proxy.root
        ?.status()
        .tunnels.find(({ leaf: of, state }) => of === leaf && (state === 'claimed' || state === 'provisional'));
      if (held !== undefined && (held.token === 0n || (held.token as bigint) === createRevision)) return [];
      return [`${key} at ${String(createRevision)} has no matching tunnel`];
    });
  }
}

function isUp(proxy: ProxyProcess): boolean {
  return proxy.host.alive && !proxy.host.paused && proxy.link?.status().state === 'connected';
}
