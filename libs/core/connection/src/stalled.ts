import { PreAuthLimiter } from '@xylem/base';
import { AVAILABLE_MEMORY_BYTES } from './memory-budget.ts';

/** Memory budget per stalled connection, which is twice the amount that a connection can buffer. */
const BYTES_PER_STALLED_CONNECTION = 4 * 1_048_576;

/**
 * Limits the number of connections that are blocked on a peer that does not read, so that the process does not run out
 * of memory. At the limit, the oldest stalled connection of the user with the most stalled connections is aborted.
 */
export const stalledConnections = new PreAuthLimiter(Math.ceil(AVAILABLE_MEMORY_BYTES / BYTES_PER_STALLED_CONNECTION));
