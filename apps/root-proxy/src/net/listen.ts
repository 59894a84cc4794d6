import { createServer } from 'node:net';
import type { Server } from 'node:net';
import { bind, parseHostPort, formatHostPort } from '@xylem/net';
import { addressGroup } from '@xylem/service';

/** As `bind`, for several servers at one port. The kernel gives each connection to one of them. */
export async function bindAll(
  servers: readonly Server[],
  address: string,
  key: string,
  onAcceptFailed: (detail: string) => void,
): Promise<number> {
  const { host = '', port: wanted = 0 } = parseHostPort(address) ?? {};
  const isShared = servers.length > 1;
  if (isShared && wanted !== 0) {
    // Another process of this user could share the port unnoticed, but not with a socket that shares with none.
    const alone = createServer();
    await bind(alone, address, key, onAcceptFailed);
    stopListening(alone);
  }
  let [at, port] = [address, wanted];
  for (const server of servers) {
    port = await bind(server, at, key, onAcceptFailed, isShared);
    at = formatHostPort({ host, port });
  }
  return port;
}

/** Stops accepting; resolves when the port is free again. Open connections are left alone. */
export function stopListening(server: Server): void {
  if (server.listening) server.close();
}

/** The address in a `host:port` that one of the above made. */
export function extractHost(source: string): string {
  return source.replace(/:\d+$/, '').replace(/^\[(.*)\]$/, '$1');
}

/** What bounds for each client count by. @param source host:port */
export function clientNetworkKey(source: string): string {
  return addressGroup(extractHost(source));
}

/** 127.0.0.0/8, ::1, and the former in its IPv6-mapped form, as Node writes them. */
export function isLoopback(address: string): boolean {
  return address === '::1' || /^(?:::ffff:)?127\.\d{1,3}\.\d{1,3}\.\d{1,3}$/.test(address);
}
