import { BoundedMap } from '@xylem/base/bounded-map';
/** How long an unresponsive endpoint stays at the end of the order. */
const REMEMBER_MS = 60_000;
const MAX_REMEMBERED = 256;

/**
 * Remembers which endpoints did not respond, so that only the first attempt waits for a frozen server. A silent endpoint
 * is never excluded, because it may be the only one left.
 */
export class SilentEndpoints<Endpoint> {
  readonly #keyOf: (endpoint: Endpoint) => string;
  /** When each endpoint was last silent, oldest first. */
  readonly #silentAt = new BoundedMap<string, number>(MAX_REMEMBERED);

  constructor(keyOf: (endpoint: Endpoint) => string) {
    this.#keyOf = keyOf;
  }

  /** Returns the endpoints in the same order, except that the recently silent ones come last. */
  order(endpoints: readonly Endpoint[]): readonly Endpoint[] {
    if (this.#silentAt.size === 0) return endpoints;
    const since = performance.now() - REMEMBER_MS;
    const rank = (endpoint: Endpoint): number => Number((this.#silentAt.peek(this.#keyOf(endpoint)) ?? since) > since);
    return endpoints.toSorted((a, b) => rank(a) - rank(b));
  }

  markSilent(endpoint: Endpoint): void {
    this.#silentAt.set(this.#keyOf(endpoint), performance.now());
  }

  markResponsive(endpoint: Endpoint): void {
    this.#silentAt.delete(this.#keyOf(endpoint));
  }
}
