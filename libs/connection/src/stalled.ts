import { totalmem } from 'node:os';
import { Gate } from '@xylem/base';

/** What this process may use: all of its container's, or of the machine's. */
export const MEMORY_BYTES = Math.min(totalmem(), process.constrainedMemory() || Infinity);
/** Twice what waits for an end that does not read. */
const ROOM_BYTES = 4 * 1_048_576;

/**
 * Ends that do not take what waits for them. When too much memory waits, the user with the most of them loses the connection that has
 * stalled for longest, before the process loses all.
 */
export const stalled = new Gate(Math.ceil(MEMORY_BYTES / ROOM_BYTES));
