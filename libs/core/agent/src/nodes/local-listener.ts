/** Finds a node's listener in Linux's socket tables. Unlike a connection, that starts no socket-activated server. */
import { readFile, realpath } from 'node:fs/promises';
import { connect, isIPv4 } from 'node:net';
import { findSockets, formatSocketTableAddress } from '@xylem/connection';
import { listInterfaceAddresses } from '@xylem/net';

/** A row of /proc/net/unix with the flag of a listening socket, and its path. */
const UNIX_LISTENER = /^\S+ \S+ \S+ 00010000 \S+ \S+ +\d+ (\/.*)$/gm;
const BIND_MS = 1_000;

/** Whether one of `hosts` is an address of this machine, at which a socket listens on `port`. */
export async function hasTcpListener(hosts: readonly string[], port: number): Promise<boolean> {
  const format = (host: string): string => formatSocketTableAddress(host, port);
  const own = new Set(listInterfaceAddresses()?.map(({ address }) => format(address)));
  const ownHosts = hosts.filter((host) => host.startsWith('127.') || own.has(format(host)));
  const bound = ownHosts
    .flatMap((host) => (isIPv4(host) ? [host, `::ffff:${host}`, '0.0.0.0'] : [host, '::']))
    .map(format);
  if (bound.length === 0) return false;
  const portText = format('::').slice(-':0000'.length);
  const rows = await Promise.all((['tcp', 'tcp6'] as const).map((table) => findSockets(table, portText, 'all')));
  const listening = rows.flat().flatMap(({ local, isListening }) => (isListening ? local : []));
  if (listening.some((local) => bound.includes(local))) return true;
  if (!listening.includes(format('::'))) return false;
  // The tables do not show whether a socket on `::` also accepts IPv4. If it does, it occupies the IPv4 port too.
  return (await Promise.all(ownHosts.map((host) => canBind(host, port)))).includes(false);
}

/**
 * Whether this process can bind the address, which needs a privilege for a low port. Node binds without listening only
 * in order to connect, so the socket connects to itself.
 */
function canBind(host: string, port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ host, port, localAddress: host, localPort: port, signal: AbortSignal.timeout(BIND_MS) });
    socket.on('error', () => resolve(false));
    // A reset leaves nothing in TIME_WAIT, which could keep the app from binding the port.
    socket.once('connect', () => socket.resetAndDestroy().once('close', () => resolve(true)));
  });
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
