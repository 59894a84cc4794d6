import { AVAILABLE_MEMORY_BYTES } from '@xylem/connection';
import { PreAuthLimiter } from '@xylem/base';
import type { Readable } from 'node:stream';

/** Memory that a stalled session can hold, including buffers. */
const SESSION_BYTES = 16 * 1_048_576;
const stalled = new PreAuthLimiter(Math.ceil(AVAILABLE_MEMORY_BYTES / SESSION_BYTES));

/**
 * Limits the sessions whose clients have stopped reading. At the limit, the user with the most loses the oldest one.
 *
 * @param node The node's output, piped to the client.
 * @param end Closes the session.
 */
export function closeWhenStalled(node: Readable, user: string, end: () => void): void {
  let flows: (() => void) | undefined;
  const drop = (): void => {
    // A channel closes only when everything was read.
    node.unpipe().resume();
    end();
  };
  const leave = (): void => {
    flows?.();
    flows = undefined;
  };
  node.on('pause', () => (flows ??= stalled.acquire(user, drop)));
  node.on('resume', leave).on('close', leave);
}
