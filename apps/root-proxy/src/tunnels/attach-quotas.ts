import { CountQuota, RateQuota } from '@xylem/base';

/** A well-behaved agent attaches once per root proxy restart, and a few more times on an unreliable network. */
const PER_AGENT = { perSecond: 1, burst: 60 } as const;
/** Attach rate limit per leaf cluster. Each attach may cause two writes to the store, which all leaf clusters share. */
const PER_LEAF = { perSecond: 20, burst: 400 } as const;
/** Maximum tunnels per agent: enough for the active tunnel, its replacement, and old tunnels that are still in use. */
const TUNNELS_PER_AGENT = 32;
/** A well-behaved agent sends at most one message per second. Parsing the longest node list takes 3 ms. */
const MESSAGES = { perSecond: 5, burst: 10 } as const;
const MAX_KEYS = 20_000;

/** Limits the attach rate, tunnel count and message rate of agents and leaf clusters. */
export class AttachQuotas {
  readonly #agents = new RateQuota(PER_AGENT, MAX_KEYS);
  readonly #leaves = new RateQuota(PER_LEAF, MAX_KEYS);
  readonly #tunnels = new CountQuota(TUNNELS_PER_AGENT);
  readonly #messages = new RateQuota(MESSAGES, MAX_KEYS);

  /**
   * Reserves a tunnel slot, which `left` releases. If none is available, returns the reason and a retry delay.
   *
   * @param shareOwner All shares of this user count as one leaf cluster, because each run of a share has a new site.
   */
  enter(
    leaf: string,
    agent: string,
    now: number,
    shareOwner?: string,
  ): { readonly detail: string; readonly retryAfterMs: number } | undefined {
    const name = `${leaf}/${agent}`;
    const own = this.#agents.take(name, now);
    if (own.kind === 'refused') return tooOften(`agent ${name}`, own.retryAfterMs);
    const group = shareOwner === undefined ? `leaf cluster ${leaf}` : `the shares of ${shareOwner}`;
    const all = this.#leaves.take(group, now);
    if (all.kind === 'refused') return tooOften(group, all.retryAfterMs);
    if (this.#tunnels.acquire(name).kind === 'granted') return undefined;
    return {
      detail: `agent ${name} has reached the limit of ${TUNNELS_PER_AGENT} tunnels on this root proxy`,
      retryAfterMs: 10_000,
    };
  }

  /** Counts a message from an agent and returns how long to pause before reading the next one. */
  restMs(leaf: string, agent: string, now: number): number {
    const answer = this.#messages.take(`${leaf}/${agent}`, now, Infinity);
    return answer.kind === 'granted' ? answer.waitMs : 0;
  }

  isAttached(leaf: string, agent: string): boolean {
    return this.#tunnels.held(`${leaf}/${agent}`) > 0;
  }

  left(leaf: string, agent: string): void {
    this.#tunnels.release(`${leaf}/${agent}`);
  }
}

function tooOften(who: string, retryAfterMs: number): { readonly detail: string; readonly retryAfterMs: number } {
  return { detail: `${who} exceeded the rate limit for new tunnels`, retryAfterMs };
}
