import type { HttpBody } from '../types.ts';

/** Servers take 64 KiB of a body before they acknowledge it, by default. A refused request rarely has sent more. */
const MAX_REPLAY_BYTES = 262_144;

/** Keeps the start of a request body, so that a request that the server did not process can be sent again. */
export class ReplayableBody implements HttpBody {
  readonly trailers: HttpBody['trailers'];
  readonly #source: AsyncIterator<Buffer>;
  /** Every read so far, including one that is pending. Undefined once the body can no longer be replayed. */
  #reads: Promise<IteratorResult<Buffer>>[] | undefined = [];
  #readers = 0;

  constructor({ chunks, trailers }: HttpBody) {
    this.#source = chunks[Symbol.asyncIterator]();
    this.trailers = trailers;
  }

  get isReplayable(): boolean {
    return this.#reads !== undefined;
  }

  /** Reads the body from its start. */
  get chunks(): AsyncIterable<Buffer> {
    return this.#read([...(this.#reads ?? [])], this.#readers);
  }

  /** Stops the current reader, which must take nothing more from the source. */
  rewind(): void {
    this.#readers += 1;
  }

  /** Frees the copy. */
  commit(): void {
    this.#reads = undefined;
  }

  async *#read(replayed: Promise<IteratorResult<Buffer>>[], reader: number): AsyncGenerator<Buffer> {
    for (let bytes = 0; reader === this.#readers;) {
      if (bytes > MAX_REPLAY_BYTES) this.commit();
      const next = await (replayed.shift() ?? this.#readSource());
      if (next.done === true) return;
      bytes += next.value.length;
      yield next.value;
    }
    throw new Error('the request was sent again on another connection');
  }

  #readSource(): Promise<IteratorResult<Buffer>> {
    const read = this.#source.next();
    this.#reads?.push(read);
    return read;
  }
}
