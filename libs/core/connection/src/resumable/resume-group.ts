import type { Clock, Instant } from '@xylem/base';
import type { ResetReason } from '../outcome.ts';
import { ClientStandbyChannel } from './client-standby.ts';
import { RESUME_TIMEOUT_MS } from './resumable-connections.ts';
import type { DetachedConnection, ResumeFailure } from './resume-path.ts';

/** Up to this many idle connections simply resume, which is quicker than waiting for a standby channel first. */
const MAX_IDLE_WITHOUT_STANDBY = 16;
/**
 * With more connections than this, a standby channel is opened even if no connection is idle. Otherwise the last
 * connections in the queue might time out at the agent before their turn.
 */
const MAX_QUEUED_WITHOUT_STANDBY = 256;
/**
 * How long to keep trying to tell the agent of a reset. It is short because no quota limits the number of reset
 * connections.
 */
const RESET_NOTICE_MS = 3_000;
/** A gap that lasts longer than this is reported as an outage. A restart of a root proxy or an agent is shorter. */
const OUTAGE_MS = 5_000;

interface Member {
  readonly id: string;
  readonly connection: DetachedConnection;
  /** Why the connection lost its lane. */
  readonly lostBy: string;
  /** The time at which the connection began to need a lane. */
  since: Instant;
}

/**
 * One attempt to resume a connection or open a standby channel. It never rejects, and resolves with undefined on
 * success.
 */
export type ResumeAttempt = () => Promise<ResumeFailure | undefined>;

/** The detached connections of one login to one target, and their standby channel. */
export class ResumeGroup {
  succeededAt: Instant = -Infinity;
  readonly #clock: Clock;
  readonly #changed: () => void;
  readonly #members = new Map<string, Member>();
  /**
   * The queues of connections with and without data to deliver, oldest first. A connection is in neither queue during
   * its attempt.
   */
  readonly #busy = new Set<Member>();
  readonly #idle = new Set<Member>();
  #channel: ClientStandbyChannel | undefined;
  #standby: 'none' | 'opening' | 'open' | 'refused' = 'none';

  /** @param changed Called when the standby channel has changed the queues. */
  constructor(clock: Clock, changed: () => void) {
    this.#clock = clock;
    this.#changed = changed;
  }

  get isEmpty(): boolean {
    return this.#members.size === 0;
  }

