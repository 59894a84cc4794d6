import { fullJitterMs, randomDelayMs } from '@xylem/base';
import type { Instant } from '@xylem/base';
import type { LeafDiscoveryContext } from './context.ts';
import type { ProxyPoolEntry } from './pool.ts';

/** Whether the root proxy that relays a tunnel is expected to keep running. */
export type RelayState = 'stays' | 'leaves' | 'unknown';

/** Period over which agents spread their moves off a draining relay. It is shorter than the drain. */
const REROUTE_SPREAD_MS = 1_000;
/** Initial delay before trying for a direct tunnel. It doubles after each attempt, up to MAX_DOUBLINGS times. */
const DIRECT_RETRY_MS = 30_000;
const MAX_DOUBLINGS = 7;

/** Schedules the replacement of relayed tunnels, either to get a direct tunnel or because the relay is draining. */
export class RelayScheduler {
  readonly #context: LeafDiscoveryContext;

  constructor(context: LeafDiscoveryContext) {
    this.#context = context;
  }

  /** Schedules the next attempt to replace a relayed tunnel with a direct one. */
  postponeUpgrade(entry: ProxyPoolEntry, now: Instant): void {
    const { random } = this.#context;
    const attempts = entry.upgrade === undefined ? 0 : Math.min(entry.upgrade.attempts + 1, MAX_DOUBLINGS);
    const wait = DIRECT_RETRY_MS * 2 ** attempts;
    entry.upgrade = { at: now + randomDelayMs(wait, 2 * wait, random, `direct:${entry.proxy}`), attempts };
  }

  /** Returns the earliest scheduled upgrade, or undefined if there is none. */
  nextUpgrade(): { readonly entry: ProxyPoolEntry; readonly at: Instant } | undefined {
    let next: { entry: ProxyPoolEntry; at: Instant } | undefined;
    for (const entry of this.#context.pool.sorted()) {
      if (entry.upgrade === undefined || entry.upgrade.at >= (next?.at ?? Infinity)) continue;
      next = { entry, at: entry.upgrade.at };
    }
    return next;
  }

  /** Schedules or cancels a reroute based on the relay's state. An `unknown` state leaves the schedule unchanged. */
  judge(entry: ProxyPoolEntry, relay: RelayState, now: Instant): void {
    const { random } = this.#context;
    const placed = entry.phase.kind === 'claimed' || entry.phase.kind === 'standby';
    if (relay === 'stays' || !placed) {
      entry.reroute = undefined;
    } else if (relay === 'leaves') {
      entry.reroute ??= {
        at: now + randomDelayMs(0, REROUTE_SPREAD_MS, random, `reroute:${entry.proxy}`),
        attempts: 0,
      };
    }
  }

  /** Schedules another reroute attempt in case the current one fails. */
  postponeReroute(entry: ProxyPoolEntry, now: Instant): void {
    const { config, random } = this.#context;
    const attempts = (entry.reroute?.attempts ?? 0) + 1;
    const limits = { minMs: config.backoffMinMs, maxMs: config.backoffMaxMs };
    const jitter = fullJitterMs(attempts, limits, random, `backoff:reroute:${entry.proxy}`);
    entry.reroute = { at: now + REROUTE_SPREAD_MS + jitter, attempts };
  }
}
