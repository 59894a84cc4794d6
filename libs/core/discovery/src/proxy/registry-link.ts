import { assert, unreachable, fullJitterMs, randomDelayMs, Deadlines, Queue } from '@xylem/base';
import type { Incarnation, Instant, Random } from '@xylem/base';
import type {
  ClaimKey,
  MemberClaim,
  LinkEffect,
  LinkEvent,
  RegistryLinkStatus,
  RegistryRefusal,
  MembershipAndClaims,
  ViewDelta,
} from './registry-types.ts';
import { RegistryView } from './registry-view.ts';

/** Retry delay after a refusal that only an operator can fix. */
const PROBLEM_WAIT_MS = 5_000;
const DRAIN_RETRY_MS = 1_000;
/** Reconnect backoff. The ceiling doubles after each full round of the registries. */
const BACKOFF = { minMs: 100, maxMs: 5_000 };
/** Time allowed between opening a session and receiving its welcome. */
const WELCOME_TIMEOUT_MS = 5_000;
/** A timer that fires later than this shows that the process did not run. */
const STALL_MS = 500;

const PROBLEMS: ReadonlySet<RegistryRefusal> = new Set(['duplicate-id', 'version', 'invalid', 'denied']);

type EventOf<Type extends LinkEvent['type']> = Extract<LinkEvent, { type: Type }>;

/**
 * State of the registry session.
 *
 *   waiting    There is no session. The next one opens at the `connect` deadline.
 *   opening    The hello was sent and is not yet answered.
 *   connected  The session exchanges heartbeats, views and claims.
 *   leaving    The root proxy has requested its removal.
 *   left       The link has shut down.
 */
type State =
  | { readonly kind: 'waiting' }
  | { readonly kind: 'opening'; readonly session: number }
  | {
      readonly kind: 'connected';
      readonly session: number;
      readonly registry: string;
      readonly heartbeatIntervalMs: number;
      readonly leaseTtlMs: number;
    }
  | { readonly kind: 'leaving'; readonly session: number }
  | { readonly kind: 'left' };

const MOVES: Readonly<Record<State['kind'], readonly State['kind'][]>> = {
  waiting: ['opening', 'left'],
  opening: ['waiting', 'connected', 'left'],
  connected: ['waiting', 'leaving'],
  leaving: ['left'],
  left: [],
};

/**
 * Maintains a root proxy's registry session: chooses a replica, registers, resumes and retries. Losing the session never
 * closes a tunnel, because claims are decided in memory and recorded after reconnecting.
 *
 * It performs no I/O and reads no clock, and is driven in the same way as GreedyDiscovery.
 */
export class RegistryLink {
  /** Addresses of registry replicas, tried in turn. */
  readonly #registries: readonly string[];
  readonly #random: Random;
  readonly #deadlines = new Deadlines<'connect' | 'welcome' | 'heartbeat' | 'ack' | 'drain' | 'leave'>();
  readonly #effects = new Queue<LinkEffect>();
  #state: State = { kind: 'waiting' };
  #now: Instant;
  #lastSession = 0;
  #replica: number;
  #attempts = 0;
  #lastSequence = 0n;
  /** Whether the current wait for an acknowledgement was already extended. */
  #isStallExcused = false;
  /** View received on the current session. It can be older than `#view` if the replica lags. */
  #chain: RegistryView | undefined;
  #view: RegistryView | undefined;
  #reportedMembers: string | undefined;
  #claimsBehind = false;
  /** This process's most recent incarnation. */
  #incarnation = 0n as Incarnation;
  #drain: 'no' | 'wanted' | 'recorded' = 'no';
  #problem: string | undefined;

  /** Throws RangeError if `registries` is empty. */
  constructor(registries: readonly string[], random: Random, now: Instant) {
    if (registries.length === 0) throw new RangeError('discovery: registries must name at least one address');
    this.#registries = registries;
    this.#random = random;
    this.#now = now;
    this.#replica = Math.floor(random.next('registry') * registries.length);
    this.#open(now);
  }

