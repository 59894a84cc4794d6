import { now } from '../clock.ts';

/** Keeps a bogus timestamp within the range of the wire's integers. */
const MAX_AHEAD_MS = 1e13;

/** The latest reading of an agent's wall clock. It is tied to the monotonic clock, so a step of either wall clock shows. */
export class AgentClock {
  #readingMs: number;
  #readAt = now();

  /** @param aheadMs The offset measured from the agent's hello. */
  constructor(aheadMs: number) {
    this.#readingMs = Date.now() + aheadMs;
  }

  /** @param clockMs Undefined from an agent that reports its clock only in its hello. */
  update(clockMs: bigint | undefined): void {
    if (clockMs === undefined) return;
    this.#readingMs = Math.min(Number(clockMs), Date.now() + MAX_AHEAD_MS);
    this.#readAt = now();
  }

  status(): { readonly clockAheadMs: bigint; readonly clockAgeMs: bigint } {
    const ageMs = Math.round(now() - this.#readAt);
    return { clockAheadMs: BigInt(Math.round(this.#readingMs + ageMs - Date.now())), clockAgeMs: BigInt(ageMs) };
  }
}
