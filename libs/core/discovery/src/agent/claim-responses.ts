import type { AgentId, FencingToken, Incarnation, Instant } from '@xylem/base';
import type { DialPlanner } from './dial-planner.ts';
import type { DiscoveryContext } from './context.ts';
import type { ProxyPoolEntry, PoolTunnel } from './pool.ts';

/**
 * Handles root proxies' responses to claims. A grant from an incarnation older than the newest known one is not
 * accepted until a claim record shows that the root proxy is current.
 */
export class ClaimResponseHandler {
  readonly #context: DiscoveryContext;
  readonly #planner: DialPlanner;

  constructor(context: DiscoveryContext, planner: DialPlanner) {
    this.#context = context;
    this.#planner = planner;
  }

  granted(tunnel: PoolTunnel, now: Instant): void {
    const { pool } = this.#context;
    const entry = pool.entryFor(tunnel);
    if (entry.phase.kind === 'retiring') return;
    if (entry.phase.kind === 'claiming' && this.isStale(entry, tunnel.incarnation)) {
      pool.move(entry, { ...entry.phase, granted: true });
      return;
    }
    this.#claimed(entry, tunnel, now);
  }

  #claimed(entry: ProxyPoolEntry, tunnel: PoolTunnel, now: Instant): void {
    const { pool } = this.#context;
    pool.move(entry, { kind: 'claimed', tunnel: tunnel.id });
    this.#answered(entry);
    if (tunnel.via === undefined) entry.directAttempt = undefined;
    else if (entry.directAttempt === undefined) this.#planner.relayed.postponeDirectAttempt(entry, now);
  }

  /** Accepts a pending grant once the tunnel's incarnation is known not to be stale. */
  prove(entry: ProxyPoolEntry, tunnel: PoolTunnel, now: Instant): void {
    const { phase } = entry;
    if (phase.kind !== 'claiming' || !phase.granted || this.isStale(entry, tunnel.incarnation)) return;
    this.#claimed(entry, tunnel, now);
  }

  #answered(entry: ProxyPoolEntry): void {
    entry.attempts = 0;
    entry.lost = undefined;
    this.#context.diagnostics.problem = undefined;
    this.#planner.answered();
  }

  recorded(tunnel: PoolTunnel, token: FencingToken, incarnation: Incarnation, now: Instant): void {
    tunnel.token = token;
    this.named(tunnel, incarnation, now);
  }

  /** Records the incarnation that the tunnel's root proxy reported. */
  named(tunnel: PoolTunnel, incarnation: Incarnation, now: Instant): void {
    tunnel.incarnation = incarnation;
    this.raiseFence(this.#context.pool.entryFor(tunnel), incarnation);
    this.#context.membership.recordHandshake(tunnel.proxy, incarnation, now);
  }

  held(tunnel: PoolTunnel, holder: AgentId): void {
    const { pool } = this.#context;
    const entry = pool.entryFor(tunnel);
    if (entry.phase.kind === 'retiring') return;
    this.#answered(entry);
    pool.move(entry, { kind: 'standby', tunnel: tunnel.id, holder });
  }

  // ---- fence -------------------------------------------------------------------------------------------------------

  /** Reports whether a newer incarnation is known. An unregistered root proxy (incarnation 0) is never stale. */
  isStale(entry: ProxyPoolEntry, incarnation: Incarnation): boolean {
    if (incarnation === 0n) return false;
    return entry.fence > incarnation || entry.incarnation > incarnation;
  }

  raiseFence(entry: ProxyPoolEntry, incarnation: Incarnation): void {
    if (incarnation > entry.fence) entry.fence = incarnation;
  }
}
