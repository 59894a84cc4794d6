import { MAX_TIMER_MS } from '@xylem/base';
import type { PeerRefusal, SessionPeer } from '@xylem/connection';
import type { SessionLifetimeOptions } from './types.ts';

const LIFETIME = { graceMs: 30_000, lastWordsMs: 500 } as const;

export interface ClosableSession {
  /** Stops accepting new streams. */
  retire(detail: string): void;
  /** Closes the session immediately. `isExpired` is true if the cause is the expiry of the peer certificate. */
  destroy(isExpired: boolean): void;
}

/**
 * Closes a session on request, or when the peer certificate has expired and the grace period has passed. Handlers are
 * notified first and get a short time to send final messages; on expiry, that time is part of the grace period.
 */
export class SessionLifetime {
  readonly #peer: SessionPeer;
  readonly #session: ClosableSession;
  readonly #graceMs: number;
  readonly #lastWordsMs: number;
  #timer: NodeJS.Timeout | undefined;
  #over = false;

  constructor(
    peer: SessionPeer,
    session: ClosableSession,
    options: SessionLifetimeOptions & { endsWithCertificate: boolean },
  ) {
    this.#peer = peer;
    this.#session = session;
    this.#graceMs = options.graceMs ?? LIFETIME.graceMs;
    this.#lastWordsMs = options.lastWordsMs ?? LIFETIME.lastWordsMs;
    if (options.endsWithCertificate) this.#watch();
  }

  /** Notifies handlers and closes the session shortly afterwards. Further calls have no effect. */
  cut(detail: string): void {
    this.#end(detail, this.#lastWordsMs);
  }

  /** Stops accepting new streams. The session closes when the last open stream ends. */
  retire(detail: string): void {
    if (!this.#over) this.#session.retire(detail);
  }

  /** Rejects all calls, and closes the session after a delay that lets the first call receive the reason. */
  refuse(refusal: PeerRefusal): void {
    this.#peer.refusal = refusal;
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.cut(refusal.detail), this.#lastWordsMs);
  }

  /** Cancels the timers. Call it when the session has closed. */
  over(): void {
    this.#over = true;
    clearTimeout(this.#timer);
  }

  #watch(): void {
    const { validUntil, notAfterMs } = this.#peer;
    if (validUntil === undefined || notAfterMs === undefined) return;
    const wordsMs = Math.min(this.#lastWordsMs, this.#graceMs);
    const remainingMs = validUntil + this.#graceMs - wordsMs - performance.now();
    if (remainingMs <= 0) {
      this.#end(`the certificate expired at ${new Date(notAfterMs).toISOString()}`, wordsMs, true);
      return;
    }
    this.#timer = setTimeout(() => this.#watch(), Math.min(remainingMs, MAX_TIMER_MS));
    this.#timer.unref();
  }

  #end(detail: string, wordsMs: number, isExpired = false): void {
    if (this.#over || this.#peer.ending !== undefined) return;
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.#session.destroy(isExpired), wordsMs);
    this.#peer.announce(detail);
    this.#session.retire(detail);
  }
}
