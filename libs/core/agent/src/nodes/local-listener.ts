/** Finds a node's listener in Linux's socket tables. Unlike a connection, that starts no socket-activated server. */
import { readFile, realpath } from 'node:fs/promises';
import { isIPv4 } from 'node:net';
import { findSockets, formatSocketTableAddress } from '@xylem/connection';
import { listInterfaceAddresses } from '@xylem/net';

/** A row of /proc/net/unix with the flag of a listening socket, and its path. */
const UNIX_LISTENER = /^\S+ \S+ \S+ 00010000 \S+ \S+ +\d+ (\/.*)$/gm;

/** Whether one of `hosts` is an address of this machine, at which a socket listens on `port`. */
export async function hasTcpListener(hosts: readonly string[], port: number): Promise<boolean> {
  const format = (host: string): string => formatSocketTableAddress(host, port);
  const own = new Set(listInterfaceAddresses()?.map(({ address }) => format(address)));
  const bound = hosts
    .filter((host) => host.startsWith('127.') || own.has(format(host)))
    // The tables do not show whether a socket on `::` also accepts IPv4. By default it does.
    .flatMap((host) => (isIPv4(host) ? [host, `::ffff:${host}`, '0.0.0.0', '::'] : [host, '::']))
    .map(format);
  if (bound.length === 0) return false;
  const portText = format('::').slice(-':0000'.length);
  const rows = await Promise.all((['tcp', 'tcp6'] as const).map((table) => findSockets(table, portText, 'all')));
  return rows.flat().some(({ local, isListening }) => isListening && bound.includes(local));
}

/** Whether the file at `path` exists, and a Unix socket listens there. */
export async function hasUnixListener(path: string): Promise<boolean> {
  try {
    const [real, table] = await Promise.all([realpath(path), readFile('/proc/self/net/unix', 'utf8')]);
    return table.matchAll(UNIX_LISTENER).some(([, bound]) => bound === path || bound === real);
  } catch {
    return false;
  }
}
