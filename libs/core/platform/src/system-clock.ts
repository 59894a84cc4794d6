import { MAX_TIMER_MS } from '@xylem/base';
import type { Clock, Random } from '@xylem/base';

export const SYSTEM_CLOCK: Clock = {
  now: () => performance.now(),
  at(instant, ring) {
    // Round up, because a timer that fires early would find nothing due and would have to be set again.
    const waitMs = Math.min(Math.max(0, Math.ceil(instant - performance.now())), MAX_TIMER_MS);
    // After an event loop stall, process pending I/O before running the timer callback.
    let afterReads: NodeJS.Immediate | undefined;
    const timer = setTimeout(() => (afterReads = setImmediate(ring)), waitMs);
    return () => {
      clearTimeout(timer);
      clearImmediate(afterReads);
    };
  },
};

/** A random source for jitter. It is not cryptographically secure. */
export const SYSTEM_RANDOM: Random = { next: () => Math.random() };
