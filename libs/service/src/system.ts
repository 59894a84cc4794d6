import type { Clock, Random } from '@xylem/base';

/** setTimeout overflows above it. */
const LONGEST_MS = 2 ** 31 - 1;

export const SYSTEM_CLOCK: Clock = {
  now: () => performance.now(),
  at(instant, ring) {
    // Rounded up: a timer that fires early would find nothing due and have to be set again.
    const waitMs = Math.min(Math.max(0, Math.ceil(instant - performance.now())), LONGEST_MS);
    // A process that was held up first reads the messages that came meanwhile.
    let afterReads: NodeJS.Immediate | undefined;
    const timer = setTimeout(() => (afterReads = setImmediate(ring)), waitMs);
    return () => {
      clearTimeout(timer);
      clearImmediate(afterReads);
    };
  },
};

/** For jitter; never for secrets. */
export const SYSTEM_RANDOM: Random = { next: () => Math.random() };
