/**
 * Greedy discovery: how an agent that knows only a load balancer's address gets a tunnel to every root proxy.
 *
 * 1. Dial the load balancer, and claim whichever root proxy answers.
 * 2. Merge the member lists that root proxies gossip with what handshakes have shown (membership-view.ts).
 * 3. Dial each known root proxy that has no tunnel, by its TLS server name (reconciler.ts, dial-planner.ts).
 *
 * Gossip may be lost, repeated or reordered. A naive agent trusts whichever list it received last:
 *
 *     root cluster   {A B} ──► {B C} ──► {C D}
 *     arrival        {A B}     {C D}     {B C}     the second list is late
 *     naive agent    {A B}     {C D}     {B C}     drops D and keeps dialling B, which is gone
 *     greedy agent   {A B}     {C D}     {C D}
 *
 * The greedy agent never gives up a root proxy merely because a list omits it. An open tunnel stays open, and dialling
 * stops only if the list's revision proves that the root proxy has left, or if nothing has confirmed it for three
 * minutes. Merging keeps the highest revision, so the order of arrival does not matter. Once the newest list has arrived,
 * each successful dial claims one more root proxy and no late list undoes that, so the agent converges.
 *
 * docs/internals/greedy-discovery.md has the details and a comparison with the naive agent.
 */
import { assert, unreachable, randomDelayMs, Deadlines, Queue } from '@xylem/base';
import type { MembershipSnapshot } from '../shared/gossip.ts';
import type { DialId, ProxyId, TunnelId, Instant, Random } from '@xylem/base';
import { TunnelAssigner } from './tunnel-assigner.ts';
import { ClaimResponseHandler } from './claim-responses.ts';
import { MEMBERSHIP_EXPIRY_MS } from './types.ts';
import { DialPlanner } from './dial-planner.ts';
import { MembershipView } from './membership-view.ts';
import { closeTunnel, getTunnelLimit, type DiscoveryContext } from './context.ts';
import { needsDial, getPhaseTunnel } from './phase.ts';
import { ProxyPool, type ProxyPoolEntry, type LeafDeadline, type PoolTunnel } from './pool.ts';
import { ProxySelector } from './proxy-selector.ts';
import { PoolReconciler } from './reconciler.ts';
import type { LeafCloseReason, LeafConfig, LeafEffect, LeafEvent, LeafStatus } from './types.ts';

/** Upper limit on the deadline in a drain announcement. */
const MAX_DRAIN_MS = 600_000;
/** How long before a drain deadline the agent closes its tunnel, capped at a fifth of the drain period. */
const DRAIN_MARGIN_MS = 2_000;

type EventOf<Type extends LeafEvent['type']> = Extract<LeafEvent, { type: Type }>;

/**
 * Decides which root proxies a leaf agent dials, claims and disconnects from. It performs no I/O and reads no clock.
 *
 * After each `handle()`, call `pollEffect()` until it returns undefined and perform the effects in order. Send
 * `{ type: 'timeout' }` at `nextTimeout()`; early or late timeouts are harmless. Events caused by a peer are accepted in
 * any order. Events that violate the host's contract throw.
 */
export class GreedyDiscovery {
  readonly #context: DiscoveryContext;
  readonly #planner: DialPlanner;
  readonly #claims: ClaimResponseHandler;
  readonly #attachments: TunnelAssigner;
  readonly #reconciler: PoolReconciler;
  readonly #selector: ProxySelector;
  readonly #effects = new Queue<LeafEffect>();
  #now: Instant;
  #leaving = false;

