import type { Duplex } from 'node:stream';
import type { PooledBuffer } from '../buffer-pool.ts';
import { Connection } from '../connection.ts';
import type { ResetReason } from '../outcome.ts';
import type { ReadThrottleFactory } from '../read-throttle.ts';
import { SocketEndpoint } from '../socket-endpoint.ts';

/** Time allowed for the endpoints to close their sockets after the relay has stopped. */
const CLOSE_TIMEOUT_MS = 5_000;

export interface CiphertextRelayOptions {
  /** The user who owns the connection. Stalled connections are counted per user. */
  readonly owner: string;
  readonly throttle: ReadThrottleFactory;
  /** Called when the relay is evicted because a peer does not read. The caller must call `stop`. */
  readonly onOverloaded: (detail: string) => void;
}

/**
 * Copies the ciphertext of a sealed lane between two sockets. This is a root proxy's whole data path for sealed lanes.
 * Nothing parses or retains the bytes, so a pooled buffer is free again as soon as its write completes.
 */
export class CiphertextRelay {
  /** Resolves when both directions have ended or either socket has failed. */
  readonly closed: Promise<unknown>;
  readonly #ends: readonly RelayEnd[];

  constructor(user: Duplex, agent: Duplex, { owner, throttle, onOverloaded }: CiphertextRelayOptions) {
    const ends = [new RelayEnd(user, onOverloaded), new RelayEnd(agent, onOverloaded)] as const;
    const connection = new Connection(...ends, throttle);
    connection.owner = owner;
    this.#ends = ends;
    this.closed = connection.closed;
  }

  /**
   * Stops forwarding in both directions, and does not propagate a socket close either. An endpoint tries to resume when
   * its socket closes, so it must first receive the reason for the stop on its control lane.
   */
  stop(): void {
    for (const end of this.#ends) end.stop();
  }
}

class RelayEnd extends SocketEndpoint {
  readonly #socket: Duplex;
  readonly #onOverloaded: (detail: string) => void;
  #isStopped = false;

  constructor(socket: Duplex, onOverloaded: (detail: string) => void) {
    super(socket);
    this.#socket = socket;
    this.#onOverloaded = onOverloaded;
  }

  stop(): void {
    const socket = this.#socket;
    if (this.#isStopped || socket.destroyed) return;
    this.#isStopped = true;
    if (socket.readableEnded) return void socket.destroy();
    const late = setTimeout(() => socket.destroy(), CLOSE_TIMEOUT_MS).unref();
    socket.once('close', () => clearTimeout(late));
    socket.once('end', () => socket.destroy());
    socket.resume();
  }

  override write(pieces: readonly Buffer[], bytes?: number, pooled?: PooledBuffer): boolean {
    return this.#isStopped || super.write(pieces, bytes, pooled);
  }

  override end(): void {
    if (!this.#isStopped) super.end();
  }

  override reset(reason?: ResetReason, detail = ''): void {
    if (reason === 'overloaded') this.#onOverloaded(detail);
    if (!this.#isStopped) super.reset();
  }
}
