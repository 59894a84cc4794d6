import { availableMemoryBytes } from '@xylem/connection';
import { PreAuthLimiter } from '@xylem/base';
import type { Readable } from 'node:stream';

/** Memory that a stalled connection can hold, including buffers. */
const CONNECTION_BYTES = 16 * 1_048_576;
let limiter: PreAuthLimiter | undefined;

/**
 * Limits the number of connections whose clients have stopped reading. At the limit, it closes the oldest stalled
 * connection of the user who has the most of them.
 *
 * @param node The connection to the node, which is paused while the client is behind.
 * @param end Closes the client's connection.
 */
export function closeWhenStalled(node: Readable, user: string, end: () => void): void {
  const stalled = (limiter ??= new PreAuthLimiter(Math.ceil(availableMemoryBytes() / CONNECTION_BYTES)));
  let release: (() => void) | undefined;
  const recover = (): void => {
    release?.();
    release = undefined;
  };
  node.on('pause', () => (release ??= stalled.acquire(user, end)));
  node.on('resume', recover).on('close', recover);
}
