import type { Limits } from './capacity.ts';
import { listQuotaUsage } from './retention.ts';
import type { RetainedRecording } from './retention.ts';

const WARNING_FRACTION = 0.8;

/**
 * Logs a warning before a recording quota runs out. Otherwise a connection pool or script could exhaust a quota
 * unnoticed.
 */
export class QuotaWatch {
  /** The used fraction of the fullest quota. */
  highest = 0;
  readonly #warn: (detail: string) => void;
  #warned: ReadonlySet<string> = new Set();

  constructor(warn: (detail: string) => void) {
    this.#warn = warn;
  }

  /** Warns once each time that a user or site passes the threshold. */
  update(kept: Iterable<RetainedRecording>, limits: Limits): void {
    const usage = listQuotaUsage(kept, limits);
    this.highest = usage.reduce((highest, { fraction }) => Math.max(highest, fraction), 0);
    const low = usage.filter(({ fraction }) => fraction >= WARNING_FRACTION);
    for (const { holder, fraction, remedy } of low.filter((each) => !this.#warned.has(each.holder)))
      this.#warn(
        `Recorded sessions of ${holder} will soon be refused: the recordings of the last three days use ${Math.floor(fraction * 100)}% of the recording quota${remedy}`,
      );
    this.#warned = new Set(low.map(({ holder }) => holder));
  }
}
