import type { Server, Socket } from 'node:net';
import { describeSystemError } from './file-descriptors.ts';
import { formatHostPort, parseHostPort } from './host-port.ts';
import { canonicalIp } from './ip-address.ts';

/**
 * Starts listening and resolves with the bound port. On failure, the error names the configuration key, the address
 * and the remedy. `[::]` accepts both IPv6 and IPv4, or only IPv4 on a machine whose kernel has no IPv6.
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
    const options = { ...parsed, backlog: 1_024, reusePort };
    const failed = (error: NodeJS.ErrnoException): void => {
      if (error.code !== 'EAFNOSUPPORT' || canonicalIp(options.host) !== '::')
        return reject(new Error(`${key}: ${remedy(error, address)}`, { cause: error }));
      options.host = '0.0.0.0';
      server.listen(options);
    };
    server.on('error', failed);
    server.listen(options, () => {
      server.off('error', failed);
      server.on('error', (error) => onAcceptFailed(describeSystemError(error)));
      const bound = server.address();
      resolve(typeof bound === 'object' && bound !== null ? bound.port : parsed.port);
    });
  });
}

function remedy(error: NodeJS.ErrnoException, address: string): string {
  switch (error.code) {
    case 'EADDRINUSE':
      return `${address} is taken by another process; stop it or choose another port`;
    case 'EAFNOSUPPORT':
      return `cannot listen on ${address}: IPv6 is disabled on this machine; choose an IPv4 address`;
    case 'EACCES':
      return `permission denied to listen on ${address}; choose a port above 1023`;
    case 'EADDRNOTAVAIL':
      return `${address} is not an address of this machine`;
    default:
      return `cannot listen on ${address}: ${describeSystemError(error)}`;
  }
}

/** Returns the socket's remote address as host:port, or `unknown` if the socket has closed. */
export function formatRemoteAddress({ remoteAddress, remotePort }: Socket): string {
  return formatSocketAddress(remoteAddress, remotePort);
}

/** Returns the socket's local address as host:port, or `unknown` if the socket has closed. */
export function formatLocalAddress({ localAddress, localPort }: Socket): string {
  return formatSocketAddress(localAddress, localPort);
}

function formatSocketAddress(host: string | undefined, port: number | undefined): string {
  return host === undefined || port === undefined ? 'unknown' : formatHostPort({ host: canonicalIp(host), port });
}

/** Returns a unique key for an open TCP connection. A TLS socket has the same key as its underlying socket. */
export function connectionKey({ remoteAddress, remotePort, localAddress, localPort }: Socket): string {
  return `${remoteAddress} ${remotePort} ${localAddress} ${localPort}`;
}
