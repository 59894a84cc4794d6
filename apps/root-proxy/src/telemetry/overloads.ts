import { BoundedMap } from '@xylem/base/bounded-map';
import { now } from '@xylem/proxy/clock';
import type { access } from '@xylem/wire/access';

const REMEMBER_MS = 300_000;
const MAX_SITES = 8;

/** Remembers each site's latest dial that failed with `overloaded`, for `xylem doctor` to report. */
export class RecentOverloads {
  readonly #latest = new BoundedMap<string, { readonly at: number; readonly detail: string }>(MAX_SITES);

  record(leaf: string, detail: string): void {
    this.#latest.set(leaf, { at: now(), detail });
  }

  describe(): access.HealthProblem[] {
    return [...this.#latest]
      .reverse()
      .filter(([, { at }]) => now() - at < REMEMBER_MS)
      .map(([leaf, { at, detail }]) => ({
        component: 'capacity',
        detail: `a connection to site ${leaf} was refused ${Math.round((now() - at) / 1_000)} s ago: ${detail}`,
      }));
  }
}
