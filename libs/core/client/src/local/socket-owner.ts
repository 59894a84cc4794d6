/** Finds the account that owns a loopback socket on Linux. If sock_diag does not find it, the socket tables are read. */
import { isIPv6 } from 'node:net';
import type { Socket } from 'node:net';
import { findSockets, formatSocketTableAddress } from '@xylem/connection';
import { queryTcpSocket, queryUdpSockets } from './socket-diag.ts';
import type { OwnedSocket } from './socket-diag.ts';

/** Returned instead of a uid if the program has closed the socket, or if Linux does not list the socket at all. */
export const UNKNOWN = -1;

/** Returns the uid that owns the other end of a loopback connection, or UNKNOWN. */
export async function tcpOwner(socket: Socket): Promise<number> {
  const { localAddress = '', localPort = 0, remoteAddress, remotePort = 0 } = socket;
  if (remoteAddress === undefined) return UNKNOWN;
  const found = queryTcpSocket(
    formatSocketTableAddress(remoteAddress, remotePort),
    formatSocketTableAddress(localAddress, localPort),
  );
  if (found !== undefined) return ownerOf(found);
  // Read the table twice, because the kernel can skip a row if the table changes during a read.
  for (const table of ['tcp', 'tcp6', 'tcp', 'tcp6'] as const) {
    if (table === 'tcp' && isIPv6(remoteAddress)) continue;
    const prefix = table === 'tcp' || isIPv6(remoteAddress) ? '' : '::ffff:';
    const pair = `${formatSocketTableAddress(prefix + remoteAddress, remotePort)} ${formatSocketTableAddress(prefix + localAddress, localPort)}`;
    const [row] = await findSockets(table, pair, 'first');
    if (row !== undefined) return ownerOf(row);
  }
  return UNKNOWN;
}

/** The uids of all UDP sockets that can send from this address and port; [UNKNOWN] if there is none. */
export async function udpOwners(address: string, port: number): Promise<readonly number[]> {
  const hosts = isIPv6(address) ? [address, '::'] : [address, '0.0.0.0', `::ffff:${address}`, '::ffff:0.0.0.0', '::'];
  const bound = hosts.map((host) => formatSocketTableAddress(host, port));
  const portText = formatSocketTableAddress(address, port).slice(-':0000'.length);
  const sockets =
    queryUdpSockets(port) ??
    (await Promise.all([findSockets('udp', portText, 'all'), findSockets('udp6', portText, 'all')])).flat();
  const rows = sockets.filter(({ local }) => bound.includes(local));
  return rows.length === 0 ? [UNKNOWN] : rows.map(ownerOf);
}

/** Returns a socket's owner, or UNKNOWN if it has no process. The table lists such a socket as owned by root. */
function ownerOf({ uid, hasProcess }: OwnedSocket): number {
  return hasProcess ? uid : UNKNOWN;
}
