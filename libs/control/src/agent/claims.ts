import type { AgentId, FencingToken, Incarnation, Instant } from '@xylem/base';
import type { DialPlanner } from './dial-planner.ts';
import type { LeafParts } from './parts.ts';
import type { Entry, Tunnel } from './pool.ts';

/**
 * Handles root proxies' responses to claims. A grant from an incarnation older than the newest known one is not
 * accepted until a claim record shows that the root proxy is current.
 */
export class Claims {
  readonly #parts: LeafParts;
  readonly #planner: DialPlanner;

  constructor(parts: LeafParts, planner: DialPlanner) {
    this.#parts = parts;
    this.#planner = planner;
  }

  granted(tunnel: Tunnel, now: Instant): void {
    const { pool } = this.#parts;
    const entry = pool.of(tunnel);
    if (entry.phase.kind === 'retiring') return;
    if (entry.phase.kind === 'claiming' && this.isStale(entry, tunnel.incarnation)) {
      pool.move(entry, { ...entry.phase, granted: true });
      return;
    }
    this.#claimed(entry, tunnel, now);
  }

  #claimed(entry: Entry, tunnel: Tunnel, now: Instant): void {
    const { pool } = this.#parts;
    pool.move(entry, { kind: 'claimed', tunnel: tunnel.id });
    this.#answered(entry);
    if (tunnel.via === undefined) entry.upgrade = undefined;
    else if (entry.upgrade === undefined) this.#planner.relayed.postponeUpgrade(entry, now);
  }

  /** Accepts a pending grant once the tunnel's incarnation is known not to be stale. */
  prove(entry: Entry, tunnel: Tunnel, now: Instant): void {
    const { phase } = entry;
    if (phase.kind !== 'claiming' || !phase.granted || this.isStale(entry, tunnel.incarnation)) return;
    this.#claimed(entry, tunnel, now);
  }

  #answered(entry: Entry): void {
    entry.attempts = 0;
    entry.lost = undefined;
    this.#parts.account.problem = undefined;
    this.#planner.answered();
  }

  recorded(tunnel: Tunnel, token: FencingToken, incarnation: Incarnation, now: Instant): void {
    tunnel.token = token;
    this.named(tunnel, incarnation, now);
  }

  /** Records the incarnation that the tunnel's root proxy reported. */
  named(tunnel: Tunnel, incarnation: Incarnation, now: Instant): void {
    tunnel.incarnation = incarnation;
    this.raiseFence(this.#parts.pool.of(tunnel), incarnation);
    this.#parts.knowledge.shookHands(tunnel.proxy, incarnation, now);
  }

  held(tunnel: Tunnel, holder: AgentId): void {
    const { pool } = this.#parts;
    const entry = pool.of(tunnel);
    if (entry.phase.kind === 'retiring') return;
    this.#answered(entry);
    pool.move(entry, { kind: 'standby', tunnel: tunnel.id, holder });
  }

  // ---- fence -------------------------------------------------------------------------------------------------------

  /** Reports whether a newer incarnation is known. An unregistered root proxy (incarnation 0) is never stale. */
  isStale(entry: Entry, incarnation: Incarnation): boolean {
    if (incarnation === 0n) return false;
    return entry.fence > incarnation || entry.incarnation > incarnation;
  }

  raiseFence(entry: Entry, incarnation: Incarnation): void {
    if (incarnation > entry.fence) entry.fence = incarnation;
  }
}
