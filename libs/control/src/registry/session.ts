import type { Incarnation, Instant, ProxyId } from '@xylem/base';
import type { StoreOperation, StoreOutcome } from '@xylem/store/types';
import type { RegistryRefusal } from '../proxy/registry-types.ts';
import type { CheckedHello } from './hello-check.ts';
import type { SessionId, CloseReason, SessionIdentity } from './types.ts';
import type { LeaseLife } from './lease-life.ts';
import type { Reactor } from './reactor.ts';
import type { Attendance } from './records.ts';

/** Lateness from which our own event loop, not the peer, is taken for the cause of a missed deadline. */
const OWN_LAG_MS = 500;

/** From hello to welcome. */
export interface Registering {
  readonly kind: 'registering';
  readonly hello: CheckedHello;
  readonly since: Instant;
  /** Tries that changed nothing. */
  attempts: number;
  lease: LeaseLife | undefined;
  /** Another live instance is registered; looked at again when its record changes. */
  rival: Attendance | undefined;
  /** When the rival is taken for one that stays. */
  graceEndsAt: Instant | undefined;
  /** Why the store could not do what was asked last; empty while it could. */
  problem: string;
}

export interface Attached {
  readonly kind: 'attached';
  readonly hello: CheckedHello;
  readonly incarnation: Incarnation;
  readonly lease: LeaseLife;
  /** The member record as this session wrote it, and when. */
  record: { readonly value: string; readonly modRevision: bigint };
  /** It has asked to be removed: nothing else counts any more. */
  leaving: boolean;
}

export type SessionState = { readonly kind: 'opened' | 'closed' } | Registering | Attached;

/** One stream of one root proxy. */
export class Session {
  readonly id: SessionId;
  readonly identity: SessionIdentity;
  readonly attendance: Attendance;
  state: SessionState = { kind: 'opened' };
  /** The other end reads what is sent. */
  flowing = true;
  /** What the other end has of the view: a delta may follow a current one only. */
  feed: 'none' | 'stale' | 'current' = 'none';
  /** Requests that the store has not answered yet. */
  pending = 0;

  constructor(id: SessionId, identity: SessionIdentity, attendance: Attendance) {
    this.id = id;
    this.identity = identity;
    this.attendance = attendance;
  }

  get hello(): CheckedHello | undefined {
    return 'hello' in this.state ? this.state.hello : undefined;
  }

  get attached(): Attached | undefined {
    return this.state.kind === 'attached' ? this.state : undefined;
  }
}

/** All sessions of this replica, and the only place where one ends. */
export class Sessions {
  readonly #reactor: Reactor;
  readonly #sessions = new Map<SessionId, Session>();
  /** Set once: told of each end, before the session's state is lost. */
  onEnding: (session: Session) => void = () => undefined;

  constructor(reactor: Reactor) {
    this.#reactor = reactor;
  }

  get size(): number {
    return this.#sessions.size;
  }

  get(id: SessionId): Session | undefined {
    return this.#sessions.get(id);
  }

  /** In order of opening. */
  all(): readonly Session[] {
    return [...this.#sessions.values()];
  }

  of(proxy: ProxyId): readonly Session[] {
    return this.all().filter(({ hello }) => hello?.proxy === proxy);
  }

  /** Whether the session that a record names has ended: it was one of this process, or of an earlier process of this registry. */
  isOver({ registry, boot, session }: Attendance): boolean {
    const { config } = this.#reactor;
    return registry === config.registry && (boot !== config.boot || !this.#sessions.has(session));
  }

  open(id: SessionId, identity: SessionIdentity, address: string, since: string): Session {
    const { registry, boot } = this.#reactor.config;
    const session = new Session(id, identity, { registry, boot, session: id, address, since });
    this.#sessions.set(id, session);
    this.heard(session);
    return session;
  }

  /** A message came: the other end is alive. A deadline that our own loop made late is given once more. */
  heard(session: Session): void {
    const { sessionTimeoutMs, heartbeatIntervalMs } = this.#reactor.config;
    const name = `silence:${session.id}`;
    const expired = (lateMs: number): void => {
      if (lateMs > OWN_LAG_MS) this.#reactor.after(name, 2 * heartbeatIntervalMs, expired);
      else this.end(session, 'silent', `no message for ${sessionTimeoutMs} ms`);
    };
    this.#reactor.after(name, sessionTimeoutMs, expired);
  }

  /** Asks the store for a member, which asks again itself when the outcome is unknown. Nobody hears it once the session is over. */
  request(session: Session, operation: StoreOperation, done: (outcome: StoreOutcome) => void): void {
    session.pending += 1;
    this.#reactor.request(operation, (outcome) => {
      session.pending -= 1;
      if (session.state.kind !== 'closed') done(outcome);
    });
  }

  refuse(session: Session, code: RegistryRefusal, detail: string): void {
    const { proxy = '' } = session.hello ?? {};
    const { address } = session.attendance;
    this.#reactor.report({ type: 'refused', proxy, address, code, detail });
    this.#reactor.emit({ type: 'send', session: session.id, message: { type: 'refused', code, detail } });
    this.end(session, 'answered', `${code}: ${detail}`);
  }

  /** The member record this session stands for is gone or belongs to another incarnation. */
  evict(session: Session, detail: string): void {
    const { attached } = session;
    if (attached === undefined) return;
    this.#reactor.report({ type: 'evicted', proxy: attached.hello.proxy, incarnation: attached.incarnation, detail });
    this.#reactor.emit({ type: 'send', session: session.id, message: { type: 'evicted', detail } });
    this.end(session, 'answered', detail);
  }

  end(session: Session, reason: CloseReason, detail: string): void {
    if (!this.#sessions.delete(session.id)) return;
    this.#reactor.cancel(`silence:${session.id}`);
    this.onEnding(session);
    const { proxy = '' } = session.hello ?? {};
    session.state = { kind: 'closed' };
    if (reason !== 'closed') this.#reactor.emit({ type: 'closeSession', session: session.id, reason, detail });
    this.#reactor.report({ type: 'sessionEnded', proxy, reason, detail });
  }
}
