import type { Instant } from '@xylem/base';
import type { LeaseId } from '@xylem/store/types';
import type { Reactor } from './reactor.ts';
import type { Attached, Session, Sessions } from './session.ts';

/** A root proxy's lease is kept alive only by its heartbeats. */
export class Heartbeats {
  readonly #reactor: Reactor;
  readonly #sessions: Sessions;

  constructor(reactor: Reactor, sessions: Sessions) {
    this.#reactor = reactor;
    this.#sessions = sessions;
  }

  received(session: Session, attached: Attached, sequence: bigint): void {
    this.#reactor.emit({ type: 'send', session: session.id, message: { type: 'heartbeatAcked', sequence } });
    this.keepAlive(attached);
  }

  /** Sends a keepalive unless one is on its way. */
  keepAlive(attached: Attached): void {
    if (!attached.lease.shouldSend(this.#reactor.now)) return;
    attached.lease.sent(this.#reactor.now);
    this.#reactor.emit({ type: 'keepAlive', lease: attached.lease.id });
  }

  acknowledged(lease: LeaseId, sentAt: Instant, ttlMs: number): void {
    const session = this.#sessions.all().find(({ attached }) => attached?.lease.id === lease);
    const attached = session?.attached;
    if (session === undefined || attached === undefined) return;
    if (ttlMs <= 0) return this.#lapsed(session, lease);
    attached.lease.acknowledged(sentAt, ttlMs);
  }

  /** The store knows no such lease. Revoking it makes sure that nothing is left under it before the proxy comes back. */
  #lapsed(session: Session, lease: LeaseId): void {
    this.#reactor.request({ type: 'leaseRevoke', lease }, () => undefined);
    this.#sessions.evict(session, 'the lease has lapsed');
  }
}
