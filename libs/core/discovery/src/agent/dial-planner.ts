import { earliest, fullJitterMs, randomDelayMs } from '@xylem/base';
import type { DialId, ProxyId, TunnelId, Instant } from '@xylem/base';
import { DialPermits, type DiscoveryDial, type DialPurpose } from './dial-permits.ts';
import type { DiscoveryContext } from './context.ts';
import { needsDial, getPhaseTunnel } from './phase.ts';
import type { ProxyPoolEntry } from './pool.ts';
import { RelayScheduler } from './relay-scheduler.ts';
import type { DialFailure } from './types.ts';

/** Retry delay after a duplicate agent ID is reported. It is long because only an operator can fix the problem. */
const DUPLICATE_ID_WAIT_MS = 10_000;
/** Upper limit on a retry delay that a root proxy requests. */
const MAX_RETRY_AFTER_MS = 60_000;
/** A requested delay grows up to this while root proxies keep refusing, so that refusals do not use up their CPU. */
const MAX_OVERLOAD_WAIT_MS = 15_000;
/**
 * Maximum random delay before redialling a lost tunnel. The second value applies if the agent has no tunnel left.
 * Short delays are safe, because busy root proxies shed excess dials.
 */
const LOSS_JITTER_MS = 500;
const LAST_TUNNEL_JITTER_MS = 100;

const FAILURE_TEXT: Readonly<Record<DialFailure, string>> = {
  unreachable: 'the load balancer is unreachable',
  timeout: 'the dial timed out',
  handshake: 'the TLS handshake failed or reached a different root proxy',
  refused: 'the root proxy rejected the tunnel',
  'duplicate-id': 'another running agent has the same ID',
  lost: 'the connection was lost during the tunnel handshake',
};

/**
 * Decides when to dial and which root proxy to target. A pool entry is "wanted" if the agent still needs a tunnel to
 * its root proxy.
 *
 * - While the agent is connected, every wanted entry has a dial in flight or in backoff.
 * - If no entry is wanted, the agent makes at most one optional dial per probe interval, apart from the quick attempts
 *   that RelayScheduler allows.
 * - While the agent has no tunnel, it makes one probe dial at a time. The first probe lets the load balancer choose the
 *   root proxy. After a failure, probes alternate between the load balancer's choice and a known root proxy.
 */
export class DialPlanner {
  readonly dials: DialPermits;
  readonly relayed: RelayScheduler;
  readonly #context: DiscoveryContext;
  #probe: { attempts: number; dueAt: Instant | undefined } = { attempts: 0, dueAt: undefined };
  #probeDial: DialId | undefined;
  /** The number of dials that were asked to retry later since a claim was last answered. */
  #deferrals = 0;
  #optionalNotBefore: Instant;
  #silence: { sawGossip: boolean; endsAt: Instant };

  constructor(context: DiscoveryContext, now: Instant) {
    this.#context = context;
    this.dials = new DialPermits(context.config.maxPermits);
    this.relayed = new RelayScheduler(context);
    this.#optionalNotBefore = now;
    this.#silence = { sawGossip: false, endsAt: this.#nextSilence(now) };
  }

  /** Starts every dial that is due and sets the deadlines of the ones that are not. */
  pump(now: Instant): void {
    const { config, pool, deadlines } = this.#context;
    if (config.isDirect === true) return this.#pumpWanted(now);
    deadlines.set('optional', undefined);
    deadlines.set('probe', undefined);
    this.#pumpReroutes(now);
    const connected = pool.connected > 0;
    if (this.#reachable) this.#pumpWanted(now);
    if (connected) {
      this.#probe.dueAt = undefined;
      this.#pumpOptional(now);
    } else if (!this.#reachable || pool.wanted === 0) {
      this.#pumpProbe(now);
    }
  }

  /** Whether any tunnel is open, even a draining one, which shows that the load balancer is reachable. */
  get #reachable(): boolean {
    return this.#context.pool.count((phase) => getPhaseTunnel(phase) !== undefined) > 0;
  }

  #pumpProbe(now: Instant): void {
    if (this.#probeDial !== undefined) return;
    this.#probe.dueAt ??= this.#probe.attempts === 0 ? now : now + this.#jitter(this.#probe.attempts, 'probe');
    if (this.#probe.dueAt > now) {
      this.#context.deadlines.set('probe', this.#probe.dueAt);
      return;
    }
    if (!this.dials.permitFree) return;
    this.#probe.dueAt = undefined;
    const target = this.#probe.attempts % 2 === 1 ? this.#probeTarget() : undefined;
    this.#probeDial = this.#start('probe', undefined, target?.proxy, target?.lost, now).id;
  }

