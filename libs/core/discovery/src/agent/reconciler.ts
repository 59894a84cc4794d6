import { MAX_PROXIES } from '../shared/gossip-view.ts';
import type { ProxyId, Instant } from '@xylem/base';
import type { ClaimResponseHandler } from './claim-responses.ts';
import type { DialPlanner } from './dial-planner.ts';
import { getTunnelLimit, type DiscoveryContext } from './context.ts';
import type { ProxyPoolEntry } from './pool.ts';
import type { RelayState } from './relay-scheduler.ts';
import { MEMBERSHIP_EXPIRY_MS } from './types.ts';

/** Pool size above which `gone` entries are evicted, oldest first. */
const MAX_ENTRIES = 2 * MAX_PROXIES;

/**
 * Reconciles the pool with the membership view. It adds and refreshes entries and stops dialling root proxies that are
 * gone, but never closes an open tunnel.
 */
export class PoolReconciler {
  readonly #context: DiscoveryContext;
  readonly #planner: DialPlanner;
  readonly #claims: ClaimResponseHandler;

  constructor(context: DiscoveryContext, planner: DialPlanner, claims: ClaimResponseHandler) {
    this.#context = context;
    this.#planner = planner;
    this.#claims = claims;
  }

  reconcile(now: Instant): void {
    const { membership, pool, deadlines } = this.#context;
    deadlines.set('knowledge', membership.nextExpiry(now));
    // With a tunnel limit, ProxySelector adds the entries.
    for (const proxy of getTunnelLimit(this.#context) === undefined ? membership.records(now) : []) {
      if (pool.get(proxy) === undefined) pool.add(proxy, { kind: 'seeking' });
    }
    for (const entry of pool.sorted()) this.#settle(entry, now);
    this.#trimGone();
  }

  #settle(entry: ProxyPoolEntry, now: Instant): void {
    const { membership, pool } = this.#context;
    const verdict = membership.verdict(entry.proxy, now);
    const known = verdict.kind === 'ready' || verdict.kind === 'draining';
    const renewed = known && verdict.incarnation !== entry.incarnation;
    if (known) entry.incarnation = verdict.incarnation;
    if (renewed) entry.attempts = 0;
    const tunnel = pool.currentTunnel(entry);
    if (tunnel !== undefined) {
      this.#claims.prove(entry, tunnel, now);
      return this.#planner.relayed.judge(entry, tunnel.via === undefined ? 'stays' : this.#relay(tunnel.via, now), now);
    }
    const drains = verdict.kind === 'draining' || (verdict.kind === 'ready' && entry.drained === verdict.incarnation);
    if (drains) return this.#retire(entry);
    if (verdict.kind === 'ready') return this.#seek(entry, renewed);
    this.#giveUp(entry, verdict.kind, now);
  }

  /**
   * Returns the state of a relaying root proxy. A relay that is no longer a member may still work, so its state is
   * `unknown`.
   */
  #relay(proxy: ProxyId, now: Instant): RelayState {
    const { kind, incarnation } = this.#context.membership.verdict(proxy, now);
    if (kind === 'gone' || kind === 'expired') return 'unknown';
    const drains = kind === 'draining' || this.#context.pool.get(proxy)?.drained === incarnation;
    return drains ? 'leaves' : 'stays';
  }

  #seek(entry: ProxyPoolEntry, renewed: boolean): void {
    const { pool } = this.#context;
    switch (entry.phase.kind) {
      case 'gone':
      case 'retired':
        return pool.move(entry, { kind: 'seeking' });
      case 'backoff':
        if (renewed && !entry.phase.isRequested) pool.move(entry, { kind: 'seeking' });
        return;
      default:
        return;
    }
  }

  #retire(entry: ProxyPoolEntry): void {
    if (entry.phase.kind === 'retired') return;
    this.#planner.abandon(entry);
    this.#context.pool.move(entry, { kind: 'retired' });
  }

  #giveUp(entry: ProxyPoolEntry, kind: 'gone' | 'expired', now: Instant): void {
    const { pool } = this.#context;
    if (this.#planner.abandon(entry)) this.#context.diagnostics.wastedDials += 1;
    if (kind === 'expired') return pool.remove(entry);
    if (entry.phase.kind !== 'gone') pool.move(entry, { kind: 'gone', until: now + MEMBERSHIP_EXPIRY_MS });
  }

  #trimGone(): void {
    const { pool } = this.#context;
    if (pool.size <= MAX_ENTRIES) return;
    const gone = pool
      .sorted()
      .flatMap((entry) => (entry.phase.kind === 'gone' ? [{ entry, at: entry.phase.until }] : []));
    gone.sort((a, b) => a.at - b.at);
    for (const { entry } of gone.slice(0, pool.size - MAX_ENTRIES)) pool.remove(entry);
  }
}
