/** The background client's end of the protocol in libs/core/client/src/background/control.ts. */
import { createHash, randomBytes } from 'node:crypto';
import { existsSync, rmSync } from 'node:fs';
import type { Socket } from 'node:net';
import { dirname, resolve } from 'node:path';
import { makePrivateDirectory, writeKeyFile } from '@xylem/pki';
import { maxSocketPathBytes, usesNamedPipes } from '@xylem/platform';
import {
  backgroundFile,
  isSameSecret,
  readControlEndpoint,
  readControlMessage,
  writeControlMessage,
} from '@xylem/client/background/control';
import type { BackgroundMode } from '@xylem/client/background/control';
import { controlRequestSchema } from '@xylem/client/background/control-request';
import type { ControlRequest } from '@xylem/client/background/control-request';
import { listenOnUnixSocket } from '@xylem/client/local/local-port';
import { listenOnNamedPipe } from '@xylem/client/local/named-pipe';

const REQUEST_MS = 10_000;

export interface ControlServer {
  /** Reports whether the endpoint file still points to this process. The file may have been replaced or deleted. */
  isCurrent(): boolean;
  close(): void;
}

/**
 * Rejects with a CommandError if another background client is listening.
 *
 * @param handle Resolves with the response.
 */
export async function startControlServer(
  mode: BackgroundMode,
  handle: (request: ControlRequest) => Promise<unknown>,
): Promise<ControlServer> {
  const file = backgroundFile('endpoint.json', mode);
  const createSecret = (): string => randomBytes(32).toString('base64url');
  const endpoint = {
    path: choosePath(mode),
    pid: process.pid,
    commandSecret: createSecret(),
    clientSecret: createSecret(),
  };
  const serve = async (socket: Socket): Promise<void> => {
    if (!isSameSecret(await readControlMessage(socket, REQUEST_MS), endpoint.commandSecret))
      return void socket.destroy();
    writeControlMessage(socket, endpoint.clientSecret);
    const response = await handle(controlRequestSchema.parse(await readControlMessage(socket, REQUEST_MS)));
    writeControlMessage(socket, response);
    socket.destroySoon();
  };
  makePrivateDirectory(dirname(file));
  const listen = usesNamedPipes() ? listenOnNamedPipe : listenOnUnixSocket;
  const listener = await listen(endpoint.path, (socket) => void serve(socket).catch(() => socket.destroy()));
  try {
    writeKeyFile(file, JSON.stringify(endpoint));
  } catch (error) {
    listener.close();
    throw error;
  }
  // A read can fail for lack of file descriptors, so treat an existing but unreadable file as unchanged.
  const isCurrent = (): boolean =>
    existsSync(file) && (readControlEndpoint(mode) ?? endpoint).clientSecret === endpoint.clientSecret;
  const close = (): void => {
    // Closing the listener deletes the socket file, so skip that if the file may belong to a newer process.
    if (!isCurrent()) return;
    rmSync(file, { force: true });
    listener.close();
  };
  return { isCurrent, close };
}

/** Returns the control socket's path. The path is deterministic, so that a second background client fails to listen. */
function choosePath(mode: BackgroundMode): string {
  const path = resolve(backgroundFile('control.sock', mode));
  const name = `xylem-${createHash('sha256').update(path).digest('hex').slice(0, 24)}`;
  if (usesNamedPipes()) return `\\\\.\\pipe\\${name}`;
  return Buffer.byteLength(path) <= maxSocketPathBytes() ? path : `/tmp/${name}.sock`;
}
