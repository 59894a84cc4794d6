import type { SessionPeer } from '@xylem/connection';
import type { LifetimeOptions } from './api.ts';

const LIFETIME = { graceMs: 30_000, lastWordsMs: 500 } as const;

/** setTimeout overflows above 2^31 - 1. */
const LONGEST_WAIT_MS = 2 ** 31 - 1;

/** What a session can do about its end. */
export interface EndingSession {
  /** Takes no new streams. */
  retire(detail: string): void;
  /** Ends at once what is still open. @param isExpired With the peer's certificate. */
  destroy(isExpired: boolean): void;
}

/**
 * Ends one session when asked to, or with its peer's certificate and the grace. Handlers are told first, and then have a moment for last
 * messages; after an expiry that moment is part of the grace.
 */
export class SessionLife {
  readonly #peer: SessionPeer;
  readonly #session: EndingSession;
  readonly #graceMs: number;
  readonly #lastWordsMs: number;
  #timer: NodeJS.Timeout | undefined;
  #over = false;

  constructor(peer: SessionPeer, session: EndingSession, options: LifetimeOptions & { endsWithCertificate: boolean }) {
    this.#peer = peer;
    this.#session = session;
    this.#graceMs = options.graceMs ?? LIFETIME.graceMs;
    this.#lastWordsMs = options.lastWordsMs ?? LIFETIME.lastWordsMs;
    if (options.endsWithCertificate) this.#watch();
  }

  /** Ends the session now. Idempotent. */
  cut(detail: string): void {
    this.#end(detail, this.#lastWordsMs);
  }

  /** Takes no new streams; the session ends with the last open one. */
  retire(detail: string): void {
    if (!this.#over) this.#session.retire(detail);
  }

  /** Its calls are refused from the beginning; the session goes when the first of them can have been answered. */
  refuse(detail: string): void {
    this.#peer.refusal = detail;
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.cut(detail), this.#lastWordsMs);
  }

  /** The session is gone. */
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
      this.#end(`the certificate ended ${new Date(notAfterMs).toISOString()}`, wordsMs, true);
      return;
    }
    this.#timer = setTimeout(() => this.#watch(), Math.min(remainingMs, LONGEST_WAIT_MS));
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
