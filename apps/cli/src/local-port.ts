import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { readFile, lstat, rm } from 'node:fs/promises';
import { connect, createServer } from 'node:net';
import type { Server, Socket } from 'node:net';
import { dirname } from 'node:path';
import { messageOf } from '@xylem/base';
import { DatagramPort } from '@xylem/connection';
import type { DatagramSide } from '@xylem/connection';
import { CommandError, STATUS } from './exit.ts';

/** The only address: other machines never reach it. */
export const LOOPBACK = '127.0.0.1';

/** Where programs of this machine come in. */
export interface LocalEnd {
  /** As programs name it: 127.0.0.1:5432, or a file. */
  readonly name: string;
  /** undefined for a socket file. */
  readonly port: number | undefined;
  close(): void;
}

const MAX_PATH_BYTES = 107;
const SOCKET = { allowHalfOpen: true, pauseOnConnect: true, noDelay: true } as const;

/**
 * Listens on loopback for processes of this account. Every account of the machine reaches the port, and would act in the user's name: Linux
 * says whose process has connected, and that of another account is turned away. Rejects with a CommandError that names the port.
 *
 * @param port 0: a free one.
 * @param serve Takes the socket over; nothing was read from it.
 */
export async function listenLocally(
  port: number,
  serve: (socket: Socket) => void,
  note: (text: string) => void,
): Promise<LocalEnd & { readonly port: number }> {
  const server = createServer(SOCKET, (socket) => {
    socket.on('error', () => undefined);
    void ownerOf(socket).then((owner) => {
      if (isOwn(owner)) return serve(socket);
      note(turnedAway(owner, socket.localPort));
      socket.resetAndDestroy();
    });
  });
  await listening(server, port);
  const address = server.address();
  const bound = address !== null && typeof address === 'object' ? address.port : port;
  return { name: `${LOOPBACK}:${bound}`, port: bound, close: () => void server.close() };
}

/** Opens a socket file that processes of this account alone can use, until it is closed. Rejects with a CommandError that names the file. */
export async function listenAtFile(path: string, serve: (socket: Socket) => void): Promise<LocalEnd> {
  await removeStale(path);
  const server = createServer(SOCKET, (socket) => {
    socket.on('error', () => undefined);
    serve(socket);
  });
  // The file is there, with its mode, when listen returns.
  const mask = process.umask(0o177);
  server.listen(path);
  process.umask(mask);
  await once(server, 'listening').catch((error: unknown) => {
    throw new CommandError(STATUS.usage, `${path} cannot be made: ${whyNot(path, error)}`, { cause: error });
  });
  return { name: path, port: undefined, close: () => void server.close() };
}

/** Linux has few words for it. */
function whyNot(path: string, error: unknown): string {
  if (!existsSync(dirname(path))) return `there is no folder ${dirname(path)}`;
  if (Buffer.byteLength(path) > MAX_PATH_BYTES) return `names of socket files have at most ${MAX_PATH_BYTES} bytes`;
  return messageOf(error);
}

/** A process that was killed leaves its socket file behind. */
async function removeStale(path: string): Promise<void> {
  const there = await lstat(path).catch(() => undefined);
  if (there === undefined) return;
  const remedy = 'name another file';
  if (!there.isSocket()) throw new CommandError(STATUS.usage, `${path} is there, and is no socket; ${remedy}`);
  const probe = connect({ path });
  const isAlive = await once(probe, 'connect').then(
    () => true,
    (error: unknown) => !(error instanceof Error && 'code' in error && error.code === 'ECONNREFUSED'),
  );
  probe.destroy();
  if (isAlive) throw new CommandError(STATUS.unavailable, `${path} is taken by another program; ${remedy}`);
  await rm(path);
}

/** As `listenLocally`, for UDP. Each program that sends from a port of its own gets a flow of its own. */
export async function listenForDatagrams(
  port: number,
  serve: (flow: DatagramSide) => void,
  note: (text: string) => void,
): Promise<LocalEnd & { readonly port: number }> {
  const opened = DatagramPort.listen(LOOPBACK, port, (from, flow) => {
    void senderAt(from.port).then((owner) => {
      if (isOwn(owner)) return serve(flow);
      note(turnedAway(owner, bound.port));
      flow.fail('it belongs to another account');
    });
  });
  const bound = await opened.catch((error: unknown) => refusePort(port, error));
  return { name: `${LOOPBACK}:${bound.port}/udp`, port: bound.port, close: () => bound.close() };
}

function turnedAway(owner: number | undefined, port: number | undefined): string {
  return owner === GONE
    ? `xylem: a process had gone before its account was known, at port ${port}; nothing was sent for it. Programs that write and leave at once need a socket file: xylem forward --help\n`
    : `xylem: a process of another account (uid ${owner}) tried port ${port}; it was turned away\n`;
}