  handle(event: LinkEvent, now: Instant): void {
    assert(now >= this.#now, `time went backwards from ${this.#now} to ${now}`);
    this.#now = now;
    if (this.#state.kind === 'left') return;
    if ('session' in event && !('session' in this.#state && this.#state.session === event.session)) return;
    this.#dispatch(event, now);
  }

  pollEffect(): LinkEffect | undefined {
    return this.#effects.shift();
  }

  nextTimeout(): Instant | undefined {
    return this.#deadlines.next();
  }

  /** Returns the newest membership and claims, if any. The view is mutated in place, so do not hold it across events. */
  view(): RegistryView | undefined {
    return this.#view;
  }

  status(): RegistryLinkStatus {
    return {
      state: this.#reportedState(),
      registry: this.#state.kind === 'connected' ? this.#state.registry : undefined,
      incarnation: this.#incarnation,
      problem: this.#problem,
      revision: this.#view?.revision,
    };
  }

  #reportedState(): RegistryLinkStatus['state'] {
    const { kind } = this.#state;
    return kind === 'waiting' || kind === 'opening' ? 'reconnecting' : kind;
  }

  #dispatch(event: LinkEvent, now: Instant): void {
    switch (event.type) {
      case 'welcomed':
        return this.#welcomed(event, now);
      case 'refused':
        return this.#refused(event, now);
      case 'sessionEnded':
        return this.#sessionOver(now);
      case 'heartbeatAcked':
        return this.#acked(now);
      case 'evicted':
        return this.#evicted(event, now);
      case 'viewReceived':
        return this.#viewReceived(event.view, now);
      case 'viewDeltaReceived':
        return this.#deltaReceived(event.delta, now);
      case 'drainAnswered':
        return this.#drainAnswered(event.recorded, now);
      case 'left':
        return this.#leftNow(true);
      case 'drainRequested':
        if (this.#drain === 'no') this.#drain = 'wanted';
        return this.#sendDrain(now);
      case 'leaveRequested':
        return this.#leave(event.deadlineMs, now);
      case 'timeout':
        return this.#timeouts(now);
      default:
        return unreachable(event);
    }
  }

  #move(state: State): void {
    const from = this.#state.kind;
    assert(MOVES[from].includes(state.kind), `invalid registry link transition: ${from} to ${state.kind}`);
    this.#state = state;
  }

  // ---- sessions ----------------------------------------------------------------------------------------------------

  #open(now: Instant): void {
    const registry = this.#registries[this.#replica];
    assert(registry !== undefined, `no registry at index ${this.#replica}`);
    this.#lastSession += 1;
    const session = this.#lastSession;
    this.#move({ kind: 'opening', session });
    this.#deadlines.set('welcome', now + WELCOME_TIMEOUT_MS);
    this.#effects.push({ type: 'openSession', session, registry, incarnation: this.#incarnation });
  }

  #welcomed(event: EventOf<'welcomed'>, now: Instant): void {
    if (this.#state.kind !== 'opening') return;
    const { session, registry, incarnation } = event;
    const leaseTtlMs = Math.max(0, event.leaseTtlMs);
    const heartbeatIntervalMs = Math.max(50, Math.min(event.heartbeatIntervalMs, leaseTtlMs / 3));
    this.#move({ kind: 'connected', session, registry, heartbeatIntervalMs, leaseTtlMs });
    this.#deadlines.set('welcome', undefined);
    if (this.#incarnation !== incarnation && this.#drain === 'recorded') this.#drain = 'wanted';
    this.#incarnation = incarnation;
    this.#attempts = 0;
    this.#problem = undefined;
    this.#chain = undefined;
    this.#effects.push({ type: 'reportConnected', session, incarnation });
    this.#deadlines.set('ack', now + this.#ackTimeoutMs());
    this.#heartbeat(now);
    this.#sendDrain(now);
  }

  #refused(event: EventOf<'refused'>, now: Instant): void {
    if (this.#state.kind !== 'opening') return;
    const problem = PROBLEMS.has(event.code);
    if (problem) this.#problem = `registry refused (${event.code}): ${event.detail}`;
    this.#retry(problem ? PROBLEM_WAIT_MS : 0, now);
  }

  /** Handles a session that the registry or the network closed, by retrying with the next replica. */
  #sessionOver(now: Instant): void {
    if (this.#state.kind === 'leaving') return this.#leftNow(false);
    this.#retry(0, now);
  }

  #evicted(event: EventOf<'evicted'>, now: Instant): void {
    if (this.#state.kind !== 'connected') return;
    this.#abandon(`evicted: ${event.detail}`, now);
  }

  /** Closes the session and retries with the next replica. */
  #abandon(detail: string, now: Instant): void {
    if ('session' in this.#state) this.#effects.push({ type: 'closeSession', session: this.#state.session, detail });
    this.#retry(0, now);
  }

  #retry(minWaitMs: number, now: Instant): void {
    const wasConnected = this.#state.kind === 'connected';
    this.#move({ kind: 'waiting' });
    for (const key of ['welcome', 'heartbeat', 'ack', 'drain'] as const) this.#deadlines.set(key, undefined);
    if (wasConnected) this.#effects.push({ type: 'reportLost' });
    const { length } = this.#registries;
    this.#replica = (this.#replica + 1) % length;
    const round = Math.floor(this.#attempts / length);
    this.#attempts += 1;
    const own = fullJitterMs(round, BACKOFF, this.#random, 'registry-backoff');
    const requestedMs = minWaitMs === 0 ? 0 : randomDelayMs(minWaitMs, 2 * minWaitMs, this.#random, 'registry-problem');
    this.#deadlines.set('connect', now + Math.max(own, requestedMs));
  }

  // ---- heartbeats --------------------------------------------------------------------------------------------------

  #heartbeat(now: Instant): void {
    if (this.#state.kind !== 'connected') return;
    this.#lastSequence += 1n;
    this.#effects.push({ type: 'sendHeartbeat', session: this.#state.session, sequence: this.#lastSequence });
    const { heartbeatIntervalMs: interval } = this.#state;
    this.#deadlines.set('heartbeat', now + randomDelayMs(0.9 * interval, 1.1 * interval, this.#random, 'heartbeat'));
  }

  /**
   * Returns the heartbeat timeout. It is half the lease TTL, which leaves time to resume the session at another replica
   * before the lease expires.
   */
  #ackTimeoutMs(): number {
    if (this.#state.kind !== 'connected') return 0;
    return Math.max(2 * this.#state.heartbeatIntervalMs, this.#state.leaseTtlMs / 2);
  }

  #acked(now: Instant): void {
    this.#isStallExcused = false;
    if (this.#state.kind === 'connected') this.#deadlines.set('ack', now + this.#ackTimeoutMs());
  }

  // ---- views -------------------------------------------------------------------------------------------------------

  #viewReceived(view: MembershipAndClaims, now: Instant): void {
    if (this.#state.kind !== 'connected') return;
    try {
      this.#chain = new RegistryView(view);
    } catch (error) {
      return this.#badView(error, now);
    }
    this.#showChain();
    this.#reportClaims(view.claims, [], true);
  }

  #deltaReceived(delta: ViewDelta, now: Instant): void {
    if (this.#state.kind !== 'connected') return;
    try {
      if (this.#chain?.apply(delta) !== true) return this.#abandon('missed a membership update from the registry', now);
    } catch (error) {
      return this.#badView(error, now);
    }
    const membersUntouched = delta.members.length === 0 && delta.removedMembers.length === 0;
    if (!membersUntouched || delta.statement !== undefined || this.#chain !== this.#view) this.#showChain();
    if (delta.claims.length + delta.removedClaims.length > 0)
      this.#reportClaims(delta.claims, delta.removedClaims, false);
  }

  /**
   * Reports claim changes. Changes from a lagging replica are suppressed, and the full set of claims is reported once
   * the replica has caught up.
   */
  #reportClaims(claims: readonly MemberClaim[], removed: readonly ClaimKey[], complete: boolean): void {
    const chain = this.#chain;
    if (chain === undefined || chain !== this.#view) {
      this.#claimsBehind = true;
      return;
    }
    const all = complete || this.#claimsBehind;
    this.#claimsBehind = false;
    const effect = all ? { claims: chain.allClaims(), removed: [] } : { claims, removed };
    this.#effects.push({ type: 'reportClaims', revision: chain.revision, ...effect, complete: all });
  }

  #badView(error: unknown, now: Instant): void {
    if (!(error instanceof RangeError)) throw error;
    this.#problem = error.message;
    this.#abandon(error.message, now);
  }

  /** Publishes the session's view, unless it is still older than the view received from a previous replica. */
  #showChain(): void {
    const chain = this.#chain;
    if (chain === undefined) return;
    if (this.#view !== undefined && chain.revision < this.#view.revision) return;
    this.#view = chain;
    const text = chain.membershipText();
    if (text === this.#reportedMembers) return;
    this.#reportedMembers = text;
    this.#effects.push({ type: 'reportMembership', snapshot: chain.snapshot() });
  }

  // ---- drain and leave ---------------------------------------------------------------------------------------------

  #sendDrain(now: Instant): void {
    if (this.#drain !== 'wanted' || this.#state.kind !== 'connected') return;
    this.#effects.push({ type: 'sendDrain', session: this.#state.session });
    this.#deadlines.set('drain', now + DRAIN_RETRY_MS);
  }

  #drainAnswered(recorded: boolean, now: Instant): void {
    if (this.#state.kind !== 'connected' || this.#drain !== 'wanted') return;
    this.#deadlines.set('drain', recorded ? undefined : now + DRAIN_RETRY_MS);
    if (recorded) this.#drain = 'recorded';
  }

  #leave(deadlineMs: number, now: Instant): void {
    if (this.#state.kind === 'leaving') return;
    if (this.#state.kind !== 'connected') {
      const { session } = 'session' in this.#state ? this.#state : { session: undefined };
      if (session !== undefined) this.#effects.push({ type: 'closeSession', session, detail: 'leaving' });
      return this.#leftNow(false);
    }
    const { session } = this.#state;
    this.#move({ kind: 'leaving', session });
    for (const key of ['heartbeat', 'ack', 'drain'] as const) this.#deadlines.set(key, undefined);
    this.#effects.push({ type: 'sendLeave', session });
    this.#deadlines.set('leave', now + Math.max(0, deadlineMs));
  }

  #leftNow(clean: boolean): void {
    if (this.#state.kind === 'connected') return;
    this.#move({ kind: 'left' });
    for (const key of ['connect', 'welcome', 'leave'] as const) this.#deadlines.set(key, undefined);
    this.#effects.push({ type: 'reportLeft', clean });
  }

  // ---- timeouts ----------------------------------------------------------------------------------------------------

  #timeouts(now: Instant): void {
    // The registry cannot have answered a heartbeat that this process was too stalled to send.
    if (now - (this.#deadlines.get('heartbeat') ?? now) > STALL_MS && !this.#isStallExcused) {
      this.#isStallExcused = true;
      this.#deadlines.set('ack', Math.max(this.#deadlines.get('ack') ?? now, now + this.#ackTimeoutMs() / 2));
    }
    for (let key = this.#deadlines.takeDue(now); key !== undefined; key = this.#deadlines.takeDue(now)) {
      switch (key) {
        case 'connect':
          this.#open(now);
          break;
        case 'welcome':
          this.#abandon('timed out waiting for the registry to accept the session', now);
          break;
        case 'heartbeat':
          this.#heartbeat(now);
          break;
        case 'ack':
          this.#abandon('heartbeat timed out', now);
          break;
        case 'drain':
          this.#sendDrain(now);
          break;
        case 'leave':
          if ('session' in this.#state) {
            this.#effects.push({
              type: 'closeSession',
              session: this.#state.session,
              detail: 'the request to deregister this root proxy timed out',
            });
          }
          this.#leftNow(false);
      }
    }
  }
}
