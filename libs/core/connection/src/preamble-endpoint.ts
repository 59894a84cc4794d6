import type { PooledBuffer } from './buffer-pool.ts';
import type { ResetReason } from './outcome.ts';
import type { Endpoint, EndpointListener } from './endpoint.ts';

const LENGTH_BYTES = 4;
const MAX_PREAMBLE_BYTES = 65_536;

/** An endpoint that consumes a preamble (a 4-byte big-endian length, then that many bytes) and forwards the rest. */
export class PreambleEndpoint implements Endpoint {
  readonly #endpoint: Endpoint;
  readonly #take: (head: Buffer) => string | undefined;
  #listener: EndpointListener | undefined;
  /** The preamble bytes received so far, or undefined once the preamble has been accepted. */
  #preamble: Buffer | undefined = Buffer.alloc(0);

  /** @param take Validates the preamble. Returns the reason to reject the connection, or undefined to accept it. */
  constructor(endpoint: Endpoint, take: (head: Buffer) => string | undefined) {
    this.#endpoint = endpoint;
    this.#take = take;
  }

  start(listener: EndpointListener): void {
    this.#listener = listener;
    this.#endpoint.start({
      read: (piece) =>
        this.#preamble === undefined ? listener.read(piece) : this.#readPreamble(this.#preamble, piece),
      ended: () => listener.ended(),
      drained: () => listener.drained(),
      flushed: () => listener.flushed(),
      confirmed: (bytes, hasEnd) => listener.confirmed(bytes, hasEnd),
      lost: (reason, detail) => listener.lost(reason, detail),
    });
  }

  write(pieces: readonly Buffer[], bytes: number, pooled?: PooledBuffer): boolean {
    return this.#endpoint.write(pieces, bytes, pooled);
  }

  get stallGraceMs(): number {
    return this.#endpoint.stallGraceMs ?? 0;
  }

  end(): void {
    this.#endpoint.end();
  }

  reset(reason: ResetReason, detail: string): void {
    this.#endpoint.reset(reason, detail);
  }

  pause(): void {
    this.#endpoint.pause();
  }

  resume(): void {
    this.#endpoint.resume();
  }

  #readPreamble(before: Buffer, piece: Buffer): void {
    const head = Buffer.concat([before, piece]);
    this.#preamble = head;
    if (head.length < LENGTH_BYTES) return;
    const end = LENGTH_BYTES + head.readUInt32BE(0);
    if (end > MAX_PREAMBLE_BYTES) return this.#refuse('the connection preamble is too long');
    if (head.length < end) return;
    const problem = this.#take(head.subarray(LENGTH_BYTES, end));
    if (problem !== undefined) return this.#refuse(problem);
    this.#preamble = undefined;
    if (head.length > end) this.#listener?.read(head.subarray(end));
  }

  #refuse(detail: string): void {
    this.#endpoint.reset('denied', detail);
    this.#listener?.lost('denied', detail);
  }
}
