/** Counts each app's requests of the last minutes, in a form that can be summed over root proxies. */
import type { access } from '@xylem/wire/access';
import type { peer } from '@xylem/wire/peer';

const MINUTE_MS = 60_000;
const MINUTES = 15;
const BUCKETS_PER_DOUBLING = 4;
/** Enough for an hour, after which a request without a response fails. */
const BUCKETS = 88;

interface Counts {
  readonly buckets: number[];
  errors: number;
}

export class RecentRequests {
  /** By app, and then by the minute of the clock. */
  readonly #apps = new Map<string, Map<number, Counts>>();
  #minute = 0;

  add(app: string, firstByteMs: number, nowMs: number): void {
    const { buckets } = this.#current(app, nowMs);
    const index = Math.min(Math.round(BUCKETS_PER_DOUBLING * Math.log2(Math.max(firstByteMs, 1))), BUCKETS - 1);
    while (buckets.length <= index) buckets.push(0);
    buckets[index] = (buckets[index] ?? 0) + 1;
  }

  addError(app: string, nowMs: number): void {
    this.#current(app, nowMs).errors += 1;
  }

  has(app: string, nowMs: number): boolean {
    this.#advance(nowMs);
    return this.#apps.has(app);
  }

  list(nowMs: number): peer.AppRequestCounts[] {
    this.#advance(nowMs);
    return [...this.#apps].map(([app, minutes]) => ({ app, ...sum(minutes.values()) }));
  }

  #current(app: string, nowMs: number): Counts {
    this.#advance(nowMs);
    return this.#apps.getOrInsertComputed(app, () => new Map()).getOrInsertComputed(this.#minute, () => sum([]));
  }

  #advance(nowMs: number): void {
    const current = Math.floor(nowMs / MINUTE_MS);
    if (current === this.#minute) return;
    this.#minute = current;
    for (const [app, minutes] of this.#apps) {
      for (const minute of minutes.keys()) if (minute <= current - MINUTES) minutes.delete(minute);
      if (minutes.size === 0) this.#apps.delete(app);
    }
  }
}

/** Sums the counts of several root proxies, and derives each app's percentiles from the sum. */
export function summarizeCounts(counts: readonly peer.AppRequestCounts[]): access.AppTraffic[] {
  const summaries = [...Map.groupBy(counts, ({ app }) => app)].map(([app, parts]) => {
    const { buckets, errors } = sum(parts);
    const requests = buckets.reduce((total, count) => total + count, 0);
    const percentile = (share: number): number => {
      let seen = 0;
      const index = buckets.findIndex((count) => (seen += count) >= share * requests);
      return requests === 0 ? 0 : Math.round(2 ** (index / BUCKETS_PER_DOUBLING));
    };
    return {
      app,
      requests: toUint32(requests),
      errors: toUint32(errors),
      medianMs: percentile(0.5),
      p95Ms: percentile(0.95),
    };
  });
  return summaries.sort((a, b) => (a.app < b.app ? -1 : 1));
}

/** One site proxy that reports absurd counts must not make the whole response impossible to encode. */
function toUint32(count: number): number {
  return Math.min(count, 2 ** 32 - 1);
}

function sum(parts: Iterable<Counts>): Counts {
  const total: Counts = { buckets: [], errors: 0 };
  for (const { buckets, errors } of parts) {
    total.errors += errors;
    for (let index = 0; index < Math.min(buckets.length, BUCKETS); index += 1)
      total.buckets[index] = (total.buckets[index] ?? 0) + (buckets[index] ?? 0);
  }
  return total;
}
