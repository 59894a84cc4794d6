import type { carry } from '@xylem/wire';
import type { PooledBuffer } from './buffer-pool.ts';
import type { ResetReason } from './outcome.ts';

/** Bytes buffered at an endpoint before the opposite one is paused. This bounds the memory used per direction. */
export const MAX_BUFFERED_BYTES = 1_048_576;

/** One of the two endpoints that a connection joins, such as a socket, a lane or a gRPC stream. */
export interface Endpoint {
  /** Starts reading. Called once per connection. */
  start(listener: EndpointListener): void;
  /**
   * Writes chunks totalling `bytes`. Returns false if the buffer is full; the caller must then wait for `drained`.
   *
   * @param pooled The buffer whose whole contents are `pieces`. The endpoint takes over one reference. It may release
   *   the reference once nothing uses the bytes any more, or ignore it and keep the bytes for as long as it likes.
   */
  write(pieces: readonly Buffer[], bytes: number, pooled?: PooledBuffer): boolean;
  /** How long the current wait for `drained` may last before the connection counts as stalled. The default is 0. */
  readonly stallGraceMs?: number;
  /** Half-closes the endpoint after flushing all writes. Reading continues. */
  end(): void;
  /** Aborts both directions. A peer that is still reading receives the data written so far, then a reset. */
  reset(reason: ResetReason, detail: string): void;
  pause(): void;
  resume(): void;
  /** Forwards an acknowledgement received from the opposite endpoint. Only lanes carry acknowledgements. */
  confirm?(bytes: number, hasEnd: boolean): void;
  /** Asks the peer to send no new requests on this connection. Only lanes carry this message. */
  retire?(): void;
}

export interface EndpointListener {
  /** Called with received bytes. They are borrowed, so the listener must copy them before it does any I/O or returns. */
  read(piece: Buffer): void;
  /** Called when the peer has signalled end of stream. */
  ended(): void;
  /** Called when the endpoint can accept writes again. */
  drained(): void;
  /** Called when all writes and the end of stream have reached the kernel or, for a lane, were acknowledged. */
  flushed(): void;
  /** Called on lanes when the remote end acknowledges `bytes` in total and, if `hasEnd`, the end of stream. */
  confirmed(bytes: number, hasEnd: boolean): void;
  /**
   * Called for each control message on the control lane of a sealed lane. If the listener does not implement this
   * method, such a message is a protocol error.
   */
  sealedControl?(message: carry.SealedControl): void;
  /** Called on lanes when the remote end asks that the connection get no new requests. */
  retired?(): void;
  /** Called when the endpoint fails or is reset. No further events follow. */
  lost(reason: ResetReason, detail: string): void;
}
