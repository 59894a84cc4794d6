import { equalJitterMs, nextBackoffMs } from '@xylem/base';
import type { Instant, Random } from '@xylem/base';

const INITIAL_WINDOW = 4;
/** Limit on concurrent attempts. It equals the most lanes that an agent opens at a time. */
const MAX_WINDOW = 64;
const INITIAL_BACKOFF_MS = 50;
/** For this long after a route fails, probes use a shorter backoff, because a restart takes only a few seconds. */
const SHORT_OUTAGE_MS = 5_000;
const SHORT_OUTAGE_BACKOFF_MS = 400;
const MAX_BACKOFF_MS = 1_500;

/**
 * Limits the concurrent resume attempts on one route. While the route is down, it allows a single probe with
 * exponential backoff. Each success allows one more attempt, and a failure among successes halves the limit. Latency is
 * left to the `HandshakeWindow`, through which the attempts' handshakes pass like any others.
 */
export class ResumePacer {
  running = 0;
  succeededAt: Instant = -Infinity;
  /** No attempt may start before this instant. */
  notBefore: Instant = -Infinity;
  readonly #random: Random;
  #window = INITIAL_WINDOW;
  #backoffMs = 0;
  #downSince: Instant = 0;
  #slowedAt: Instant = -Infinity;

  constructor(random: Random) {
    this.#random = random;
  }

  get hasRoom(): boolean {
    return this.running < this.#window;
  }

  succeeded(now: Instant): void {
    this.#window = Math.min(MAX_WINDOW, this.#window + 1);
    this.succeededAt = now;
    this.notBefore = -Infinity;
    this.#backoffMs = 0;
  }

  failed(startedAt: Instant, now: Instant): void {
    // Concurrent attempts fail for the same reason, so only the first failure counts.
    if (startedAt < this.#slowedAt) return;
    this.#slowedAt = now;
    if (this.succeededAt > startedAt) {
      this.#window = Math.ceil(this.#window / 2);
      return;
    }
    this.#window = 1;
    if (this.#backoffMs === 0) this.#downSince = now;
    const maxMs = now - this.#downSince < SHORT_OUTAGE_MS ? SHORT_OUTAGE_BACKOFF_MS : MAX_BACKOFF_MS;
    this.#backoffMs = nextBackoffMs(this.#backoffMs, { minMs: INITIAL_BACKOFF_MS, maxMs });
    this.notBefore = now + equalJitterMs(this.#backoffMs, this.#random.next('resume-backoff'));
  }
}
