/** Recognizes this account's sockets with the Windows API, so that a connection need not wait for netstat and tasklist. */
import { isIPv4 } from 'node:net';
import { win32 } from 'node:path';
import { windowsProgram } from './config.ts';
import type { OperatingSystem } from './config.ts';
import { loadSystemFunctions } from './ffi.ts';

interface Endpoint {
  readonly address: string;
  readonly port: number;
}

/** Returns true only if the socket was found and belongs to this account. `remote` is omitted for UDP. */
export type OwnSocketTest = (local: Endpoint, remote: Endpoint | undefined) => boolean;

/** The address family, the size of a row, and the offsets of its fields, for each `MIB_*ROW_OWNER_PID`. */
const TCP_V4 = { family: 2, size: 24, address: 4, port: 8, remoteAddress: 12, remotePort: 16 } as const;
const TCP_V6 = { family: 23, size: 56, address: 0, port: 20, remoteAddress: 24, remotePort: 44 } as const;
const UDP = [
  { family: 2, size: 12, port: 4 },
  { family: 23, size: 28, port: 20 },
] as const;
const TABLE_CLASS = { GetExtendedTcpTable: 5, GetExtendedUdpTable: 1 } as const;
const GET_TABLE = {
  arguments: ['pointer', 'pointer', 'int32', 'uint32', 'int32', 'uint32'],
  return: 'uint32',
} as const;
const ERROR_INSUFFICIENT_BUFFER = 122;
const PROCESS_QUERY_LIMITED_INFORMATION = 0x1000;
const [TOKEN_QUERY, TOKEN_USER] = [0x8, 1];
/** The SID follows a `TOKEN_USER` structure, and is at most 68 bytes long. */
const [SID_OFFSET, MAX_SID_BYTES] = [16, 68];

/** Returns undefined if the API cannot be called. */
export function createOwnSocketTest(system: OperatingSystem): OwnSocketTest | undefined {
  const locate = (name: string): string => win32.join(win32.dirname(windowsProgram(name, system)), `${name}.dll`);
  const tables = loadSystemFunctions(locate('iphlpapi'), {
    GetExtendedTcpTable: GET_TABLE,
    GetExtendedUdpTable: GET_TABLE,
  });
  const kernel = loadSystemFunctions(locate('kernel32'), {
    OpenProcess: { arguments: ['uint32', 'int32', 'uint32'], return: 'uint64' },
    CloseHandle: { arguments: ['uint64'], return: 'int32' },
  });
  const tokens = loadSystemFunctions(locate('advapi32'), {
    OpenProcessToken: { arguments: ['uint64', 'uint32', 'pointer'], return: 'int32' },
    GetTokenInformation: { arguments: ['uint64', 'int32', 'pointer', 'uint32', 'pointer'], return: 'int32' },
  });
  if (tables === undefined || kernel === undefined || tokens === undefined) return undefined;

  const readSid = (pid: number): Buffer | undefined => {
    const owner = kernel.OpenProcess(PROCESS_QUERY_LIMITED_INFORMATION, 0, pid);
    if (owner === 0n) return undefined;
    const [token, user] = [Buffer.alloc(8), Buffer.alloc(SID_OFFSET + MAX_SID_BYTES)];
    const isOpen = tokens.OpenProcessToken(owner, TOKEN_QUERY, token) !== 0;
    kernel.CloseHandle(owner);
    if (!isOpen) return undefined;
    const isRead =
      tokens.GetTokenInformation(token.readBigUInt64LE(), TOKEN_USER, user, user.length, Buffer.alloc(4)) !== 0;
    kernel.CloseHandle(token.readBigUInt64LE());
    return isRead ? user.subarray(SID_OFFSET) : undefined;
  };
  const ownSid = readSid(process.pid);
  if (ownSid === undefined) return undefined;

  let table = Buffer.alloc(65_536);
  /** Returns the process IDs of the rows with this local port that pass `matches`. A table that cannot be read gives the ID 0. */
  const findOwners = (
    name: keyof typeof TABLE_CLASS,
    layout: { readonly family: number; readonly size: number; readonly port: number },
    port: number,
    matches: (row: Buffer) => boolean = () => true,
  ): number[] => {
    const size = Buffer.alloc(4);
    const read = (): number => {
      size.writeUInt32LE(table.length);
      return tables[name](table, size, 0, layout.family, TABLE_CLASS[name], 0);
    };
    let status = read();
    if (status === ERROR_INSUFFICIENT_BUFFER) {
      table = Buffer.alloc(2 * size.readUInt32LE());
      status = read();
    }
    if (status !== 0) return [0];
    const owners: number[] = [];
    for (let at = 4, end = at + table.readUInt32LE() * layout.size; at < end; at += layout.size)
      if (table.readUInt16BE(at + layout.port) === port && matches(table.subarray(at)))
        owners.push(table.readUInt32LE(at + layout.size - 4));
    return owners;
  };

  return (local, remote) => {
    const tcp = isIPv4(local.address) ? TCP_V4 : TCP_V6;
    const owners =
      remote === undefined
        ? UDP.flatMap((layout) => findOwners('GetExtendedUdpTable', layout, local.port))
        : findOwners(
            'GetExtendedTcpTable',
            tcp,
            local.port,
            (row) =>
              row.readUInt16BE(tcp.remotePort) === remote.port &&
              hasAddress(row, tcp.address, local.address) &&
              hasAddress(row, tcp.remoteAddress, remote.address),
          );
    return owners.length > 0 && owners.every((pid) => readSid(pid)?.equals(ownSid) === true);
  };
}

function hasAddress(row: Buffer, at: number, address: string): boolean {
  if (isIPv4(address)) return row.subarray(at, at + 4).join('.') === address;
  return address === '::1' && row.readBigUInt64BE(at) === 0n && row.readBigUInt64BE(at + 8) === 1n;
}