  constructor(config: LeafConfig, random: Random, now: Instant) {
    const deadlines = new Deadlines<LeafDeadline>();
    this.#context = {
      config,
      random,
      membership: new MembershipView(MEMBERSHIP_EXPIRY_MS),
      pool: new ProxyPool(deadlines),
      deadlines,
      emit: (effect) => this.#effects.push(effect),
      diagnostics: { problem: undefined, wastedDials: 0 },
    };
    this.#now = now;
    this.#planner = new DialPlanner(this.#context, now);
    this.#claims = new ClaimResponseHandler(this.#context, this.#planner);
    this.#attachments = new TunnelAssigner(this.#context, this.#planner, this.#claims);
    this.#reconciler = new PoolReconciler(this.#context, this.#planner, this.#claims);
    this.#selector = new ProxySelector(this.#context, this.#planner);
    this.#planner.pump(now);
  }

  handle(event: LeafEvent, now: Instant): void {
    assert(now >= this.#now, `time went backwards from ${this.#now} to ${now}`);
    this.#now = now;
    this.#dispatch(event, now);
    if (this.#leaving) return;
    this.#selector.update(now);
    this.#leaveDraining(now);
    this.#planner.pump(now);
  }

  pollEffect(): LeafEffect | undefined {
    return this.#effects.shift();
  }

  nextTimeout(): Instant | undefined {
    return this.#context.deadlines.next();
  }

  status(): LeafStatus {
    const { pool, membership, diagnostics } = this.#context;
    const entries = pool.sorted().map((entry) => pool.describe(entry));
    return {
      entries,
      revision: membership.revision,
      tunnelLimit: getTunnelLimit(this.#context),
      wanted: pool.wanted,
      claimed: entries.filter((entry) => entry.state === 'claimed').length,
      dialsInFlight: this.#planner.dials.inFlight,
      dialsTotal: this.#planner.dials.total,
      wastedDialsTotal: diagnostics.wastedDials,
      nextDialAt: this.#leaving ? undefined : this.#planner.nextDialAt(),
      problem: diagnostics.problem,
    };
  }

  #dispatch(event: LeafEvent, now: Instant): void {
    switch (event.type) {
      case 'tunnelEstablished':
        return this.#established(event, now);
      case 'dialFailed':
        return this.#dialFailed(event, now);
      case 'gossipReceived':
        return this.#gossip(this.#tunnel(event.tunnel), event.snapshot, now);
      case 'listReceived':
        return this.#gossip(undefined, event.snapshot, now);
      case 'claimGranted':
        return this.#whileOpen(event.tunnel, (tunnel) => this.#claims.granted(tunnel, now));
      case 'claimRecorded':
        return this.#recorded(event, now);
      case 'claimHeld':
        return this.#whileOpen(event.tunnel, (tunnel) => this.#claims.held(tunnel, event.holder));
      case 'drainAnnounced':
        return this.#whileOpen(event.tunnel, (tunnel) => this.#drainAnnounced(tunnel, event, now));
      case 'tunnelClosed':
        return this.#closed(event, now);
      case 'leaveRequested':
        return this.#leave(event.deadlineMs, now);
      case 'timeout':
        return this.#timeouts(now);
      default:
        return unreachable(event);
    }
  }

  #tunnel(id: TunnelId): PoolTunnel {
    const tunnel = this.#context.pool.tunnels.get(id);
    assert(tunnel !== undefined, `tunnel ${id} was never established or is already closed`);
    return tunnel;
  }

  /** Runs `act` unless the tunnel is closing, in which case its messages are ignored. */
  #whileOpen(id: TunnelId, act: (tunnel: PoolTunnel) => void): void {
    const tunnel = this.#tunnel(id);
    if (tunnel.role !== 'closing') act(tunnel);
  }

  #established(event: EventOf<'tunnelEstablished'>, now: Instant): void {
    const { tunnel, dial } = this.#attachments.register(event);
    if (this.#leaving) return closeTunnel(this.#context, tunnel, 'leaving');
    this.#attachments.attach(tunnel, dial, now);
    this.#reconciler.reconcile(now);
  }

  #dialFailed(event: EventOf<'dialFailed'>, now: Instant): void {
    const dial = this.#planner.finish(event.dial);
    if (this.#leaving) return;
    if (dial !== undefined) this.#planner.failed(dial, event.reason, Math.max(0, event.retryAfterMs), now);
    if (event.reason === 'duplicate-id') this.#attachments.reportDuplicate(now);
    this.#reconciler.reconcile(now);
  }

  #recorded(event: EventOf<'claimRecorded'>, now: Instant): void {
    this.#whileOpen(event.tunnel, (tunnel) => {
      this.#claims.recorded(tunnel, event.token, event.incarnation, now);
      this.#reconciler.reconcile(now);
    });
  }

  #closed(event: EventOf<'tunnelClosed'>, now: Instant): void {
    const tunnel = this.#tunnel(event.tunnel);
    this.#attachments.closed(tunnel, event, now);
    if (!event.graceful && tunnel.role === 'current') this.#challengeRelayedBy(tunnel.proxy);
    if (!this.#leaving) this.#reconciler.reconcile(now);
  }

  /** Challenges the tunnels that pass through a root proxy that seems dead, so that they need not time out as well. */
  #challengeRelayedBy(relay: ProxyId): void {
    for (const { id, via } of this.#context.pool.tunnels.values()) {
      if (via === relay) this.#context.emit({ type: 'challengeTunnel', tunnel: id });
    }
  }

  // ---- gossip ------------------------------------------------------------------------------------------------------

  #gossip(tunnel: PoolTunnel | undefined, snapshot: MembershipSnapshot, now: Instant): void {
    const { membership } = this.#context;
    const before = membership.members;
    const outcome = membership.receive(snapshot, now);
    if (outcome === 'invalid') return;
    for (const id of outcome === 'advanced' ? before.keys() : []) {
      if (!membership.members.has(id)) this.#challengeRelayedBy(id);
    }
    if (tunnel !== undefined) this.#observeSender(tunnel, snapshot, now);
    this.#planner.gossipReceived();
    if (outcome !== 'older' && !this.#leaving) this.#reconciler.reconcile(now);
  }

  /**
   * Reads the sender's incarnation from the sender's entry in the gossip, if that root proxy was not yet registered at
   * the handshake. On a standby tunnel, gossip is the only source of the incarnation. Without the incarnation, no later
   * snapshot could supersede the handshake record.
   */
  #observeSender(tunnel: PoolTunnel, { proxies }: MembershipSnapshot, now: Instant): void {
    if (tunnel.incarnation !== 0n || tunnel.role === 'closing') return;
    const sender = proxies.find(({ id }) => id === tunnel.proxy);
    if (sender !== undefined) this.#claims.named(tunnel, sender.incarnation, now);
  }

  // ---- drain and leave ---------------------------------------------------------------------------------------------

  #drainAnnounced(tunnel: PoolTunnel, event: EventOf<'drainAnnounced'>, now: Instant): void {
    const { pool, random } = this.#context;
    const entry = pool.entryFor(tunnel);
    entry.drained = tunnel.incarnation;
    if (entry.phase.kind === 'retiring') return;
    const deadlineMs = Math.min(Math.max(0, event.deadlineMs), MAX_DRAIN_MS);
    const marginMs = Math.min(DRAIN_MARGIN_MS, deadlineMs / 5);
    const waitMs = randomDelayMs(0, Math.min(Math.max(0, event.spreadMs), deadlineMs), random, `drain:${entry.proxy}`);
    pool.move(entry, {
      kind: 'retiring',
      tunnel: tunnel.id,
      actAt: now + Math.min(waitMs, deadlineMs - marginMs),
      closeBy: now + deadlineMs - marginMs,
      deadline: now + deadlineMs,
    });
  }

  /**
   * Closes the tunnels to draining root proxies once all other root proxies have answered this agent's claims, or when
   * the drain deadline is near.
   */
  #leaveDraining(now: Instant): void {
    for (const entry of this.#context.pool.sorted()) {
      const { phase } = entry;
      if (phase.kind !== 'retiring' || phase.actAt !== undefined) continue;
      if (this.#settled() || now >= phase.closeBy) this.#closeEntry(entry, 'drained', phase.deadline);
    }
  }

  /** Reports whether at least one root proxy is connected and all required root proxies have answered the claim. */
  #settled(): boolean {
    const { pool } = this.#context;
    return pool.count((phase) => needsDial(phase) || phase.kind === 'claiming') === 0 && pool.connected > 0;
  }

  /** Closes the entry's tunnel and retires the entry until membership changes. */
  #closeEntry(entry: ProxyPoolEntry, reason: LeafCloseReason, deadline: Instant): void {
    const { pool } = this.#context;
    const tunnel = pool.currentTunnel(entry);
    if (tunnel === undefined) return;
    closeTunnel(this.#context, tunnel, reason, deadline);
    pool.move(entry, { kind: 'retired' });
  }

  #leave(deadlineMs: number, now: Instant): void {
    if (this.#leaving) return;
    this.#leaving = true;
    this.#planner.abandonAll();
    const { pool, deadlines } = this.#context;
    for (const entry of pool.sorted()) {
      if (getPhaseTunnel(entry.phase) === undefined) pool.remove(entry);
      else this.#closeEntry(entry, 'leaving', now + Math.max(0, deadlineMs));
    }
    deadlines.set('knowledge', undefined);
    deadlines.set('surplus', undefined);
  }

  // ---- timeouts ----------------------------------------------------------------------------------------------------

  #timeouts(now: Instant): void {
    const { deadlines } = this.#context;
    for (let key = deadlines.takeDue(now); key !== undefined; key = deadlines.takeDue(now)) this.#expired(key, now);
  }

  /**
   * Handles an expired deadline. Some deadlines exist only to wake the planner or the selector, which run after any
   * event.
   */
  #expired(key: LeafDeadline, now: Instant): void {
    if (key === 'knowledge') return this.#reconciler.reconcile(now);
    if (key === 'probe' || key === 'optional' || key === 'relays' || key === 'surplus') return;
    const name = key.slice(key.indexOf(':') + 1);
    if (key.startsWith('dial:')) return this.#dialOverdue(Number(name) as DialId, now);
    const { pool } = this.#context;
    const entry = pool.get(name as ProxyId);
    assert(entry !== undefined, `timer ${key} fired for a root proxy that the agent no longer tracks`);
    this.#phaseExpired(entry, now);
  }

  #dialOverdue(id: DialId, now: Instant): void {
    this.#context.emit({ type: 'cancelDial', dial: id });
    const dial = this.#planner.finish(id);
    if (dial !== undefined && !this.#leaving) this.#planner.failed(dial, 'timeout', 0, now);
  }

  #phaseExpired(entry: ProxyPoolEntry, now: Instant): void {
    const { pool } = this.#context;
    const { phase } = entry;
    switch (phase.kind) {
      case 'backoff':
        return pool.move(entry, { kind: 'seeking' });
      case 'claiming':
        return this.#claimExpired(entry, phase.granted ? 'stale-incarnation' : 'claim-timeout', now);
      case 'retiring':
        if (phase.actAt !== undefined) pool.move(entry, { ...phase, actAt: undefined });
        return;
      case 'gone':
        return pool.remove(entry);
      default:
        assert(false, `a timer fired for root proxy ${entry.proxy} in state ${phase.kind}, which has no timeout`);
    }
  }

  #claimExpired(entry: ProxyPoolEntry, reason: LeafCloseReason, now: Instant): void {
    const tunnel = this.#context.pool.currentTunnel(entry);
    if (tunnel !== undefined) closeTunnel(this.#context, tunnel, reason);
    this.#planner.backOff(entry, 'timeout', 0, now, 'the claim request timed out');
  }
}
