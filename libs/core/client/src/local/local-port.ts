import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { lstat, rm } from 'node:fs/promises';
import { connect, createServer } from 'node:net';
import type { Server, Socket } from 'node:net';
import { dirname } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { errorCode, errorMessage } from '@xylem/base';
import { DatagramPort } from '@xylem/connection';
import type { DatagramEndpoint } from '@xylem/connection';
import { checkDescriptorReserve, describeSystemError } from '@xylem/net';
import { maxSocketPathBytes } from '@xylem/platform';
import { CommandError, STATUS } from '../terminal/exit.ts';
import type { LocalUsers } from './local-users.ts';
import { PendingTasks } from './pending-tasks.ts';

/** Local listeners bind only to this address, so other machines cannot reach them. */
export const LOOPBACK = '127.0.0.1';
/** Many programs resolve `localhost` to this address first, so listeners also bind to it if the machine has it. */
const LOOPBACK_V6 = '::1';

/** A local TCP port, UDP port or Unix socket that accepts connections. */
export interface LocalListener {
  /** Address to display, such as 127.0.0.1:5432 or a socket path. */
  readonly name: string;
  /** Port number, or undefined for a Unix socket. */
  readonly port: number | undefined;
  /** Passes all pending connections and datagrams to `serve`, and ends UDP flows after their queued datagrams. */
  drain(): Promise<void>;
  close(): void;
}

const MAX_PATH_BYTES = maxSocketPathBytes();
/** Limit on drain iterations. It exceeds the accept backlog, so only a client that keeps sending can reach it. */
const MAX_DRAIN_ITERATIONS = 1_024;
const SOCKET = { allowHalfOpen: true, pauseOnConnect: true, noDelay: true } as const;

/**
 * Listens on loopback for the accounts that `users` accepts. Rejects with a CommandError that names the port.
 *
 * @param port Port to listen on, or 0 for any free port.
 * @param serve Takes ownership of the socket, from which nothing has been read.
 */
export async function listenOnLoopback(
  port: number,
  users: LocalUsers,
  serve: (socket: Socket) => void,
  note: (text: string) => void,
): Promise<LocalListener & { readonly port: number }> {
  const checks = new PendingTasks();
  let accepted = 0;
  // Check for free file descriptors first, because identifying the peer's account opens files.
  const check = async (socket: Socket): Promise<string | undefined> => {
    const shortage = checkDescriptorReserve('socket');
    return shortage === undefined
      ? users.checkConnection(socket).catch(describeSystemError)
      : `this command ${shortage}`;
  };
  const accept = (socket: Socket): void => {
    accepted += 1;
    socket.on('error', () => undefined);
    const checked = check(socket).then((rejection) => {
      if (rejection === undefined) return serve(socket);
      note(`xylem: rejected a connection to port ${bound}: ${rejection}\n`);
      socket.resetAndDestroy();
    });
    checks.add(checked);
  };
  const server = createServer(SOCKET, accept);
  await listening(server, port);
  const address = server.address();
  const bound = address !== null && typeof address === 'object' ? address.port : port;
  const drain = (): Promise<void> => untilQuiet(() => accepted).then(() => checks.settled());
  const serverV6 = createServer(SOCKET, accept).on('error', () => undefined);
  await once(serverV6.listen(bound, LOOPBACK_V6), 'listening').catch((error: unknown) =>
    refuseIfTaken(server, port, error),
  );
  const close = (): void => {
    server.close();
    serverV6.close();
  };
  return { name: `${LOOPBACK}:${bound}`, port: bound, drain, close };
}

/** Listens on a Unix socket that only this account can use. Rejects with a CommandError that names the path. */
export async function listenOnUnixSocket(path: string, serve: (socket: Socket) => void): Promise<LocalListener> {
  await removeStale(path);
  let accepted = 0;
  const server = createServer(SOCKET, (socket) => {
    accepted += 1;
    socket.on('error', () => undefined);
    serve(socket);
  });
  // listen() creates the file synchronously, so the umask can be restored right after it.
  const mask = process.umask(0o177);
  server.listen(path);
  process.umask(mask);
  await once(server, 'listening').catch((error: unknown) => {
    throw new CommandError(STATUS.usage, `cannot create ${path}: ${describeListenError(path, error)}`, {
      cause: error,
    });
  });
  return { name: path, port: undefined, drain: () => untilQuiet(() => accepted), close: () => void server.close() };
}

