import type { Duplex } from 'node:stream';
import { WebSocketStream } from '@xylem/net';
import { readIntoSharedBuffer } from '@xylem/net/node-internals';
import type { StreamReader } from '@xylem/net/node-internals';
import { HEADROOM_BYTES, MAX_POOLED_BYTES } from './buffer-pool.ts';

/** Size of the shared buffer. Two reads fill the largest pooled buffer, and one fits into the next smaller. */
export const MAX_READ_BYTES = (MAX_POOLED_BYTES - HEADROOM_BYTES) / 2;

/**
 * Starts reading from a stream, without allocating if it is a socket or a WebSocket.
 *
 * The bytes passed to `onData` are borrowed: the next read from any socket overwrites them. The consumer must copy
 * whatever it still needs before it returns, and before it calls code that uses a socket. TLS records that have already
 * been received may still be delivered after `pause`.
 */
export function readStream(stream: Duplex, onData: (bytes: Buffer) => void): StreamReader {
  // Data that was buffered by the stream, for example while it was paused, always arrives through this event.
  stream.on('data', onData);
  WebSocketStream.beneath(stream)?.readWith(readStream);
  if (stream instanceof WebSocketStream) return borrowFromWebSocket(stream, onData);
  const shared = readIntoSharedBuffer(stream, onData, MAX_READ_BYTES);
  return shared ?? { pause: () => void stream.pause(), detach: () => void stream.off('data', onData) };
}

function borrowFromWebSocket(stream: WebSocketStream, onData: (bytes: Buffer) => void): StreamReader {
  stream.lendsBuffers = true;
  return {
    pause: () => void stream.pause(),
    detach() {
      stream.lendsBuffers = false;
      stream.off('data', onData);
    },
  };
}
