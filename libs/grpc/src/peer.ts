import type { Duplex } from 'node:stream';

export function addressOf(connection: Duplex, fallback: string): string {
  if (!('remoteAddress' in connection) || typeof connection.remoteAddress !== 'string') return fallback;
  const host = connection.remoteAddress.includes(':') ? `[${connection.remoteAddress}]` : connection.remoteAddress;
  return 'remotePort' in connection && typeof connection.remotePort === 'number'
    ? `${host}:${connection.remotePort}`
    : host;
}
