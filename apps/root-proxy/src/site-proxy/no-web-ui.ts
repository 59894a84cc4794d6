import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Duplex } from 'node:stream';

/**
 * Stands in for the web UI at a site proxy, which must never see a password. A request gets here only on a connection that
 * was opened for an app. Status 421 makes the client open a new connection, which is passed to the server.
 */
export const NO_WEB_UI = {
  async serve(_request: IncomingMessage, response: ServerResponse): Promise<void> {
    response.writeHead(421, { 'content-type': 'text/plain; charset=utf-8', connection: 'close' });
    response.end('This host needs a connection of its own.\n');
  },
  upgrade: async (_request: IncomingMessage, socket: Duplex): Promise<void> => void socket.destroy(),
  close: (): void => undefined,
} as const;
