import { EventEmitter, once } from 'node:events';
import { connect, createServer } from 'node:net';
import type { AddressInfo, Server, Socket } from 'node:net';

type Direction = 'to-server' | 'to-client';

/** A TCP relay on loopback that can lose everything in either direction, and then cut its connections. */
export class LossyRelay extends EventEmitter<{ dropped: [bytes: number] }> {
  drops: Direction | 'both' | undefined;
  readonly #server: Server;
  readonly #sockets = new Map<Socket, Direction>();
  #forgotten = new Set<Socket>();

  constructor(port: number) {
    super();
    this.#server = createServer({ noDelay: true }, (client) => {
      const server = connect({ host: '127.0.0.1', port, noDelay: true });
      this.#copy(client, server, 'to-server');
      this.#copy(server, client, 'to-client');
    });
  }

  async listen(): Promise<string> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening');
    return `127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  /** Closes the open connections. New ones lose nothing. */
  cut(): void {
    for (const socket of this.#sockets.keys()) socket.destroy();
    this.drops = undefined;
  }

  /** Loses everything on the open connections, even their end, as a router does that has lost its NAT table. */
  forget(except?: Direction): void {
    this.#forgotten = new Set([...this.#sockets.keys()].filter((socket) => this.#sockets.get(socket) !== except));
  }

  close(): void {
    this.#server.close();
    this.cut();
  }

  #copy(from: Socket, to: Socket, direction: Direction): void {
    this.#sockets.set(from, direction);
    from.on('error', () => undefined);
    from.on('data', (bytes) =>
      this.drops === direction || this.drops === 'both' || this.#forgotten.has(from)
        ? this.emit('dropped', bytes.length)
        : to.write(bytes),
    );
    from.once('close', () => {
      this.#sockets.delete(from);
      if (!this.#forgotten.has(from)) to.destroySoon();
    });
  }
}
