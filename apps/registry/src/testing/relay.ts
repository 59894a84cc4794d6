import { connect, createServer } from 'node:net';
import type { Socket } from 'node:net';
import type { TestContext } from 'node:test';

/** A TCP relay that can drop its connections to simulate network failures. */
export interface Relay {
  readonly endpoint: string;
  /** Connections made so far. */
  readonly connections: () => number;
  /** Drops open connections and refuses new ones until `restore` is called. */
  cut(): void;
  restore(): void;
  /** Drops open connections but still accepts new ones. */
  breakOpen(): void;
}

/** Starts a relay to a host:port target. It is closed after the test. */
export async function startRelay(t: TestContext, target: string): Promise<Relay> {
  const [host = '', port = ''] = target.split(':');
  const sockets = new Set<Socket>();
  let cut = false;
  let connections = 0;
  const server = createServer((client) => {
    if (cut) return void client.destroy();
    connections += 1;
    const upstream = connect(Number(port), host);
    for (const [one, other] of [
      [client, upstream],
      [upstream, client],
    ] as const) {
      sockets.add(one);
      one.on('error', () => other.destroy());
      one.on('close', () => {
        sockets.delete(one);
        other.destroy();
      });
      one.pipe(other);
    }
  });
  const { promise, resolve } = Promise.withResolvers<void>();
  server.listen(0, '127.0.0.1', resolve);
  await promise;
  const address = server.address();
  if (address === null || typeof address === 'string') throw new Error('the relay has no port');
  const breakOpen = (): void => {
    for (const socket of [...sockets]) socket.destroy();
  };
  t.after(() => {
    server.close();
    breakOpen();
  });
  return {
    endpoint: `http://127.0.0.1:${address.port}`,
    connections: () => connections,
    cut() {
      cut = true;
      breakOpen();
    },
    restore() {
      cut = false;
    },
    breakOpen,
  };
}
