import type { Socket } from 'node:net';
import { Gate, RateQuota } from '@xylem/base';
import { addressGroup } from '@xylem/service';

/** Of all sources together: a tenth of a core, so that strangers take nothing from the sessions of root proxies. */
const HANDSHAKES = { perSecond: 100, burst: 100 } as const;
/** Connections that wait or are served. */
const MAX_CONNECTIONS = 1_024;

interface Visitor {
  readonly socket: Socket;
  readonly enter: () => void;
}

/**
 * Lets in strangers' connections, each source in turn, however many connections it opens. Within one source the newest comes first, so
 * that an honest client behind the address of a flood gets in after some tries. No source is ever locked out.
 */
export class Entrance {
  readonly #rate = new RateQuota(HANDSHAKES, 1);
  readonly #gate = new Gate(MAX_CONNECTIONS);
  readonly #open = new Set<Socket>();
  readonly #waiting = new Map<string, Visitor[]>();
  #timer: NodeJS.Timeout | undefined;

  /** Counts a connection as soon as there is one. `address`: of its other end. */
  arrive(socket: Socket, address: string): void {
    const leave = this.#gate.enter(addressGroup(address), () => socket.destroy());
    this.#open.add(socket);
    socket.once('close', () => {
      leave();
      this.#open.delete(socket);
    });
  }

  /**
   * Calls `enter` when it is the connection's turn.
   *
   * @param address Where its client is.
   */
  wait(socket: Socket, address: string, enter: () => void): void {
    const source = addressGroup(address);
    const line = this.#waiting.get(source) ?? [];
    this.#waiting.set(source, line);
    line.push({ socket, enter });
    this.#admit();
  }

  close(): void {
    clearTimeout(this.#timer);
    for (const socket of this.#open) socket.destroy();
  }

  #admit(): void {
    clearTimeout(this.#timer);
    for (const [source, visitors] of this.#waiting) {
      const present = visitors.filter(({ socket }) => !socket.destroyed);
      const turn = present.length === 0 ? undefined : this.#rate.take('', performance.now());
      if (turn?.kind === 'refused') {
        this.#timer = setTimeout(() => this.#admit(), turn.retryAfterMs);
        return;
      }
      this.#waiting.delete(source);
      const next = present.pop();
      // Behind all others.
      if (present.length > 0) this.#waiting.set(source, present);
      next?.enter();
    }
  }
}
