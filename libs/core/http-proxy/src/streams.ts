import type { EventEmitter } from 'node:events';
import type { Duplex, Readable, Writable } from 'node:stream';

/** Time allowed for buffered data to be delivered after the other side of a tunnel has closed. */
const FLUSH_MS = 60_000;
/** An HTTP/2 stream buffers a whole window. In one chunk, it would be held again at each later stage. */
const MAX_CHUNK_BYTES = 65_536;

/** Resolves on the first of these events. Unlike `events.once`, it does not reject on 'error'. */
export function firstEvent(emitter: EventEmitter, ...events: readonly string[]): Promise<void> {
  return new Promise((resolve) => {
    const done = (): void => {
      for (const event of events) emitter.off(event, done);
      resolve();
    };
    for (const event of events) emitter.on(event, done);
  });
}

/** Writes with backpressure. Returns false if the stream is closed. */
export async function writeChunk(stream: Writable, chunk: Buffer): Promise<boolean> {
  if (stream.destroyed) return false;
  if (!stream.write(chunk)) await firstEvent(stream, 'drain', 'close');
  return !stream.destroyed;
}

/**
 * Returns the next buffered data, or undefined once the stream has ended or closed. Unlike Node's async iterator, it
 * also returns the data that arrived just before a reset, such as a 413 response.
 */
export async function readChunk(stream: Readable, maxBytes = Infinity): Promise<Buffer | undefined> {
  for (;;) {
    const chunk: unknown = stream.read(stream.readableLength > maxBytes ? maxBytes : undefined);
    if (Buffer.isBuffer(chunk)) return chunk;
    if (stream.readableEnded || stream.destroyed) return undefined;
    await firstEvent(stream, 'readable', 'end', 'close');
  }
}

/**
 * Yields a stream's data. It never destroys the stream, so that a response can still be sent.
 *
 * @param assertComplete Called at the end of the stream. Throws if the data was cut off.
 */
export async function* readChunks(stream: Readable, assertComplete: () => void): AsyncGenerator<Buffer> {
  for (let chunk; (chunk = await readChunk(stream, MAX_CHUNK_BYTES)) !== undefined;) yield chunk;
  assertComplete();
}

/** Reads and drops a stream's data. Resolves with whether it ended within the timeout. */
export async function discardChunks(stream: Readable, timeoutMs: number): Promise<boolean> {
  const { promise: timeout, resolve } = Promise.withResolvers<boolean>();
  const timer = setTimeout(resolve, timeoutMs, false).unref();
  const discard = async (): Promise<boolean> => {
    while ((await readChunk(stream, MAX_CHUNK_BYTES)) !== undefined);
    return true;
  };
  const hasEnded = await Promise.race([discard(), timeout]);
  clearTimeout(timer);
  return hasEnded;
}

/** Copies data in both directions, including half-closes. If one side is reset, the other is closed too. */
export function joinTunnel(client: Duplex, upstream: Duplex): void {
  for (const [from, to] of [
    [client, upstream],
    [upstream, client],
  ] as const) {
    const closed = (): void => {
      if (!from.readableEnded || to.writableFinished || to.destroyed) return void to.destroy();
      const timer = setTimeout(() => to.destroy(), FLUSH_MS).unref();
      to.once('close', () => clearTimeout(timer)).once('finish', () => to.destroy());
      // Keep reading, so that a peer that writes before it reads does not block.
      to.unpipe().resume();
    };
    from.on('error', ignoreError).once('close', closed).pipe(to);
    if (from.destroyed) closed();
  }
}

/** An 'error' listener for streams whose failure is detected through 'close'. */
export function ignoreError(): void {
  // Without a listener, the error would crash the process.
}