  /** Picks the root proxy that a targeted probe dials, round-robin among the entries that need a tunnel. */
  #probeTarget(): ProxyPoolEntry | undefined {
    const wanted = this.#context.pool.sorted().filter((entry) => needsDial(entry.phase));
    return wanted[((this.#probe.attempts - 1) >> 1) % Math.max(1, wanted.length)];
  }

  #pumpWanted(now: Instant): void {
    const { pool } = this.#context;
    if (!this.dials.permitFree) return;
    const seeking = pool.sorted().filter((entry) => entry.phase.kind === 'seeking');
    for (const entry of seeking) {
      if (!this.dials.permitFree) return;
      const dial = this.#start('seek', entry.proxy, entry.proxy, entry.lost, now);
      pool.move(entry, { kind: 'dialling', dial: dial.id });
    }
  }

  /** Dials replacements for tunnels whose relay is draining. The old tunnel stays open in the meantime. */
  #pumpReroutes(now: Instant): void {
    const { pool, deadlines } = this.#context;
    let next: Instant | undefined;
    for (const entry of pool.sorted()) {
      const { reroute } = entry;
      if (reroute === undefined) continue;
      if (reroute.at <= now) {
        // No timer is needed in this case, because the planner runs again whenever a dial finishes.
        if (!this.dials.permitFree || this.#hasDirectAttempt(entry)) continue;
        this.#startDirectAttempt(entry, now);
        this.relayed.postponeReroute(entry, now);
      }
      next = earliest(next, entry.reroute?.at);
    }
    deadlines.set('relays', next);
  }

  #hasDirectAttempt(entry: ProxyPoolEntry): boolean {
    return this.dials.inOrder().some((dial) => dial.purpose === 'direct' && dial.entry === entry.proxy);
  }

