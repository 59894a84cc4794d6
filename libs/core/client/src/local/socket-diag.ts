/**
 * Asks Linux about single sockets, with sock_diag(7). An answer takes microseconds, whereas each read of /proc/net/tcp
 * walks the kernel's whole hash table, and takes milliseconds even if the table is empty.
 */
import { constants, readSync, writeSync } from 'node:fs';
import { endianness } from 'node:os';
import type { SocketRow } from '@xylem/connection';
import { loadSystemFunctions } from '@xylem/platform';

export type OwnedSocket = Pick<SocketRow, 'local' | 'remote' | 'uid' | 'hasProcess'>;

const [AF_INET, AF_INET6, AF_NETLINK] = [2, 10, 16];
const [SOCK_DGRAM, SOCK_CLOEXEC] = [2, 0o2_000_000];
const [IPPROTO_TCP, IPPROTO_UDP] = [6, 17];
const NETLINK_SOCK_DIAG = 4;
const [NLMSG_DONE, SOCK_DIAG_BY_FAMILY] = [3, 20];
const [NLM_F_REQUEST, NLM_F_DUMP] = [0x1, 0x300];
/** Offsets in a netlink message with an `inet_diag_req_v2`. */
const REQUEST = { type: 4, flags: 6, family: 16, protocol: 17, id: 24, size: 72 } as const;
/** Offsets in a netlink message with an `inet_diag_msg`, or with the status of a dump. */
const REPLY = { type: 4, status: 16, family: 16, id: 20, uid: 80, inode: 84 } as const;
/** Offsets in an `inet_diag_sockid`. */
const ID = { localPort: 0, remotePort: 2, localAddress: 4, remoteAddress: 20, interface: 36 } as const;

const replies = Buffer.allocUnsafeSlow(32_768);
let netlink: { readonly fd: number | undefined } | undefined;

/**
 * Returns the TCP socket with these addresses, if the kernel names one. Addresses have the format of
 * `formatSocketTableAddress`, and IPv4 addresses also find an IPv6 socket that is connected to a mapped address.
 */
export function queryTcpSocket(local: string, remote: string): OwnedSocket | undefined {
  const request = buildRequest(local.indexOf(':') === 8 ? AF_INET : AF_INET6, IPPROTO_TCP, NLM_F_REQUEST);
  writeAddress(request, local, ID.localAddress, ID.localPort);
  writeAddress(request, remote, ID.remoteAddress, ID.remotePort);
  // Without such a connection, the kernel answers with a socket that listens on the local address.
  return exchange(request)?.find((socket) => !socket.remote.endsWith(':0000'));
}

/** Returns all UDP sockets that are bound to a port, or undefined if the kernel cannot be asked. */
export function queryUdpSockets(port: number): readonly OwnedSocket[] | undefined {
  const [v4, v6] = [AF_INET, AF_INET6].map((family) => {
    const request = buildRequest(family, IPPROTO_UDP, NLM_F_REQUEST | NLM_F_DUMP);
    request.writeUInt16BE(port, REQUEST.id + ID.localPort);
    return exchange(request);
  });
  return v4 && v6 && [...v4, ...v6];
}

function buildRequest(family: number, protocol: number, flags: number): Buffer {
  // All bits set means any state, and no cookie.
  const request = Buffer.alloc(REQUEST.size, 0xff).fill(0, 0, REQUEST.id - 4);
  request.fill(0, REQUEST.id, REQUEST.id + ID.interface + 4);
  request.writeUInt32LE(REQUEST.size);
  request.writeUInt16LE(SOCK_DIAG_BY_FAMILY, REQUEST.type);
  request.writeUInt16LE(flags, REQUEST.flags);
  request.writeUInt8(family, REQUEST.family);
  request.writeUInt8(protocol, REQUEST.protocol);
  return request;
}

/** The kernel queues its answer before `write` or the previous `read` returns, so this function never waits. */
function exchange(request: Buffer): OwnedSocket[] | undefined {
  const { fd } = (netlink ??= { fd: openNetlinkSocket() });
  if (fd === undefined) return undefined;
  const isDump = request.readUInt16LE(REQUEST.flags) !== NLM_F_REQUEST;
  const sockets: OwnedSocket[] = [];
  try {
    writeSync(fd, request);
    do {
      const size = readSync(fd, replies);
      for (let at = 0; at < size; at += replies.readUInt32LE(at)) {
        const type = replies.readUInt16LE(at + REPLY.type);
        if (type !== SOCK_DIAG_BY_FAMILY)
          return type === NLMSG_DONE && replies.readInt32LE(at + REPLY.status) === 0 ? sockets : undefined;
        sockets.push(readSocket(replies.subarray(at)));
      }
    } while (isDump);
    return sockets;
  } catch {
    // The rest of this answer could pass for the next one, so stop asking.
    netlink = { fd: undefined };
    return undefined;
  }
}

function readSocket(reply: Buffer): OwnedSocket {
  const id = reply.subarray(REPLY.id);
  const size = reply.readUInt8(REPLY.family) === AF_INET ? 4 : 16;
  const format = (address: number, port: number): string =>
    `${id
      .subarray(address, address + size)
      .swap32()
      .toString('hex')}:${id.toString('hex', port, port + 2)}`.toUpperCase();
  return {
    local: format(ID.localAddress, ID.localPort),
    remote: format(ID.remoteAddress, ID.remotePort),
    uid: reply.readUInt32LE(REPLY.uid),
    hasProcess: reply.readUInt32LE(REPLY.inode) !== 0,
  };
}

function writeAddress(request: Buffer, text: string, addressAt: number, portAt: number): void {
  const [address = '', port = ''] = text.split(':');
  request.set(Buffer.from(address, 'hex').swap32(), REQUEST.id + addressAt);
  request.write(port, REQUEST.id + portAt, 'hex');
}

/** Node has no netlink sockets, but `fs` reads and writes one that libc has opened. */
function openNetlinkSocket(): number | undefined {
  if (endianness() !== 'LE') return undefined;
  const libc = loadSystemFunctions(null, { socket: { arguments: ['int32', 'int32', 'int32'], return: 'int32' } });
  const fd = libc?.socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC | constants.O_NONBLOCK, NETLINK_SOCK_DIAG) ?? -1;
  return fd >= 0 ? fd : undefined;
}
