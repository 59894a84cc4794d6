import { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { TLSSocket } from 'node:tls';
import type { ResetReason } from './outcome.ts';
import { resetOnExit } from './reset-on-exit.ts';
import { MOST_WAITING_BYTES } from './side.ts';
import type { Side, SideListener } from './side.ts';

/** A reset throws away what the kernel has not sent yet, so it waits this long for a reader that is slow. */
const RESET_PATIENCE_MS = 1_000;
/** After a far end's FIN its last words have this long to reach the other end, before a failed write resets that. */
const LINGER_MS = 2_000;

/** The user's or the node's socket. Made with `allowHalfOpen: true`, and not read from before. */
export class SocketSide implements Side {
  readonly #socket: Duplex;
  readonly #tcp: Socket | undefined;
  #listener: SideListener | undefined;
  /** Why writing failed. What the far end had sent before is still read. */
  #writeFailure: string | undefined;
  #lingering: NodeJS.Timeout | undefined;
  #hasLingered = false;

  /** @param tcp Where a reset is made, when `socket` is TLS on top of it. Default: `socket`, if it is TCP. */
  constructor(socket: Duplex, tcp?: Socket) {
    this.#socket = socket;
    this.#tcp = tcp ?? (socket instanceof Socket && !(socket instanceof TLSSocket) ? socket : undefined);
  }

  start(listener: SideListener): void {
    this.#listener = listener;
    const socket = this.#socket;
    if (socket instanceof Socket) socket.setNoDelay(true);
    if (this.#tcp === socket) this.#keepReadingAfterFailedWrites(this.#tcp);
    if (this.#tcp !== undefined) resetOnExit(this.#tcp, socket);
    socket.on('data', (piece: Buffer) => this.#listener?.read(piece));
    socket.on('end', () => this.#ended());
    socket.on('drain', () => this.#listener?.drained());
    socket.on('finish', () => this.#listener?.flushed());
    socket.on('error', (error) => this.#lost(error.message));
    socket.on('close', () => {
      clearTimeout(this.#lingering);
      if (!socket.readableEnded || !socket.writableFinished) this.#lost('the socket was closed');
    });
    if (socket.destroyed) queueMicrotask(() => this.#lost('the socket was closed'));
    // A socket that ended with nothing to read before it came here has said so already, and will not again.
    else if (socket.readableEnded) queueMicrotask(() => this.#ended());
    else socket.resume();
  }

  write(pieces: readonly Buffer[]): boolean {
    const socket = this.#socket;
    const [only] = pieces;
    if (pieces.length === 1) {
      socket.write(only);
    } else {
      socket.cork();
      for (const piece of pieces) socket.write(piece);
      socket.uncork();
    }
    return socket.writableLength <= MOST_WAITING_BYTES;
  }

  end(): void {
    this.#socket.end();
  }

  reset(): void {
    this.#listener = undefined;
    const socket = this.#socket;
    socket.on('error', ignore);
    if (socket.destroyed) return;
    // Reads on, so that a far end that writes before it reads gets to what waits for it.
    socket.resume();
    const reset = (): void => {
      // Without an error the other half of a pair of streams sees an end in order.
      if (this.#tcp === undefined) socket.destroy(new Error('reset'));
      else resetSocket(socket, this.#tcp);
    };
    const late = setTimeout(reset, RESET_PATIENCE_MS);
    socket.once('close', () => clearTimeout(late));
    if (!socket.writableEnded) socket.write(NOTHING, reset);
    else if (!socket.writableFinished) socket.once('finish', reset);
    else reset();
  }

  pause(): void {
    this.#socket.pause();
  }

  resume(): void {
    this.#socket.resume();
  }

  #ended(): void {
    if (this.#writeFailure !== undefined) return this.#lost(this.#writeFailure);
    const socket = this.#socket;
    if (socket instanceof Socket && socket.writable) this.#lingering = setTimeout(() => this.#lingered(), LINGER_MS);
    this.#listener?.ended();
  }

  /** Node reads no more after a FIN, so only a write shows that the far end has gone. An empty one sends nothing. */
  #lingered(): void {
    this.#hasLingered = true;
    if (this.#writeFailure !== undefined) this.#lost(this.#writeFailure);
    else if (this.#socket.writable) this.#socket.write(NOTHING);
  }

  #lost(detail: string, reason: ResetReason = 'peer-reset'): void {
    const listener = this.#listener;
    if (listener === undefined) return;
    this.#listener = undefined;
    this.#socket.destroy();
    listener.lost(reason, detail);
  }

  /**
   * A far end that answers and closes before it has read everything (HTTP 413) makes writing fail. Node would then throw its
   * answer away unread, together with the socket.
   */
  #keepReadingAfterFailedWrites(socket: Socket): void {
    const write = socket._write.bind(socket);
    const writev = socket._writev?.bind(socket);
    const survive =
      (done: (error?: Error | null) => void) =>
      (error?: Error | null): void => {
        if (error) this.#writeFailure ??= error.message;
        done(this.#hasLingered ? error : null);
      };
    socket._write = (chunk, encoding, done) => {
      if (this.#writeFailure === undefined) write(chunk, encoding, survive(done));
      else done();
    };
    if (writev === undefined) return;
    socket._writev = (chunks, done) => {
      if (this.#writeFailure === undefined) writev(chunks, survive(done));
      else done();
    };
  }
}

/**
 * Ends a connection by a reset, now, and throws away what it still has to send.
 *
 * @param tcp Where the reset is made, when `socket` is TLS on top of it.
 */
export function resetSocket(socket: Duplex, tcp: Socket | undefined): void {
  // Node answers EINVAL to a reset while the kernel shuts down, and never closes the descriptor. By then the kernel has every byte.
  const shuttingDown = socket.writableEnded && !socket.writableFinished && socket.writableLength === 0;
  // A socket file knows no reset, and has no such address.
  if (!shuttingDown && tcp?.destroyed === false && tcp.localAddress !== undefined) tcp.resetAndDestroy();
  socket.destroy();
}

const NOTHING = Buffer.alloc(0);

function ignore(): void {
  // The socket's end is seen through 'close'.
}
