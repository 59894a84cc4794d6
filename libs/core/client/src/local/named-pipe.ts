import { once } from 'node:events';
import { createServer } from 'node:net';
import type { Socket } from 'node:net';
import { errorCode, errorMessage } from '@xylem/base';
import { CommandError, STATUS } from '../terminal/exit.ts';
import type { LocalListener } from './local-port.ts';

const FIRST_WRITE_TIMEOUT_MS = 60_000;
const MAX_SILENT_CLIENTS = 256;

/**
 * Listens on a Windows named pipe. Rejects with a CommandError that names the pipe.
 *
 * Node.js creates a pipe with the default access control list, which lets every account read from it but only this
 * account and administrators write to it. A client is therefore served only once it has written something.
 */
export async function listenOnNamedPipe(path: string, serve: (socket: Socket) => void): Promise<LocalListener> {
  const silent = new Set<Socket>();
  const server = createServer({ allowHalfOpen: true, pauseOnConnect: true }, (socket) => {
    if (silent.size >= MAX_SILENT_CLIENTS) {
      const [oldest = socket] = silent;
      silent.delete(oldest);
      oldest.destroy();
    }
    silent.add(socket);
    const timer = setTimeout(() => socket.destroy(), FIRST_WRITE_TIMEOUT_MS);
    const stopWaiting = (): void => {
      clearTimeout(timer);
      silent.delete(socket);
    };
    socket.on('error', () => undefined).once('close', stopWaiting);
    socket.once('readable', () => {
      stopWaiting();
      if (socket.readableLength > 0) serve(socket);
      else socket.destroy();
    });
  });
  await once(server.listen(path), 'listening').catch((error: unknown) => {
    const isTaken = errorCode(error) === 'EADDRINUSE';
    const problem = isTaken ? 'is already in use' : `cannot be created (${errorMessage(error)})`;
    throw new CommandError(STATUS.unavailable, `${path} ${problem}; choose another name`, { cause: error });
  });
  const close = (): void => {
    server.close();
    for (const socket of silent) socket.destroy();
  };
  return { name: path, port: undefined, drain: () => Promise.resolve(), close };
}
