import type { Server, Socket } from 'node:net';
import { formatHostPort, parseHostPort } from './host-port.ts';

/**
 * Starts listening and resolves with the bound port. On failure, the error names the configuration key, the address
 * and the remedy.
 *
 * @param onAcceptFailed Called when accepting a connection fails, for example for lack of file descriptors. The server
 *   keeps listening.
 */
export function bindServer(
  server: Server,
  address: string,
  key: string,
  onAcceptFailed: (detail: string) => void,
  reusePort = false,
): Promise<number> {
  const parsed = parseHostPort(address);
  if (parsed === undefined) return Promise.reject(new Error(`${key}: ${JSON.stringify(address)} is not host:port`));
  return new Promise((resolve, reject) => {
    const failed = (error: NodeJS.ErrnoException): void =>
      reject(new Error(`${key}: ${remedy(error, address)}`, { cause: error }));
    server.once('error', failed);
    server.listen({ host: parsed.host, port: parsed.port, backlog: 1_024, reusePort }, () => {
      server.off('error', failed);
      server.on('error', (error) => onAcceptFailed(error.message));
      const bound = server.address();
      resolve(typeof bound === 'object' && bound !== null ? bound.port : parsed.port);
    });
  });
}

function remedy(error: NodeJS.ErrnoException, address: string): string {
  switch (error.code) {
    case 'EADDRINUSE':
      return `${address} is taken by another process; stop it or choose another port`;
    case 'EACCES':
      return `permission denied to listen on ${address}; choose a port above 1023`;
    case 'EADDRNOTAVAIL':
      return `${address} is not an address of this machine`;
    default:
      return `cannot listen on ${address}: ${error.message}`;
  }
}

/** Returns the socket's remote address as host:port, or `unknown` if the socket has closed. */
export function formatRemoteAddress(socket: Socket): string {
  const { remoteAddress, remotePort } = socket;
  return remoteAddress === undefined || remotePort === undefined
    ? 'unknown'
    : formatHostPort({ host: remoteAddress, port: remotePort });
}

/** Returns a unique key for an open TCP connection. A TLS socket has the same key as its underlying socket. */
export function connectionKey({ remoteAddress, remotePort, localAddress, localPort }: Socket): string {
  return `${remoteAddress} ${remotePort} ${localAddress} ${localPort}`;
}
