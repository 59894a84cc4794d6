import { once } from 'node:events';
import { createServer } from 'node:net';
import { freeAddress } from '@xylem/testkit';

const LOOPBACK = '127.0.0.1';

/**
 * Allocates loopback ports, using the preferred port if it is free and any free port otherwise. An allocator never
 * returns the same port twice, even if nothing is listening on it yet.
 */
export class PortAllocator {
  readonly #taken = new Set<number>();
  readonly #preferDefaults: boolean;

  /** @param preferDefaults If false, preferred ports are ignored so that concurrent deployments do not collide. */
  constructor(preferDefaults: boolean) {
    this.#preferDefaults = preferDefaults;
  }

  /** Returns an unused address as host:port. */
  async address(preferred: number): Promise<string> {
    if (this.#preferDefaults && !this.#taken.has(preferred) && (await isFree(preferred))) {
      this.#taken.add(preferred);
      return `${LOOPBACK}:${preferred}`;
    }
    return freeAddress();
  }
}

async function isFree(port: number): Promise<boolean> {
  const server = createServer();
  try {
    server.listen({ port, host: LOOPBACK, exclusive: true });
    await once(server, 'listening');
    return true;
  } catch {
    return false;
  } finally {
    server.close();
  }
}
