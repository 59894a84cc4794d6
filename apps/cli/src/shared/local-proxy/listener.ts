import { once } from 'node:events';
import type { Socket } from 'node:net';
import { listenOnLoopback } from '@xylem/client/local/local-port';
import type { LocalListener } from '@xylem/client/local/local-port';
import { httpProxy } from './http.ts';
import type { LocalProxyDeps } from './open-tunnel.ts';
import { SOCKS_VERSION, serveSocks } from './socks.ts';

/** Idle timeout before a client sends its request. Browsers open connections ahead of time. */
const SILENT_MS = 60_000;

/** Serves SOCKS 5 and HTTP on one loopback port. Rejects with a CommandError that names the port. */
export function listenAsProxy(
  port: number,
  deps: LocalProxyDeps,
  note: (text: string) => void,
): Promise<LocalListener> {
  const http = httpProxy(deps);
  const serve = async (socket: Socket): Promise<void> => {
    socket.setTimeout(SILENT_MS, () => socket.destroy());
    if (socket.readableLength === 0) await once(socket, 'readable');
    const first: unknown = socket.read(1);
    if (!Buffer.isBuffer(first)) return void socket.destroy();
    socket.unshift(first);
    if (first[0] === SOCKS_VERSION) await serveSocks(socket, deps);
    else http.emit('connection', socket);
    socket.setTimeout(0);
  };
  const take = (socket: Socket): void => {
    serve(socket).catch((error: unknown) => {
      const hasHungUp = socket.readableEnded || socket.destroyed;
      if (!hasHungUp) deps.failed(error);
    });
  };
  return listenOnLoopback(port, deps.access.users, take, note);
}