  add(connection: DetachedConnection, lostBy: string): void {
    const member = { id: connection.path.connection.toString('hex'), connection, lostBy, since: this.#clock.now() };
    this.#members.set(member.id, member);
    this.#enqueue(member, false);
  }

  /** Moves an idle connection to the queue of those that need a lane. Returns false if it was not idle. */
  wake(id: string): boolean {
    const member = this.#members.get(id);
    if (member === undefined || !this.#idle.delete(member)) return false;
    if (this.#standby === 'open' || member.connection.isReset) member.since = this.#clock.now();
    this.#busy.add(member);
    return true;
  }

  /**
   * Returns the next attempt for a connection that has data. Opening the standby channel comes first, because only that
   * channel reveals which connections have data at the node's end.
   */
  nextUrgent(): ResumeAttempt | undefined {
    const [member] = this.#busy.size > 0 ? this.#busy : this.#idle;
    if (member === undefined) return undefined;
    const isLarge = this.#idle.size > MAX_IDLE_WITHOUT_STANDBY || this.#members.size > MAX_QUEUED_WITHOUT_STANDBY;
    if (this.#standby === 'none' && isLarge) return () => this.#openStandby(member);
    return this.#busy.size > 0 ? () => this.#resume(member) : undefined;
  }

  /** Returns an attempt for an idle connection that no standby channel keeps. */
  nextUnkept(): ResumeAttempt | undefined {
    return this.#standby === 'none' || this.#standby === 'refused' ? this.#nextIdle() : undefined;
  }

  /**
   * Returns an attempt for an idle connection that the standby channel is keeping alive. Such attempts have the lowest
   * priority.
   */
  nextKept(): ResumeAttempt | undefined {
    return this.#standby === 'open' ? this.#nextIdle() : undefined;
  }

  /**
   * Resets the connections that have waited too long for a lane. Only the time after `succeededAt` counts, so queued
   * connections do not expire while other attempts succeed.
   */
  expire(succeededAt: Instant, { detail }: ResumeFailure): void {
    const now = this.#clock.now();
    for (const member of [...this.#busy, ...(this.#standby === 'open' ? [] : this.#idle)]) {
      const limitMs = member.connection.isReset ? RESET_NOTICE_MS : RESUME_TIMEOUT_MS;
      const waitedMs = now - Math.max(member.since, succeededAt);
      if (waitedMs > OUTAGE_MS) member.connection.path.onOutage?.(`${member.lostBy}; ${detail}`);
      if (waitedMs <= limitMs) continue;
      const cause = `${member.lostBy}; could not resume the connection within ${RESUME_TIMEOUT_MS / 1_000} s: ${detail}`;
      this.#abort(member, 'tunnel-lost', cause);
    }
  }

  /** Resets all connections. If a standby channel is open, the agent learns of that at once. */
  abortAll(reason: ResetReason, detail: string): void {
    this.#channel?.abort(reason, detail);
    for (const member of [...this.#members.values()]) this.#abort(member, reason, detail);
  }

  #nextIdle(): ResumeAttempt | undefined {
    const [member] = this.#idle;
    return member && (() => this.#resume(member));
  }

  #enqueue(member: Member, isBusy: boolean): void {
    (isBusy || member.connection.hasUndelivered ? this.#busy : this.#idle).add(member);
    if (this.#standby === 'open') this.#keep(member);
  }

  #keep({ connection }: Member): void {
    this.#channel?.keep(connection.path.connection, connection.detach());
  }

  async #resume(member: Member): Promise<ResumeFailure | undefined> {
    const { connection } = member;
    const wasBusy = this.#busy.delete(member);
    this.#idle.delete(member);
    const answer = await connection.path.resume(connection.detach());
    const canWait = answer.kind === 'over' && answer.needsLogin === true && !wasBusy && this.#standby === 'open';
    const result = canWait ? ({ kind: 'retryable', detail: answer.detail } as const) : answer;
    if (this.#members.get(member.id) !== member) {
      if (result.kind === 'connected') result.lane.reset('cancelled', 'the connection was reset while it resumed');
    } else if (result.kind === 'connected') {
      this.#remove(member);
      connection.attach(result.lane, result.receivedBytes);
    } else if (result.kind === 'over') {
      this.#abort(member, result.reason, result.detail);
    } else {
      if (!wasBusy && (this.#standby === 'open' || connection.isReset)) member.since = this.#clock.now();
      this.#enqueue(member, wasBusy);
    }
    return result.kind === 'connected' ? undefined : result;
  }

  async #openStandby({ connection }: Member): Promise<ResumeFailure | undefined> {
    const channel: ClientStandbyChannel = new ClientStandbyChannel({
      ready: (id) => this.wake(id) && this.#changed(),
      gone: (id, reason, detail) => this.#gone(id, reason, detail),
      closed: (reason, detail) => this.#channel === channel && this.#standbyClosed(reason, detail),
    });
    this.#channel = channel;
    this.#standby = 'opening';
    const failure = await connection.path.openStandby(channel);
    if (this.#channel !== channel) {
      channel.finish();
      return failure ?? { kind: 'retryable', detail: 'the standby channel closed at once' };
    }
    if (failure !== undefined) {
      this.#channel = undefined;
      // If the standby channel is refused, for example by an older agent, resume each connection individually.
      this.#standby = failure.kind === 'over' ? 'refused' : 'none';
      return failure;
    }
    this.#standby = 'open';
    for (const member of [...this.#busy, ...this.#idle]) this.#keep(member);
    if (this.isEmpty) channel.finish();
    return undefined;
  }

  #gone(id: string, reason: ResetReason, detail: string): void {
    const member = this.#members.get(id);
    if (member === undefined) return;
    this.#abort(member, reason, detail);
    this.#changed();
  }

  /** A reset of the standby channel affects each of its connections as a reset of that connection's own lane would. */
  #standbyClosed(reason: ResetReason | undefined, detail: string): void {
    const wasOpen = this.#standby === 'open';
    this.#channel = undefined;
    this.#standby = 'none';
    if (wasOpen) for (const member of this.#idle) member.since = this.#clock.now();
    if (wasOpen && reason !== undefined && reason !== 'tunnel-lost') this.abortAll(reason, detail);
    this.#changed();
  }

  #abort(member: Member, reason: ResetReason, detail: string): void {
    this.#remove(member);
    member.connection.abort(reason, detail);
  }

  #remove(member: Member): void {
    this.#members.delete(member.id);
    this.#busy.delete(member);
    this.#idle.delete(member);
    if (this.isEmpty && this.#standby === 'open') this.#channel?.finish();
  }
}
