import type { Duplex } from 'node:stream';
import { setSilenceTimer } from './deadline.ts';

export type PeekResult<T> =
  | { readonly kind: 'seen'; readonly value: T }
  /** The bytes do not match the expected protocol. */
  | { readonly kind: 'malformed'; readonly detail: string }
  | { readonly kind: 'too-long' }
  | { readonly kind: 'deadline' }
  /** The peer closed before sending enough bytes. */
  | { readonly kind: 'gone' };

export type PeekStep<T> =
  | { readonly kind: 'seen'; readonly value: T }
  | { readonly kind: 'more' }
  | { readonly kind: 'malformed'; readonly detail: string };

export interface PeekLimits {
  readonly deadlineMs: number;
  /** Maximum number of bytes to read before `inspect` must return a result. */
  readonly maxBytes: number;
}

/**
 * Reads the first bytes of a socket until `inspect` returns a result, then puts the bytes back for the socket's next
 * reader. `inspect` receives all bytes read so far. The socket is paused when the promise resolves.
 */
export function peek<T>(
  socket: Duplex,
  limits: PeekLimits,
  inspect: (bytes: Buffer) => PeekStep<T>,
): Promise<PeekResult<T>> {
  return new Promise((resolve) => {
    let bytes: Buffer = Buffer.alloc(0);
    const finish = (result: PeekResult<T>): void => {
      cancelTimer();
      socket.off('readable', onReadable).off('end', onGone).off('close', onGone).off('error', onGone);
      if (bytes.length > 0 && !socket.destroyed) socket.unshift(bytes);
      resolve(result);
    };
    const onReadable = (): void => {
      const chunk = readBuffered(socket);
      if (chunk === undefined) return;
      bytes = bytes.length === 0 ? chunk : Buffer.concat([bytes, chunk]);
      const step = inspect(bytes);
      if (step.kind !== 'more') finish(step);
      else if (bytes.length >= limits.maxBytes) finish({ kind: 'too-long' });
    };
    const onGone = (): void => finish({ kind: 'gone' });
    const cancelTimer = setSilenceTimer(() => finish({ kind: 'deadline' }), limits.deadlineMs);
    socket.on('readable', onReadable).once('end', onGone).once('close', onGone).once('error', onGone);
  });
}

/** Returns all bytes that a stream has buffered, if there are any. `read()` alone returns only the first chunk. */
export function readBuffered(stream: Duplex): Buffer | undefined {
  const chunks: Buffer[] = [];
  for (let chunk: unknown; Buffer.isBuffer((chunk = stream.read()));) chunks.push(chunk);
  return chunks.length > 1 ? Buffer.concat(chunks) : chunks[0];
}
