import { Duplex } from 'node:stream';

/**
 * Like Node's `duplexPair`, except that a destroyed side frees the data that it has not delivered. Node's keeps it for
 * as long as the other side is reachable, so a client that stopped reading would hold a megabyte per reset connection.
 */
export function createDuplexPair(): [Duplex, Duplex] {
  const first = new PairSide(() => second);
  const second: PairSide = new PairSide(() => first);
  return [first, second];
}

class PairSide extends Duplex {
  readonly #other: () => PairSide;
  /** Completes the write whose data the other side has yet to read. */
  #pendingWrite: (() => void) | undefined;

  constructor(other: () => PairSide) {
    super();
    this.#other = other;
  }

  override _read(): void {
    this.#other().#completeWrite();
  }

  override _write(chunk: Buffer, _encoding: string, done: () => void): void {
    if (chunk.length === 0) return process.nextTick(done);
    this.#other().push(chunk);
    this.#pendingWrite = done;
  }

  override _final(done: () => void): void {
    this.#other().once('end', done).push(null);
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    const other = this.#other();
    process.nextTick(() => {
      // A stream discards its queue only once no write is in progress.
      this.#completeWrite();
      if (error !== null) other.destroy();
      else if (!other.destroyed) other.push(null);
    });
    done(error);
  }

  #completeWrite(): void {
    const done = this.#pendingWrite;
    this.#pendingWrite = undefined;
    done?.();
  }
}
