import type { Incarnation, Instant, ProxyId } from '@xylem/base';
import type { StoreOperation, StoreOutcome } from '@xylem/store/types';
import type { RegistryRefusal } from '../proxy/registry-types.ts';
import type { CheckedHello } from './hello-check.ts';
import type { SessionId, CloseReason, SessionIdentity } from './types.ts';
import type { LeaseTracker } from './lease-tracker.ts';
import type { Reactor } from './reactor.ts';
import type { SessionRecord } from './records.ts';

/** A timer that fires later than this indicates local event loop lag rather than an unresponsive peer. */
const OWN_LAG_MS = 500;

/** State of a session between its hello and its welcome. */
export interface RegisteringState {
  readonly kind: 'registering';
  readonly hello: CheckedHello;
  readonly since: Instant;
  /** Number of unsuccessful attempts. */
  attempts: number;
  lease: LeaseTracker | undefined;
  /** Session of another live instance with the same ID. It is checked again when the member record changes. */
  incumbent: SessionRecord | undefined;
  /** Time at which this session is rejected if the other instance is still registered. */
  graceEndsAt: Instant | undefined;
  /** Error from the last store operation, or empty if there was none. */
  problem: string;
}

export interface RegisteredState {
  readonly kind: 'attached';
  readonly hello: CheckedHello;
  readonly incarnation: Incarnation;
  readonly lease: LeaseTracker;
  /** The member record that this session last wrote, and its revision. */
  record: { readonly value: string; readonly modRevision: bigint };
  /** Whether the root proxy has requested removal. Its later messages are ignored. */
  leaving: boolean;
}

export type SessionState = { readonly kind: 'opened' | 'closed' } | RegisteringState | RegisteredState;

/** A root proxy's session stream. */
export class MemberSession {
  readonly id: SessionId;
  readonly identity: SessionIdentity;
  readonly attendance: SessionRecord;
  state: SessionState = { kind: 'opened' };
  /** False while the stream is under backpressure. */
  flowing = true;
  /** State of the root proxy's copy of the view. Deltas are sent only in the state `current`. */
  feed: 'none' | 'stale' | 'current' = 'none';
  /** Revision of the last view or delta that was sent. */
  viewRevision = 0n;
  /** The version of the site proxies' records that was last sent. See SiteFeed. */
  siteVersion = 0;
  /** Requests that the store has not answered yet. */
  pending = 0;

  constructor(id: SessionId, identity: SessionIdentity, attendance: SessionRecord) {
    this.id = id;
    this.identity = identity;
    this.attendance = attendance;
  }

  get hello(): CheckedHello | undefined {
    return 'hello' in this.state ? this.state.hello : undefined;
  }

  get attached(): RegisteredState | undefined {
    return this.state.kind === 'attached' ? this.state : undefined;
  }
}

/** Tracks this replica's sessions. Every session is closed through this class. */
export class MemberSessionTable {
  readonly #reactor: Reactor;
  readonly #sessions = new Map<SessionId, MemberSession>();
  /** Called when a session is closing, before its state is cleared. Assigned once. */
  onEnding: (session: MemberSession) => void = () => undefined;

  constructor(reactor: Reactor) {
    this.#reactor = reactor;
  }

  get size(): number {
    return this.#sessions.size;
  }

  get(id: SessionId): MemberSession | undefined {
    return this.#sessions.get(id);
  }

  /** Returns the sessions of the root proxies that are not bound to a site, oldest first. */
  unbound(): readonly MemberSession[] {
    return this.all().filter(({ identity }) => identity.kind !== 'proxy' || identity.site === undefined);
  }

  /** Returns all sessions, oldest first. */
  all(): readonly MemberSession[] {
    return [...this.#sessions.values()];
  }

  of(proxy: ProxyId): readonly MemberSession[] {
    return this.all().filter(({ hello }) => hello?.proxy === proxy);
  }

  /**
   * Reports whether a recorded session has closed and belonged to this registry (either this process or an earlier
   * one).
   */
  isOver({ registry, boot, session }: SessionRecord): boolean {
    const { config } = this.#reactor;
    return registry === config.registry && (boot !== config.boot || !this.#sessions.has(session));
  }

  open(id: SessionId, identity: SessionIdentity, address: string, since: string): MemberSession {
    const { registry, boot } = this.#reactor.config;
    const session = new MemberSession(id, identity, { registry, boot, session: id, address, since });
    this.#sessions.set(id, session);
    this.resetIdleTimeout(session);
    return session;
  }

  /** Resets the session's idle timeout. If local event loop lag delays the timer, the timeout is extended. */
  resetIdleTimeout(session: MemberSession): void {
    const { sessionTimeoutMs, heartbeatIntervalMs } = this.#reactor.config;
    const name = `silence:${session.id}`;
    const expired = (lateMs: number): void => {
      if (lateMs > OWN_LAG_MS) this.#reactor.after(name, 2 * heartbeatIntervalMs, expired);
      else this.end(session, 'silent', `no message received for ${sessionTimeoutMs} ms`);
    };
    this.#reactor.after(name, sessionTimeoutMs, expired);
  }

  /** Sends a store request for a session, without retrying. `done` is not called if the session has closed. */
  request(session: MemberSession, operation: StoreOperation, done: (outcome: StoreOutcome) => void): void {
    session.pending += 1;
    this.#reactor.request(operation, (outcome) => {
      session.pending -= 1;
      if (session.state.kind !== 'closed') done(outcome);
    });
  }

  refuse(session: MemberSession, code: RegistryRefusal, detail: string): void {
    const { proxy = '' } = session.hello ?? {};
    const { address } = session.attendance;
    this.#reactor.report({ type: 'refused', proxy, address, code, detail });
    this.#reactor.emit({ type: 'send', session: session.id, message: { type: 'refused', code, detail } });
    this.end(session, 'answered', `${code}: ${detail}`);
  }

  /** Closes a session whose member record was deleted or belongs to another incarnation. */
  evict(session: MemberSession, detail: string): void {
    const { attached } = session;
    if (attached === undefined) return;
    this.#reactor.report({ type: 'evicted', proxy: attached.hello.proxy, incarnation: attached.incarnation, detail });
    this.#reactor.emit({ type: 'send', session: session.id, message: { type: 'evicted', detail } });
    this.end(session, 'answered', detail);
  }

  end(session: MemberSession, reason: CloseReason, detail: string): void {
    if (!this.#sessions.delete(session.id)) return;
    this.#reactor.cancel(`silence:${session.id}`);
    this.onEnding(session);
    const { proxy = '' } = session.hello ?? {};
    session.state = { kind: 'closed' };
    if (reason !== 'closed') this.#reactor.emit({ type: 'closeSession', session: session.id, reason, detail });
    this.#reactor.report({ type: 'sessionEnded', proxy, reason, detail });
  }
}
