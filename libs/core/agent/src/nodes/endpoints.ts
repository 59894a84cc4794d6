import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { SocketEndpoint } from '@xylem/connection';
import type { Endpoint, EndpointListener, PooledBuffer, ResetReason } from '@xylem/connection';
import type { SocketParker } from '@xylem/net/node-internals';

const SSH_GREETING = Buffer.from('SSH-');

/**
 * The endpoint for a node's socket. It detects an SSH server by its greeting (RFC 4253, 4.2). The socket can be parked
 * for a handover.
 */
export class NodeEndpoint extends SocketEndpoint {
  isSsh = false;
  /** Called before the greeting of an SSH server is passed on. */
  onSsh: (() => void) | undefined;
  onReset: ((reason: ResetReason, detail: string) => void) | undefined;
  readonly #socket: Socket;
  readonly #hasGreeted: boolean;
  /**
   * Recent writes, including all that the socket has not completed. For a completed write, only `length` is still
   * valid.
   */
  readonly #writes: { readonly bytes: Buffer; readonly length: number }[] = [];
  #writesBytes = 0;
  #acceptsEarlyData = true;
  #earlyBytes = 0;
  #onRepeated: (() => void) | undefined;

  /** @param hasGreeted Whether a previous process has read the node's first bytes. */
  constructor(socket: Socket, hasGreeted = false) {
    super(socket);
    this.#socket = socket;
    this.#hasGreeted = hasGreeted;
  }

  /** For inspection only. Data must pass through this endpoint. */
  get socket(): Socket {
    return this.#socket;
  }

  /** Whether both directions have ended cleanly. */
  get isFinished(): boolean {
    return this.#socket.readableEnded && this.#socket.writableFinished && !this.hasFailed;
  }

  /** Whether the socket is open and nothing has been written yet. */
  get acceptsEarlyData(): boolean {
    return this.#acceptsEarlyData && this.#socket.writable;
  }

  /**
   * The number of early data bytes that were written to the node, but that the client has not yet repeated as payload.
   */
  get earlyBytes(): number {
    return this.#earlyBytes;
  }

  /**
   * Writes early data to the node. When the client repeats these bytes as payload, `write` skips them and calls
   * `onRepeated`.
   */
  writeEarlyData(payload: Buffer, onRepeated: () => void): void {
    this.write([payload], payload.length);
    this.#earlyBytes = payload.length;
    this.#onRepeated = onRepeated;
  }

  override reset(reason: ResetReason = 'peer-reset', detail = ''): void {
    this.onReset?.(reason, detail);
    this.#acceptsEarlyData = false;
    super.reset();
  }

  override write(pieces: readonly Buffer[], bytes: number, pooled?: PooledBuffer): boolean {
    this.#acceptsEarlyData = false;
    if (this.#earlyBytes > 0) return this.#skipEarlyBytes(pieces, bytes, pooled);
    const hasRoom = super.write(pieces, bytes, pooled);
    const pendingBytes = this.#socket.writableLength;
    if (pendingBytes === 0) {
      this.#writes.length = this.#writesBytes = 0;
      return hasRoom;
    }
    for (const piece of pieces) this.#writes.push({ bytes: piece, length: piece.length });
    this.#writesBytes += bytes;
    this.#forgetCompleted();
    return hasRoom;
  }

  /** Delivers the data that Node.js has buffered from the socket while reading was paused. */
  deliverBuffered(): void {
    while (this.#socket.readableLength > 0 && this.#socket.read() !== null);
  }

  /**
   * Parks the socket, and returns its key and the bytes that have not reached the kernel. Returns undefined if the
   * socket cannot be parked.
   */
  park(parker: SocketParker): { readonly key: number; readonly unwritten: readonly Buffer[] } | undefined {
    if (this.hasFailed || this.#socket.readableLength > 0) return undefined;
    this.#forgetCompleted();
    const pending = Buffer.concat(this.#writes.map(({ bytes }) => bytes));
    const parked = parker.park(this.#socket);
    if (parked === undefined || parked.unwrittenBytes > pending.length) return undefined;
    return { key: parked.key, unwritten: [pending.subarray(pending.length - parked.unwrittenBytes)] };
  }

  #skipEarlyBytes(pieces: readonly Buffer[], bytes: number, pooled?: PooledBuffer): boolean {
    const skipped = Math.min(bytes, this.#earlyBytes);
    const rest = skipped < bytes ? Buffer.concat(pieces).subarray(skipped) : undefined;
    pooled?.release();
    this.#earlyBytes -= skipped;
    this.#onRepeated?.();
    return rest === undefined || this.write([rest], rest.length);
  }

  #forgetCompleted(): void {
    const pendingBytes = this.#socket.writableLength;
    for (
      let [first] = this.#writes;
      first && this.#writesBytes - first.length >= pendingBytes;
      [first] = this.#writes
    ) {
      this.#writesBytes -= first.length;
      this.#writes.shift();
    }
  }

  override start(listener: EndpointListener): void {
    if (this.#hasGreeted) return super.start(listener);
    const observing: EndpointListener = {
      ...listener,
      read: (piece) => {
        this.isSsh = piece.subarray(0, SSH_GREETING.length).equals(SSH_GREETING);
        observing.read = (next) => listener.read(next);
        if (this.isSsh) this.onSsh?.();
        listener.read(piece);
      },
    };
    super.start(observing);
  }
}

/** A session whose protocol the agent terminates. It can report the reason for closing in the client's own protocol. */
export class InterruptibleEndpoint extends SocketEndpoint {
  /** Stops serving the client at once, and sends it the reason. */
  readonly interrupt: (detail: string) => void;

  constructor(stream: Duplex, interrupt: (detail: string) => void) {
    super(stream);
    this.interrupt = interrupt;
  }

  /**
   * A `denied` reset means that a root proxy noticed the end of access first, so interrupt the session's work as well.
   */
  override reset(reason?: ResetReason, detail = ''): void {
    if (reason === 'denied') this.interrupt(detail);
    super.reset();
  }
}

/** A placeholder for the node of a grant-only dial. It discards payload, and ends when its peer ends. */
export class GrantOnlyEndpoint implements Endpoint {
  #listener: EndpointListener | undefined;

  start(listener: EndpointListener): void {
    this.#listener = listener;
  }

  write(): boolean {
    return true;
  }

  end(): void {
    queueMicrotask(() => {
      this.#listener?.ended();
      this.#listener?.flushed();
    });
  }

  reset(): void {
    this.#listener = undefined;
  }

  pause(): void {
    // There is nothing to read.
  }

  resume(): void {
    // There is nothing to read.
  }
}
