import { once } from 'node:events';
import type { Socket } from 'node:net';
import { addressOf, udpPort } from '@xylem/base';
import type { RemoteInfo, Socket as UdpSocket } from 'node:dgram';
import { Flows, udpSocket } from '@xylem/connection';
import type { DatagramSide } from '@xylem/connection';
import { CommandError, STATUS } from '../../terminal/exit.ts';
import { LOOPBACK } from '../local-port.ts';
import { isPassword } from './access.ts';
import type { ProxyAccess } from './access.ts';
import { carryForPrograms } from './shared.ts';
import type { ProxyParts } from './shared.ts';
import { nodeAt } from './target.ts';

/** SOCKS 5 (RFC 1928) with CONNECT and UDP ASSOCIATE, and user name and password (RFC 1929). */
export const VERSION = 5;
const NO_PASSWORD = 0;
const PASSWORD = 2;
const NO_METHOD = 0xff;
const CONNECT = 1;
const ASSOCIATE = 3;
const NAME = 3;
/** Bytes of an address by its type. */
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

/** Takes a connection over whose first byte, not read yet, is VERSION. Rejects with a CommandError after it has answered. */
export async function serveSocks(socket: Socket, parts: ProxyParts): Promise<void> {
  await authenticate(socket, parts.access);
  const [, command, , kind = 0] = await take(socket, 4);
  const isName = kind === NAME;
  const length = isName ? (await take(socket, 1))[0] : ADDRESS_BYTES[kind];
  const host = await take(socket, length ?? 0);
  const port = (await take(socket, 2)).readUInt16BE();
  if (command === ASSOCIATE) return void socket.write(reply(REPLY.done, await associate(socket, parts)));
  if (command !== CONNECT) return refuse(socket, REPLY.unknownCommand, 'SOCKS: this proxy opens no port for others');
  if (!isName) {
    const remedy = 'let the proxy resolve names: socks5h:// instead of socks5://';
    return refuse(socket, REPLY.unknownAddress, `SOCKS: an address came instead of a name; ${remedy}`);
  }
  try {
    const target = await nodeAt(`${host.toString('latin1')}:${port}`, parts.leaves);
    const lane = await parts.dialler.dial(target);
    socket.write(reply(REPLY.done));
    carryForPrograms(socket, lane, addressOf(target), { ...parts, by: 'SOCKS' });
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
    socket.end(Buffer.from([VERSION, NO_METHOD]));
    throw new CommandError(STATUS.denied, 'SOCKS: a program came without the password; give it one');
  }
  socket.write(Buffer.from([VERSION, method]));
  if (method === NO_PASSWORD) return;
  const [, nameBytes = 0] = await take(socket, 2);
  await take(socket, nameBytes);
  const [passwordBytes = 0] = await take(socket, 1);
  const isRight = isPassword(access, (await take(socket, passwordBytes)).toString());
  socket.write(Buffer.from([1, isRight ? 0 : 1]));
  if (isRight) return;
  socket.end();
  throw new CommandError(STATUS.denied, 'SOCKS: a program came with a wrong password');
}

/** Exactly so many bytes. Rejects when the other end has gone before. */
async function take(socket: Socket, bytes: number): Promise<Buffer> {
  for (;;) {
    const taken: unknown = bytes === 0 ? Buffer.alloc(0) : socket.read(bytes);
    if (Buffer.isBuffer(taken) && taken.length === bytes) return taken;
    if (socket.readableEnded || socket.destroyed) throw new CommandError(STATUS.failed, 'SOCKS: a program hung up');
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

/** @param port Of loopback, where datagrams go; no client needs another address of ours. */
function reply(code: number, port = 0): Buffer {
  const address = port === 0 ? [0, 0, 0, 0] : LOOPBACK.split('.').map(Number);
  return Buffer.from([VERSION, code, 0, 1, ...address, port >> 8, port & 0xff]);
}

function replyTo(error: unknown): number {
  const status = error instanceof CommandError ? error.status : STATUS.failed;
  if (status === STATUS.denied) return REPLY.denied;
  if (status === STATUS.noHost) return REPLY.unreachable;
  return status === STATUS.unavailable ? REPLY.refused : REPLY.failed;
}

/** Two bytes that are zero, the number of a fragment, and the kind of the address: a name. */
const NAMED = Buffer.from([0, 0, 0, 3]);

/**
 * Carries the datagrams of one program (RFC 1928, 7) until it closes `socket`. Each node and port that it names is a flow of its own.
 *
 * @returns The UDP port of loopback that the program is to send to.
 */
async function associate(socket: Socket, parts: ProxyParts): Promise<number> {
  const udp = udpSocket(LOOPBACK);
  udp.bind(0, LOOPBACK);
  await once(udp, 'listening');
  const flows = new Flows();
  udp.on('message', (datagram, from) => receive(udp, flows, datagram, from, parts));
  udp.on('error', () => undefined);
  socket.once('end', () => socket.end());
  socket.once('close', () => {
    flows.close();
    udp.close();
  });
  socket.resume();
  return udp.address().port;
}

function receive(udp: UdpSocket, flows: Flows, datagram: Buffer, from: RemoteInfo, parts: ProxyParts): void {
  const start = NAMED.length + 1;
  const end = start + (datagram[NAMED.length] ?? 0) + 2;
  // Fragments, and addresses instead of names, lead nowhere.
  if (datagram.length < end || !datagram.subarray(0, NAMED.length).equals(NAMED)) return;
  const [head, host] = [datagram.subarray(0, end), datagram.toString('latin1', start, end - 2)];
  const address = `${host}:${datagram.readUInt16BE(end - 2)}`;
  const answer = (sent: Buffer): void => udp.send([head, sent], from.port, from.address, () => undefined);
  const open = async (flow: DatagramSide): Promise<void> => {
    try {
      const rejection = await parts.access.users.checkSender(from.address, from.port);
      if (rejection !== undefined) throw new Error(`dropped a datagram: ${rejection}`);
      const { node, leaf, port } = await nodeAt(address, parts.leaves);
      parts.dialler.carry(await parts.dialler.dial({ node, leaf, port: udpPort(port) }), flow);
    } catch (error) {
      flow.fail('the dial failed');
      parts.failed(error);
    }
  };
  flows.receive(`${from.port} ${address}`, datagram.subarray(end), answer, (flow) => void open(flow));
}
