/** Finds the account that owns a loopback socket, from Linux's socket tables. */
import { isIPv6 } from 'node:net';
import type { Socket } from 'node:net';
import { findSockets, formatSocketTableAddress } from '@xylem/connection';
import type { SocketRow } from '@xylem/connection';

/** Returned instead of a uid if the program has closed the socket, so that Linux no longer records its owner. */
export const CLOSED = -1;

/** Returns the uid that owns the other end of a loopback connection, or CLOSED. */
export async function tcpOwner(socket: Socket): Promise<number> {
  const { localAddress = '', localPort = 0, remoteAddress, remotePort = 0 } = socket;
  if (remoteAddress === undefined) return CLOSED;
  // Read the table twice, because the kernel can skip a row if the table changes during a read.
  for (const table of ['tcp', 'tcp6', 'tcp', 'tcp6'] as const) {
    if (table === 'tcp' && isIPv6(remoteAddress)) continue;
    const prefix = table === 'tcp' || isIPv6(remoteAddress) ? '' : '::ffff:';
    const pair = `${formatSocketTableAddress(prefix + remoteAddress, remotePort)} ${formatSocketTableAddress(prefix + localAddress, localPort)}`;
    const [row] = await findSockets(table, pair, 'first');
    if (row !== undefined) return ownerOf(row);
  }
  return CLOSED;
}

/** The uids of all UDP sockets that can send from this address and port; [CLOSED] if there is none. */
export async function udpOwners(address: string, port: number): Promise<readonly number[]> {
  const hosts = isIPv6(address) ? [address, '::'] : [address, '0.0.0.0', `::ffff:${address}`, '::ffff:0.0.0.0', '::'];
  const bound = hosts.map((host) => formatSocketTableAddress(host, port));
  const portText = formatSocketTableAddress(address, port).slice(-':0000'.length);
  const tables = await Promise.all([findSockets('udp', portText, 'all'), findSockets('udp6', portText, 'all')]);
  const rows = tables.flat().filter(({ local }) => bound.includes(local));
  return rows.length === 0 ? [CLOSED] : rows.map(ownerOf);
}

/** Returns a socket's owner, or CLOSED if it has no process. The table lists such a socket as owned by root. */
function ownerOf({ uid, hasProcess }: SocketRow): number {
  return hasProcess ? uid : CLOSED;
}
