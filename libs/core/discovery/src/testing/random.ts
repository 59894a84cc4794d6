import type { Random } from '@xylem/base';

/** Returns a seeded 32-bit generator (mulberry32). All call sites share one sequence. */
export function seededRandom(seed: number): Random {
  let state = seed >>> 0;
  return {
    next() {
      state = (state + 0x6d2b79f5) >>> 0;
      let mixed = Math.imul(state ^ (state >>> 15), state | 1);
      mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61);
      return ((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32;
    },
  };
}

/** Returns a generator with a constant value. Zero makes every jittered delay its minimum. */
export function fixedRandom(draw: number): Random {
  return { next: () => draw };
}