/** Explains why a Unix socket could not be created. The system's error codes are too vague. */
function describeListenError(path: string, error: unknown): string {
  if (!existsSync(dirname(path))) return `directory ${dirname(path)} does not exist`;
  if (Buffer.byteLength(path) > MAX_PATH_BYTES) return `Unix socket paths are limited to ${MAX_PATH_BYTES} bytes`;
  return errorMessage(error);
}

/** Removes a stale socket file, such as one left by a killed process. */
async function removeStale(path: string): Promise<void> {
  const there = await lstat(path).catch(() => undefined);
  if (there === undefined) return;
  const remedy = 'choose another path';
  if (!there.isSocket()) throw new CommandError(STATUS.usage, `${path} exists and is not a socket; ${remedy}`);
  const probe = connect({ path });
  const isAlive = await once(probe, 'connect').then(
    () => true,
    (error: unknown) => errorCode(error) !== 'ECONNREFUSED',
  );
  probe.destroy();
  if (isAlive) throw new CommandError(STATUS.unavailable, `${path} is already in use; ${remedy}`);
  await rm(path);
}

/** The UDP equivalent of `listenOnLoopback`. Each source port gets its own flow. */
export async function listenForDatagrams(
  port: number,
  users: LocalUsers,
  serve: (flow: DatagramEndpoint) => void,
  note: (text: string) => void,
): Promise<LocalListener & { readonly port: number }> {
  const checks = new PendingTasks();
  const open: Parameters<typeof DatagramPort.listen>[2] = (from, flow) => {
    const checked = users.checkSender(from.address, from.port).then((rejection) => {
      if (rejection === undefined) return serve(flow);
      note(`xylem: dropped a datagram to port ${bound.port}: ${rejection}\n`);
      flow.fail('the sender was rejected');
    });
    checks.add(checked);
  };
  const bound = await DatagramPort.listen(LOOPBACK, port, open).catch((error: unknown) => refusePort(port, error));
  const boundV6 = await DatagramPort.listen(LOOPBACK_V6, bound.port, open).catch((error: unknown) =>
    refuseIfTaken(bound, port, error),
  );
  const drain = async (): Promise<void> => {
    await untilQuiet(() => bound.received + (boundV6?.received ?? 0));
    await checks.settled();
    bound.finish();
    boundV6?.finish();
  };
  const close = (): void => {
    bound.close();
    boundV6?.close();
  };
  return { name: `${LOOPBACK}:${bound.port}/udp`, port: bound.port, drain, close };
}

/** Resolves when the kernel's queue is empty. Node reads only part of it in each event loop iteration. */
async function untilQuiet(arrivals: () => number): Promise<void> {
  for (let iteration = 0, seen = -1; iteration < MAX_DRAIN_ITERATIONS && seen !== arrivals(); iteration += 1) {
    seen = arrivals();
    // Wait for two consecutive immediates, which guarantees an I/O poll between them.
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

/**
 * Another program on the IPv6 address would get the connections to `localhost`, and the passwords in them. Clients of a
 * port that the system has chosen use the printed address.
 */
function refuseIfTaken(listener: { close(): unknown }, port: number, error: unknown): undefined {
  if (port === 0 || errorCode(error) !== 'EADDRINUSE') return undefined;
  listener.close();
  return refusePort(port, error, LOOPBACK_V6);
}

function refusePort(port: number, error: unknown, address = LOOPBACK): never {
  const code = errorCode(error);
  const why = code === 'EADDRINUSE' ? 'is already in use' : `cannot be opened (${String(code)})`;
  throw new CommandError(STATUS.unavailable, `port ${port} of ${address} ${why}; choose another port`, {
    cause: error,
  });
}
