import type { Readable } from 'node:stream';

/**
 * Reads a stream to its end and leaves the write side open. `for await` and node:stream/consumers destroy a socket
 * after reading it. Rejects if the stream fails or closes early.
 */
export function readToEnd(stream: Readable): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    const chunks: Buffer[] = [];
    stream.on('data', (chunk: Buffer) => chunks.push(chunk));
    stream.once('end', () => resolve(Buffer.concat(chunks)));
    stream.once('error', reject);
    stream.once('close', () => reject(new Error('the stream closed before its end')));
  });
}