  /**
   * Starts an optional dial when no entry needs a tunnel: either a probe, if gossip has stopped, or an attempt to
   * replace a relayed tunnel with a direct one.
   */
  #pumpOptional(now: Instant): void {
    const { pool, deadlines } = this.#context;
    if (pool.wanted > 0 || this.dials.inFlight > 0) return;
    if (this.#silence.endsAt <= now && this.#silence.sawGossip) {
      this.#silence = { sawGossip: false, endsAt: this.#nextSilence(now) };
    }
    const quick = this.relayed.nextQuickAttempt(now);
    if (quick !== undefined) {
      if (quick.at > now) deadlines.set('optional', quick.at);
      else this.relayed.quickAttemptStarted(quick.entry, this.#startDirectAttempt(quick.entry, now));
      return;
    }
    const directAttempt = this.relayed.nextDirectAttempt();
    const wish = Math.min(this.#silence.endsAt, directAttempt?.at ?? Infinity);
    const at = Math.max(wish, this.#optionalNotBefore);
    if (at > now) {
      deadlines.set('optional', at);
      return;
    }
    this.#optionalNotBefore = this.#nextSilence(now);
    if (directAttempt !== undefined && directAttempt.at <= now) {
      this.relayed.directAttemptStarted(directAttempt.entry, this.#startDirectAttempt(directAttempt.entry, now), now);
    } else {
      this.#silence = { sawGossip: false, endsAt: this.#nextSilence(now) };
      this.#probeDial = this.#start('probe', undefined, undefined, undefined, now).id;
    }
  }

  #startDirectAttempt(entry: ProxyPoolEntry, now: Instant): DialId {
    return this.#start('direct', entry.proxy, entry.proxy, this.#context.pool.currentTunnel(entry)?.id, now).id;
  }

  #start(
    purpose: DialPurpose,
    entry: ProxyId | undefined,
    target: ProxyId | undefined,
    replaces: TunnelId | undefined,
    now: Instant,
  ): DiscoveryDial {
    const { config, deadlines, emit } = this.#context;
    const dial = this.dials.start({ purpose, entry, target, deadline: now + config.dialTimeoutMs });
    deadlines.set(`dial:${dial.id}`, DialPermits.overdueAt(dial));
    emit({ type: 'dial', dial: dial.id, target, replaces, deadline: dial.deadline });
    return dial;
  }

  /** Releases a dial's permit and returns the dial, or undefined if it was cancelled or has already timed out. */
  finish(id: DiscoveryDial['id']): DiscoveryDial | undefined {
    const dial = this.dials.finish(id);
    this.#context.deadlines.set(`dial:${id}`, undefined);
    if (id === this.#probeDial) this.#probeDial = undefined;
    return dial;
  }

  /** Cancels the entry's dial and returns whether there was one. The caller must update the entry's phase. */
  abandon(entry: ProxyPoolEntry): boolean {
    if (entry.phase.kind !== 'dialling' || !this.dials.cancel(entry.phase.dial)) return false;
    this.#context.emit({ type: 'cancelDial', dial: entry.phase.dial });
    return true;
  }

  /** Cancels all dials and dial timers on shutdown. */
  abandonAll(): void {
    for (const dial of this.dials.inOrder()) {
      if (this.dials.cancel(dial.id)) this.#context.emit({ type: 'cancelDial', dial: dial.id });
    }
    this.#context.deadlines.set('probe', undefined);
    this.#context.deadlines.set('optional', undefined);
    this.#context.deadlines.set('relays', undefined);
  }

  /** Schedules the retry after a failed dial. */
  failed(dial: DiscoveryDial, reason: DialFailure, retryAfterMs: number, now: Instant): void {
    const { pool, config } = this.#context;
    const growth = retryAfterMs > 0 ? (this.#deferrals += 1) : 1;
    const grow = (waitMs: number): number => Math.max(waitMs, Math.min(growth * waitMs, MAX_OVERLOAD_WAIT_MS));
    if (dial.purpose === 'probe') {
      this.#probe.attempts += 1;
      // Cap the requested delay, because the next probe may reach a different root proxy.
      const requestedMs = grow(Math.min(retryAfterMs, config.backoffMaxMs / 2));
      this.#probe.dueAt = this.#retryAt(reason, requestedMs, this.#probe.attempts, 'probe', now).until;
      return;
    }
    const entry = dial.entry === undefined ? undefined : pool.get(dial.entry);
    if (entry?.phase.kind !== 'dialling' || entry.phase.dial !== dial.id) return;
    this.backOff(entry, reason, grow(retryAfterMs), now);
  }

  /** Puts the entry into exponential backoff, or applies the root proxy's requested delay if that is longer. */
  backOff(entry: ProxyPoolEntry, reason: DialFailure, retryAfterMs: number, now: Instant, detail?: string): void {
    entry.attempts += 1;
    entry.wasRefused = reason === 'refused';
    const { until, isRequested } = this.#retryAt(reason, retryAfterMs, entry.attempts, entry.proxy, now);
    this.#context.pool.move(entry, { kind: 'backoff', until, isRequested, why: detail ?? FAILURE_TEXT[reason] });
  }

  #retryAt(
    reason: DialFailure,
    retryAfterMs: number,
    attempts: number,
    site: string,
    now: Instant,
  ): { until: Instant; isRequested: boolean } {
    const { config, random } = this.#context;
    const requestedMs = reason === 'duplicate-id' ? DUPLICATE_ID_WAIT_MS : Math.min(retryAfterMs, MAX_RETRY_AFTER_MS);
    const own = this.#jitter(attempts - 1, site);
    if (!(requestedMs > own)) return { until: now + own, isRequested: false };
    const wait = randomDelayMs(requestedMs, 2 * requestedMs, random, `asked:${site}`);
    return { until: now + wait, isRequested: wait > config.backoffMaxMs };
  }

  #jitter(attempts: number, site: string): number {
    const { config, random } = this.#context;
    return fullJitterMs(
      attempts,
      { minMs: config.backoffMinMs, maxMs: config.backoffMaxMs },
      random,
      `backoff:${site}`,
    );
  }

  /** Schedules a redial after a working tunnel was lost. The delay is shorter if it was the last tunnel. */
  tunnelLost(entry: ProxyPoolEntry, now: Instant): void {
    const { pool, random } = this.#context;
    const until = now + randomDelayMs(0, LOSS_JITTER_MS, random, `lost:${entry.proxy}`);
    pool.move(entry, { kind: 'backoff', until, isRequested: false, why: 'the tunnel was lost' });
    if (pool.connected === 0)
      this.#probe = { attempts: 0, dueAt: now + randomDelayMs(0, LAST_TUNNEL_JITTER_MS, random, 'lost') };
  }

  /** Handles the first tunnel after an outage: cancels the probe and ends the backoff of waiting entries. */
  connectivityReturned(): void {
    const { pool, emit } = this.#context;
    if (this.#probeDial !== undefined && this.dials.cancel(this.#probeDial)) {
      emit({ type: 'cancelDial', dial: this.#probeDial });
    }
    this.#probeDial = undefined;
    for (const entry of pool.sorted()) {
      if (entry.phase.kind !== 'backoff' || entry.phase.isRequested) continue;
      entry.attempts = 0;
      pool.move(entry, { kind: 'seeking' });
    }
  }

  /**
   * Counts a probe as failed until the root proxy answers the claim, so that an unresponsive root proxy cannot cause a
   * tight redial loop.
   */
  probeLanded(): void {
    this.#probe.attempts += 1;
  }

  /** Resets the probe backoff after a claim is answered. */
  answered(): void {
    this.#deferrals = 0;
    this.#probe.attempts = 0;
  }

  /** Delays the next probe after a root proxy reports a duplicate agent ID. */
  duplicateReported(now: Instant): void {
    const wait = randomDelayMs(DUPLICATE_ID_WAIT_MS, 2 * DUPLICATE_ID_WAIT_MS, this.#context.random, 'duplicate');
    this.#probe.dueAt = now + wait;
  }

  gossipReceived(): void {
    this.#silence.sawGossip = true;
  }

  nextDialAt(): Instant | undefined {
    const { pool, deadlines } = this.#context;
    let next = deadlines.get('probe') ?? deadlines.get('optional') ?? Infinity;
    if (this.#reachable) {
      for (const { phase } of pool.sorted()) {
        if (phase.kind === 'backoff') next = Math.min(next, phase.until);
      }
    }
    return next === Infinity ? undefined : next;
  }

  #nextSilence(now: Instant): Instant {
    const { config, random } = this.#context;
    return now + randomDelayMs(config.probeIntervalMs, 2 * config.probeIntervalMs, random, 'silence');
  }
}
