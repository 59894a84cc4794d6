import { MEMORY_BYTES } from '@xylem/connection';
import { Gate } from '@xylem/base';
import type { Readable } from 'node:stream';

/** What a node sends before it waits, with the buffers around it. */
const SESSION_BYTES = 16 * 1_048_576;
const stalled = new Gate(Math.ceil(MEMORY_BYTES / SESSION_BYTES));

/**
 * When too many SSH clients do not read, the user with the most such sessions loses the oldest.
 *
 * @param node What the node says, piped to the client.
 * @param end Ends the session.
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
  node.on('pause', () => (flows ??= stalled.enter(user, drop)));
  node.on('resume', leave).on('close', leave);
}
