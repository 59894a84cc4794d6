import { createServer } from 'node:net';
import type { Server } from 'node:net';
import { bindServer, parseHostPort, formatHostPort } from '@xylem/net';

/** Binds several servers to one port. The kernel distributes connections among them. */
export async function bindAll(
  servers: readonly Server[],
  address: string,
  key: string,
  onAcceptFailed: (detail: string) => void,
): Promise<number> {
  const { host = '', port: wanted = 0 } = parseHostPort(address) ?? {};
  const isShared = servers.length > 1;
  if (isShared && wanted !== 0) {
    // Bind exclusively first, to detect another process of the same user that already shares the port.
    const probe = createServer();
    await bindServer(probe, address, key, onAcceptFailed);
    stopListening(probe);
  }
  let [at, port] = [address, wanted];
  for (const server of servers) {
    port = await bindServer(server, at, key, onAcceptFailed, isShared);
    at = formatHostPort({ host, port });
  }
  return port;
}

/** Stops accepting connections. Established connections stay open. */
export function stopListening(server: Server): void {
  if (server.listening) server.close();
}
