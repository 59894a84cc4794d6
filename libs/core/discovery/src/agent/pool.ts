import { assert } from '@xylem/base';
import type { FencingToken, Incarnation, ProxyId, TunnelId, Deadlines, Instant } from '@xylem/base';
import {
  assertPhaseTransition,
  describePhase,
  isConnected,
  needsDial,
  phaseDeadline,
  getPhaseTunnel,
  type PoolPhase,
} from './phase.ts';
import type { PoolEntryStatus } from './types.ts';

/** Keys of the agent's timers: one per pool entry, one per dial, and five global ones. */
export type LeafDeadline =
  | `entry:${string}`
  | `dial:${number}`
  | 'knowledge'
  | 'optional'
  | 'relays'
  | 'probe'
  | 'surplus';

export interface PoolTunnel {
  readonly id: TunnelId;
  readonly proxy: ProxyId;
  incarnation: Incarnation;
  readonly via: ProxyId | undefined;
  /** A `current` tunnel belongs to a pool entry. A `closing` tunnel is only waiting to close. */
  role: 'current' | 'closing';
  token: FencingToken;
}

export interface ProxyPoolEntry {
  readonly proxy: ProxyId;
  phase: PoolPhase;
  /** Latest incarnation in the membership view. */
  incarnation: Incarnation;
  /** Number of failed or wasted dials since the last success or new incarnation. */
  attempts: number;
  /** Whether the last failed dial was refused by the root proxy. A refusal shows that the root proxy is alive. */
  wasRefused: boolean;
  /** Highest incarnation seen on a tunnel, or zero if there was none. */
  fence: Incarnation;
  /** Incarnation that announced a drain, if any. */
  drained: Incarnation | undefined;
  /** Previous tunnel, if it was lost without GOODBYE. The root proxy may still consider it open. */
  lost: TunnelId | undefined;
  /** Schedule for replacing a relayed tunnel with a direct one. */
  directAttempt: { readonly at: Instant; readonly attempts: number; readonly quickAttempts: number } | undefined;
  /** Schedule for replacing a tunnel whose relay is draining. */
  reroute: { readonly at: Instant; readonly attempts: number } | undefined;
}

/** Stores the agent's known root proxies and tunnels, and keeps their phases and deadlines consistent. */
export class ProxyPool {
  readonly #entries = new Map<ProxyId, ProxyPoolEntry>();
  /** Cached sorted entries. The array is never mutated, so callers may add or remove entries while iterating. */
  #sorted: readonly ProxyPoolEntry[] | undefined;
  readonly #deadlines: Deadlines<LeafDeadline>;
  readonly tunnels = new Map<TunnelId, PoolTunnel>();

  constructor(deadlines: Deadlines<LeafDeadline>) {
    this.#deadlines = deadlines;
  }

  get(proxy: ProxyId): ProxyPoolEntry | undefined {
    return this.#entries.get(proxy);
  }

  /** Returns the entry that a current tunnel belongs to. */
  entryFor(tunnel: PoolTunnel): ProxyPoolEntry {
    const entry = this.#entries.get(tunnel.proxy);
    assert(
      entry !== undefined,
      `tunnel ${tunnel.id} leads to root proxy ${tunnel.proxy}, which the agent does not track`,
    );
    return entry;
  }

  add(proxy: ProxyId, phase: PoolPhase): ProxyPoolEntry {
    assert(!this.#entries.has(proxy), `the agent already tracks root proxy ${proxy}`);
    const entry: ProxyPoolEntry = {
      proxy,
      phase,
      incarnation: 0n as Incarnation,
      attempts: 0,
      wasRefused: false,
      fence: 0n as Incarnation,
      drained: undefined,
      lost: undefined,
      directAttempt: undefined,
      reroute: undefined,
    };
    this.#entries.set(proxy, entry);
    this.#sorted = undefined;
    this.#deadlines.set(`entry:${proxy}`, phaseDeadline(phase));
    return entry;
  }

  /** Changes an entry's phase. All phase changes must go through this method. */
  move(entry: ProxyPoolEntry, phase: PoolPhase): void {
    assertPhaseTransition(entry.proxy, entry.phase.kind, phase.kind);
    entry.phase = phase;
    this.#deadlines.set(`entry:${entry.proxy}`, phaseDeadline(phase));
    if (phase.kind === 'claimed') return;
    entry.directAttempt = undefined;
    if (phase.kind !== 'standby') entry.reroute = undefined;
  }

  remove(entry: ProxyPoolEntry): void {
    assert(
      getPhaseTunnel(entry.phase) === undefined,
      `cannot stop tracking root proxy ${entry.proxy} while a tunnel to it is open`,
    );
    this.#entries.delete(entry.proxy);
    this.#sorted = undefined;
    this.#deadlines.set(`entry:${entry.proxy}`, undefined);
  }

  currentTunnel(entry: ProxyPoolEntry): PoolTunnel | undefined {
    const id = getPhaseTunnel(entry.phase);
    if (id === undefined) return undefined;
    const tunnel = this.tunnels.get(id);
    assert(tunnel?.role === 'current', `current tunnel ${id} of ${entry.proxy} is unknown`);
    return tunnel;
  }

  /** Returns the entries sorted by ID. Loops that emit effects use this order to stay deterministic. */
  sorted(): readonly ProxyPoolEntry[] {
    this.#sorted ??= [...this.#entries.values()].sort((a, b) => (a.proxy < b.proxy ? -1 : 1));
    return this.#sorted;
  }

  get size(): number {
    return this.#entries.size;
  }

  count(predicate: (phase: PoolPhase) => boolean): number {
    let count = 0;
    for (const entry of this.#entries.values()) if (predicate(entry.phase)) count += 1;
    return count;
  }

  get wanted(): number {
    return this.count(needsDial);
  }

  /** Number of root proxies to which the agent has a usable tunnel. */
  get connected(): number {
    return this.count(isConnected);
  }

  describe(entry: ProxyPoolEntry): PoolEntryStatus {
    const tunnel = this.currentTunnel(entry);
    return {
      proxy: entry.proxy,
      incarnation: tunnel?.incarnation ?? entry.incarnation,
      ...describePhase(entry.phase),
      via: tunnel?.via,
      tunnel: tunnel?.id,
      token: tunnel?.token ?? (0n as FencingToken),
    };
  }
}
