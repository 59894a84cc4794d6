import type { Socket } from 'node:net';
import { PreAuthLimiter, RateQuota } from '@xylem/base';
import { addressLimitKey } from '@xylem/service';

/**
 * Global rate limit on TLS handshakes. It caps them at about 10 % of a CPU, so that a flood cannot starve root proxy
 * sessions.
 */
const HANDSHAKES = { perSecond: 100, burst: 100 } as const;
/** Limit on queued and active connections combined. */
const MAX_CONNECTIONS = 1_024;

interface PendingConnection {
  readonly socket: Socket;
  readonly enter: () => void;
}

/**
 * Admits unauthenticated connections round-robin by source, so that no source is ever locked out. Within a source the
 * newest connection goes first, so that a legitimate client can succeed by retrying even if a flood comes from the same
 * address.
 */
export class FairAcceptor {
  readonly #rate = new RateQuota(HANDSHAKES, 1);
  readonly #limiter = new PreAuthLimiter(MAX_CONNECTIONS);
  readonly #open = new Set<Socket>();
  readonly #waiting = new Map<string, PendingConnection[]>();
  #timer: NodeJS.Timeout | undefined;

  /** Counts a new connection from the remote `address` against the connection limit. */
  arrive(socket: Socket, address: string): void {
    const leave = this.#limiter.acquire(addressLimitKey(address), () => socket.destroy());
    this.#open.add(socket);
    socket.once('close', () => {
      leave();
      this.#open.delete(socket);
    });
  }

  /**
   * Queues a connection and calls `enter` when it is admitted.
   *
   * @param address The client IP address.
   */
  wait(socket: Socket, address: string, enter: () => void): void {
    const source = addressLimitKey(address);
    this.#waiting.getOrInsert(source, []).push({ socket, enter });
    this.#admit();
  }

  close(): void {
    clearTimeout(this.#timer);
    for (const socket of this.#open) socket.destroy();
  }

  #admit(): void {
    clearTimeout(this.#timer);
    for (const [source, queue] of this.#waiting) {
      const present = queue.filter(({ socket }) => !socket.destroyed);
      const permit = present.length === 0 ? undefined : this.#rate.take('', performance.now());
      if (permit?.kind === 'refused') {
        this.#timer = setTimeout(() => this.#admit(), permit.retryAfterMs);
        return;
      }
      this.#waiting.delete(source);
      const next = present.pop();
      // Move this source to the back of the queue.
      if (present.length > 0) this.#waiting.set(source, present);
      next?.enter();
    }
  }
}
