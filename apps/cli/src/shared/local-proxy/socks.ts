import { once } from 'node:events';
import type { Socket } from 'node:net';
import type { RemoteInfo, Socket as UdpSocket } from 'node:dgram';
import { formatTarget, udpPort } from '@xylem/base';
import { UdpFlowTable, createUdpSocket } from '@xylem/connection';
import type { DatagramEndpoint } from '@xylem/connection';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { LOOPBACK } from '@xylem/client/local/local-port';
import { isProxyPasswordValid } from './access.ts';
import type { ProxyAccess } from './access.ts';
import { forwardCheckedConnection, openTunnel } from './open-tunnel.ts';
import type { LocalProxyDeps } from './open-tunnel.ts';
import { resolveProxyTarget } from './target.ts';

/** SOCKS 5 (RFC 1928) with CONNECT and UDP ASSOCIATE, and user name and password (RFC 1929). */
export const SOCKS_VERSION = 5;
const NO_PASSWORD = 0;
const PASSWORD = 2;
const NO_METHOD = 0xff;
const CONNECT = 1;
const ASSOCIATE = 3;
const NAME = 3;
/** Address length in bytes for each address type. */
const ADDRESS_BYTES: Readonly<Record<number, number>> = { 1: 4, 4: 16 };

const REPLY = {
  done: 0,
  failed: 1,
  denied: 2,
  unreachable: 4,
  refused: 5,
  unknownCommand: 7,
  unknownAddress: 8,
} as const;

/**
 * Serves a SOCKS5 connection whose first byte is still unread. On failure, replies to the client and rejects with a
 * CommandError.
 */
export async function serveSocks(socket: Socket, deps: LocalProxyDeps): Promise<void> {
  await authenticate(socket, deps.access);
  const [, command, , kind = 0] = await take(socket, 4);
  const isName = kind === NAME;
  const length = isName ? (await take(socket, 1))[0] : ADDRESS_BYTES[kind];
  const host = await take(socket, length ?? 0);
  const port = (await take(socket, 2)).readUInt16BE();
  if (command === ASSOCIATE) return void socket.write(reply(REPLY.done, await associate(socket, deps)));
  if (command !== CONNECT)
    return refuse(socket, REPLY.unknownCommand, 'SOCKS: only CONNECT and UDP ASSOCIATE are supported');
  if (!isName) {
    const remedy = 'let the proxy resolve names: socks5h:// instead of socks5://';
    return refuse(socket, REPLY.unknownAddress, `SOCKS: received an IP address instead of a host name; ${remedy}`);
  }
  try {
    const target = await resolveProxyTarget(`${host.toString('latin1')}:${port}`, deps.leaves);
    const lane = await openTunnel(socket, target, reply(REPLY.done), deps);
    if (lane !== undefined) forwardCheckedConnection(socket, lane, formatTarget(target), { ...deps, by: 'SOCKS' });
  } catch (error) {
    socket.end(reply(replyTo(error)));
    throw error;
  }
}

async function authenticate(socket: Socket, access: ProxyAccess): Promise<void> {
  const [, count = 0] = await take(socket, 2);
  const methods = await take(socket, count);
  const method = access.password === undefined ? NO_PASSWORD : PASSWORD;
  if (!methods.includes(method)) {
    socket.end(Buffer.from([SOCKS_VERSION, NO_METHOD]));
    throw new CommandError(STATUS.denied, 'SOCKS: authentication failed; configure the client with the proxy password');
  }
  socket.write(Buffer.from([SOCKS_VERSION, method]));
  if (method === NO_PASSWORD) return;
  const [, nameBytes = 0] = await take(socket, 2);
  await take(socket, nameBytes);
  const [passwordBytes = 0] = await take(socket, 1);
  const isRight = isProxyPasswordValid(access, (await take(socket, passwordBytes)).toString());
  socket.write(Buffer.from([1, isRight ? 0 : 1]));
  if (isRight) return;
  socket.end();
  throw new CommandError(STATUS.denied, 'SOCKS: the client sent a wrong password');
}

