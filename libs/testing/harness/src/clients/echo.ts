import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { openConnect } from './connect.ts';

const MESSAGE_BYTES = 1_024;
const ECHO_TIMEOUT_MS = 5_000;

/** A long-lived connection to an echo node, used to check that traffic survives faults. */
export class EchoConnection {
  readonly #socket: Socket;
  #bytes = 0;

  private constructor(socket: Socket) {
    this.#socket = socket;
    // The next exchange reports any reset that happens while the connection is idle.
    socket.on('error', () => undefined);
  }

  /** @param headers Headers to send in addition to the authentication header. */
  static async open(
    proxyAddress: string,
    authority: string,
    headers?: Readonly<Record<string, string>>,
  ): Promise<EchoConnection> {
    return new EchoConnection(await openConnect(proxyAddress, authority, headers));
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** Sends `size` bytes and waits for the echo. Rejects if the connection closes or the echo differs. */
  async exchange(size = MESSAGE_BYTES): Promise<void> {
    const message = randomBytes(size);
    this.#socket.write(message);
    const parts: Buffer[] = [];
    let received = 0;
    while (received < message.length) {
      const part: unknown = this.#socket.read();
      if (part instanceof Buffer) {
        parts.push(part);
        received += part.length;
        continue;
      }
      if (this.#socket.readableEnded || this.#socket.destroyed) throw new Error('the connection closed');
      await once(this.#socket, 'readable', { signal: AbortSignal.timeout(ECHO_TIMEOUT_MS) });
    }
    if (!Buffer.concat(parts).equals(message)) throw new Error('the echo differs from what was sent');
    this.#bytes += message.length;
  }

  /** Closes the connection immediately. */
  close(): void {
    this.#socket.destroy();
  }

  /** Closes gracefully by sending a FIN and waiting for the node's FIN. Rejects on a reset. */
  async end(): Promise<void> {
    const ended = once(this.#socket, 'end', { signal: AbortSignal.timeout(ECHO_TIMEOUT_MS) });
    this.#socket.end();
    this.#socket.resume();
    await ended;
    this.#socket.destroy();
  }
}
