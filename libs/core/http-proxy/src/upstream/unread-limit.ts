import type { Readable } from 'node:stream';

const CHECK_MS = 250;

/**
 * Bounds the response data that waits for slow clients, across all sessions with HTTP/2 servers. Each paused download
 * holds a window, and needs no connection of its own that a limit on connections could refuse.
 */
export class UnreadLimit {
  readonly #limitBytes: () => number;
  /** The open streams, and the pool key of each. */
  readonly #streams = new Map<Readable, string>();
  #checking: NodeJS.Timeout | undefined;

  constructor(limitBytes: () => number) {
    this.#limitBytes = limitBytes;
  }

  add(stream: Readable, poolKey: string): void {
    this.#streams.set(stream, poolKey);
    stream.once('close', () => this.#streams.delete(stream));
    this.#checking ??= setTimeout(() => this.#check(), CHECK_MS).unref();
  }

  /** Cuts off the newest responses of whoever holds the most, until the rest fit. */
  #check(): void {
    this.#checking = this.#streams.size > 0 ? this.#checking?.refresh() : undefined;
    const unread = [...this.#streams.keys()].filter(({ readableLength }) => readableLength > 0);
    const owners = [...Map.groupBy(unread, (stream) => this.#streams.get(stream)).values()].map((own) => ({
      own,
      bytes: sizeOf(own),
    }));
    for (let excess = sizeOf(unread) - this.#limitBytes(); excess > 0;) {
      const largest = owners.reduce((a, b) => (b.bytes > a.bytes ? b : a));
      const stream = largest.own.pop();
      if (stream === undefined) return;
      largest.bytes -= stream.readableLength;
      excess -= stream.readableLength;
      stream.destroy(new Error('too many responses are unread'));
      // A destroyed stream keeps its data until it is read, which its paused client would never cause.
      while (stream.read(stream.readableLength) !== null);
    }
  }
}

function sizeOf(streams: readonly Readable[]): number {
  return streams.reduce((total, { readableLength }) => total + readableLength, 0);
}