/** Reads exactly `bytes` bytes. Rejects if the client disconnects first. */
async function take(socket: Socket, bytes: number): Promise<Buffer> {
  for (;;) {
    const taken: unknown = bytes === 0 ? Buffer.alloc(0) : socket.read(bytes);
    if (Buffer.isBuffer(taken) && taken.length === bytes) return taken;
    if (socket.readableEnded || socket.destroyed)
      throw new CommandError(STATUS.failed, 'SOCKS: the client closed the connection');
    const over = new AbortController();
    await Promise.race([
      once(socket, 'readable', { signal: over.signal }),
      once(socket, 'end', { signal: over.signal }),
      once(socket, 'close', { signal: over.signal }),
    ]);
    over.abort();
  }
}

function refuse(socket: Socket, code: number, detail: string): never {
  socket.end(reply(code));
  throw new CommandError(STATUS.usage, detail);
}

/** Builds a SOCKS reply. `port` is the loopback UDP relay port, and is needed only for UDP ASSOCIATE. */
function reply(code: number, port = 0): Buffer {
  const address = port === 0 ? [0, 0, 0, 0] : LOOPBACK.split('.').map(Number);
  return Buffer.from([SOCKS_VERSION, code, 0, 1, ...address, port >> 8, port & 0xff]);
}

function replyTo(error: unknown): number {
  const status = error instanceof CommandError ? error.status : STATUS.failed;
  if (status === STATUS.denied) return REPLY.denied;
  if (status === STATUS.noHost) return REPLY.unreachable;
  return status === STATUS.unavailable ? REPLY.refused : REPLY.failed;
}

/** UDP request header: two reserved bytes, fragment number 0, and the address type for a domain name. */
const NAMED = Buffer.from([0, 0, 0, 3]);

/**
 * Relays one client's datagrams (RFC 1928, section 7) until it closes `socket`. Each destination gets its own flow.
 *
 * @returns The loopback UDP port that the client must send to.
 */
async function associate(socket: Socket, deps: LocalProxyDeps): Promise<number> {
  const udp = createUdpSocket(LOOPBACK);
  udp.bind(0, LOOPBACK);
  await once(udp, 'listening');
  const flows = new UdpFlowTable();
  udp.on('message', (datagram, from) => receive(udp, flows, datagram, from, deps));
  udp.on('error', () => undefined);
  socket.once('end', () => socket.end());
  socket.once('close', () => {
    flows.close();
    udp.close();
  });
  socket.resume();
  return udp.address().port;
}

function receive(udp: UdpSocket, flows: UdpFlowTable, datagram: Buffer, from: RemoteInfo, deps: LocalProxyDeps): void {
  const start = NAMED.length + 1;
  const end = start + (datagram[NAMED.length] ?? 0) + 2;
  // Drop fragments, and datagrams addressed by IP instead of by name.
  if (datagram.length < end || !datagram.subarray(0, NAMED.length).equals(NAMED)) return;
  const [head, host] = [datagram.subarray(0, end), datagram.toString('latin1', start, end - 2)];
  const address = `${host}:${datagram.readUInt16BE(end - 2)}`;
  const answer = (sent: Buffer): void => udp.send([head, sent], from.port, from.address, () => undefined);
  const open = async (flow: DatagramEndpoint): Promise<void> => {
    try {
      const rejection = await deps.access.users.checkSender(from.address, from.port);
      if (rejection !== undefined) throw new Error(`dropped a datagram: ${rejection}`);
      const { node, leaf, port } = await resolveProxyTarget(address, deps.leaves);
      deps.dialler.carry(await deps.dialler.dial({ node, leaf, port: udpPort(port) }), flow);
    } catch (error) {
      flow.fail('the connection to the node failed');
      deps.failed(error);
    }
  };
  flows.receive(`${from.port} ${address}`, datagram.subarray(end), answer, (flow) => void open(flow));
}
