import { PreAuthLimiter } from '@xylem/base';
import { availableMemoryBytes } from './memory-budget.ts';

/** Memory budget per stalled connection, which is twice the amount that a connection can buffer. */
const BYTES_PER_STALLED_CONNECTION = 4 * 1_048_576;

let limiter: PreAuthLimiter | undefined;

/**
 * Limits the number of connections that are blocked on a peer that does not read, so that the process does not run out
 * of memory. At the limit, the oldest stalled connection of the user with the most stalled connections is aborted.
 */
export function stalledConnections(): PreAuthLimiter {
  limiter ??= new PreAuthLimiter(Math.ceil(availableMemoryBytes() / BYTES_PER_STALLED_CONNECTION));
  return limiter;
}