const ROOT = 0;
/** Of a process that has closed its end: Linux has forgotten whose it was. */
const GONE = -1;

async function listening(server: Server, port: number): Promise<void> {
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  server.once('error', reject);
  server.listen(port, LOOPBACK, resolve);
  await promise.catch((error: unknown) => refusePort(port, error));
}

function refusePort(port: number, error: unknown): never {
  const code = error instanceof Error && 'code' in error ? error.code : undefined;
  const why = code === 'EADDRINUSE' ? 'is taken by another program' : `cannot be opened (${String(code)})`;
  throw new CommandError(STATUS.unavailable, `port ${port} of ${LOOPBACK} ${why}; name another one`, { cause: error });
}

interface SocketRow {
  readonly local: string;
  readonly remote: string;
  readonly uid: number;
  /** Whether a process still has it. */
  readonly isOwned: boolean;
}

type Table = 'tcp' | 'tcp6' | 'udp' | 'udp6';

/** Readings that have not begun. */
const nextReadings = new Map<Table, Promise<readonly string[] | undefined>>();
let lastReading: Promise<unknown> = Promise.resolve();

/**
 * The lines of one of the kernel's tables, read after this call; undefined where the system has none. Closed connections stay there for a minute,
 * and with thousands of them a reading takes 20 ms: so all connections that arrive during one share the next.
 */
function linesOf(table: Table): Promise<readonly string[] | undefined> {
  const shared = nextReadings.get(table);
  if (shared !== undefined) return shared;
  const next = lastReading.then(async () => {
    nextReadings.delete(table);
    const text = await readFile(`/proc/net/${table}`, 'latin1').catch(() => undefined);
    return text?.split('\n');
  });
  nextReadings.set(table, next);
  lastReading = next;
  return next;
}

/** The sockets with this port at either end; undefined where the system does not say. */
async function socketsAt(port: number, table: Table): Promise<readonly SocketRow[] | undefined> {
  const wanted = `:${hexPort(port)} `;
  const lines = await linesOf(table);
  return lines
    ?.filter((line) => line.includes(wanted))
    .map((line) => {
      const [, local = '', remote = '', , , , , uid, , inode] = line.trim().split(/\s+/);
      return { local, remote, uid: Number(uid), isOwned: inode !== '0' };
    });
}

/** The uid of the process at the other end of a loopback connection; undefined where the system does not say. */
async function ownerOf({ localPort = 0, remoteAddress = '', remotePort = 0 }: Socket): Promise<number | undefined> {
  const [near, far] = [inTable(LOOPBACK, localPort), inTable(remoteAddress, remotePort)];
  let owner: number | undefined;
  // IPv6 sockets show IPv4 addresses at the end of theirs.
  for (const table of ['tcp', 'tcp6'] as const) {
    const sockets = await socketsAt(remotePort, table);
    const found = sockets?.find(({ local, remote }) => local.endsWith(far) && remote.endsWith(near));
    // A socket without a process is shown as root's.
    if (found?.isOwned === true) return found.uid;
    if (sockets !== undefined) owner = GONE;
  }
  return owner;
}

/** As `ownerOf`, of a process that sends from this UDP port. Several may share it: then one of another account counts. */
async function senderAt(port: number): Promise<number | undefined> {
  const tables = await Promise.all([socketsAt(port, 'udp'), socketsAt(port, 'udp6')]);
  if (tables.every((sockets) => sockets === undefined)) return undefined;
  const uids = tables
    .flatMap((sockets) => sockets ?? [])
    .filter(({ local }) => [LOOPBACK, '0.0.0.0'].some((address) => local.endsWith(inTable(address, port))))
    .map(({ uid }) => uid);
  return uids.find((uid) => !isOwn(uid)) ?? uids[0] ?? GONE;
}

/** Whether a process of this account, or root's, sends from this UDP port of loopback. */
export async function isOwnSender(port: number): Promise<boolean> {
  return isOwn(await senderAt(port));
}

function isOwn(uid: number | undefined): boolean {
  return uid === undefined || uid === process.getuid?.() || uid === ROOT;
}

/** 127.0.0.1:80 as the kernel prints it on little-endian machines: 0100007F:0050 */
function inTable(address: string, port: number): string {
  const bytes = address.split('.').toReversed().map(Number);
  return `${Buffer.from(bytes).toString('hex').toUpperCase()}:${hexPort(port)}`;
}

function hexPort(port: number): string {
  return port.toString(16).padStart(4, '0').toUpperCase();
}
