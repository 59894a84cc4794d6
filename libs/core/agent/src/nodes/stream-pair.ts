import type { Duplex } from 'node:stream';
import { createDuplexPair } from '@xylem/connection';

/**
 * Returns two connected streams. Destroying either stream before both of its directions have ended also destroys the
 * other.
 */
export function createStreamPair(): readonly [Duplex, Duplex] {
  const [first, second] = createDuplexPair();
  const link = (stream: Duplex, other: Duplex): void => {
    stream.on('error', () => undefined);
    stream.once('close', () => {
      if (!stream.readableEnded || !stream.writableFinished) other.destroy();
    });
  };
  link(first, second);
  link(second, first);
  return [first, second];
}
