import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { lstat, rm } from 'node:fs/promises';
import { connect, createServer } from 'node:net';
import type { Server, Socket } from 'node:net';
import { dirname } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { messageOf } from '@xylem/base';
import { DatagramPort } from '@xylem/connection';
import type { DatagramSide } from '@xylem/connection';
import { CommandError, STATUS } from '../terminal/exit.ts';
import type { LocalUsers } from './local-users.ts';
import { Pending } from './pending-tasks.ts';

/** The only address: other machines never reach it. */
export const LOOPBACK = '127.0.0.1';

/** Where programs of this machine come in. */
export interface LocalEnd {
  /** As programs name it: 127.0.0.1:5432, or a file. */
  readonly name: string;
  /** undefined for a socket file. */
  readonly port: number | undefined;
  /** Hands everything that programs have already sent to `serve`, and ends UDP flows after their queued datagrams. */
  drain(): Promise<void>;
  close(): void;
}

const MAX_PATH_BYTES = 107;
/** More than the accept backlog, so that only a sender that keeps going reaches it. */
const MAX_DRAIN_TURNS = 1_024;
const SOCKET = { allowHalfOpen: true, pauseOnConnect: true, noDelay: true } as const;

/**
 * Listens on loopback for the accounts that `users` accepts. Rejects with a CommandError that names the port.
 *
 * @param port 0: a free one.
 * @param serve Takes the socket over; nothing was read from it.
 */
export async function listenLocally(
  port: number,
  users: LocalUsers,
  serve: (socket: Socket) => void,
  note: (text: string) => void,
): Promise<LocalEnd & { readonly port: number }> {
  const checks = new Pending();
  let accepted = 0;
  const server = createServer(SOCKET, (socket) => {
    accepted += 1;
    socket.on('error', () => undefined);
    const checked = users.checkConnection(socket).then((rejection) => {
      if (rejection === undefined) return serve(socket);
      note(`xylem: rejected a connection to port ${bound}: ${rejection}\n`);
      socket.resetAndDestroy();
    });
    checks.add(checked);
  });
  await listening(server, port);
  const address = server.address();
  const bound = address !== null && typeof address === 'object' ? address.port : port;
  const drain = (): Promise<void> => untilQuiet(() => accepted).then(() => checks.settled());
  return { name: `${LOOPBACK}:${bound}`, port: bound, drain, close: () => void server.close() };
}

/** Opens a socket file that processes of this account alone can use, until it is closed. Rejects with a CommandError that names the file. */
export async function listenAtFile(path: string, serve: (socket: Socket) => void): Promise<LocalEnd> {
  await removeStale(path);
  let accepted = 0;
  const server = createServer(SOCKET, (socket) => {
    accepted += 1;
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
  return { name: path, port: undefined, drain: () => untilQuiet(() => accepted), close: () => void server.close() };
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

/** As `listenLocally`, for UDP. Each source port gets its own flow. */
export async function listenForDatagrams(
  port: number,
  users: LocalUsers,
  serve: (flow: DatagramSide) => void,
  note: (text: string) => void,
): Promise<LocalEnd & { readonly port: number }> {
  const checks = new Pending();
  const opened = DatagramPort.listen(LOOPBACK, port, (from, flow) => {
    const checked = users.checkSender(from.address, from.port).then((rejection) => {
      if (rejection === undefined) return serve(flow);
      note(`xylem: dropped a datagram to port ${bound.port}: ${rejection}\n`);
      flow.fail('the sender was rejected');
    });
    checks.add(checked);
  });
  const bound = await opened.catch((error: unknown) => refusePort(port, error));
  const drain = async (): Promise<void> => {
    await untilQuiet(() => bound.received);
    await checks.settled();
    bound.finish();
  };
  return { name: `${LOOPBACK}:${bound.port}/udp`, port: bound.port, drain, close: () => bound.close() };
}

/** Resolves when the kernel's queue is empty: Node takes only part of it in each turn of the event loop. */
async function untilQuiet(arrivals: () => number): Promise<void> {
  for (let turn = 0, seen = -1; turn < MAX_DRAIN_TURNS && seen !== arrivals(); turn += 1) {
    seen = arrivals();
    // Only two immediates in a row are certain to have a poll for I/O between them.
    await nextTurn();
    await nextTurn();
  }
}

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
