import { execFile } from 'node:child_process';
import { chownSync, mkdirSync, realpathSync, statSync } from 'node:fs';
import { createServer } from 'node:net';
import { basename } from 'node:path';
import { promisify } from 'node:util';
import { writeKeyFile } from '@xylem/trust/pki';
import { stringify } from 'yaml';

const ROOT = 0;
const run = promisify(execFile);

/** Writes a configuration that only this user may read: `file` is its whole path. */
export function writeConfig(file: string, writtenBy: string, config: object): void {
  const when =
    'nodes' in config
      ? 'A change of nodes counts at once, any other after a restart.'
      : 'A change counts after a restart.';
  const about = `# Written by ${writtenBy}; yours to change. xylem ${basename(file, '.yaml')} --help lists all keys. ${when}\n`;
  writeKeyFile(file, about + stringify(config));
}

/**
 * Lets root work in the folder of a service as in its own. Afterwards all that is there is the service's, which root's files would lock out.
 * @param folder May not exist yet.
 */
export async function asOwner<T>(folder: string, work: () => Promise<T>): Promise<T> {
  const owner = process.getuid?.() === ROOT ? statSync(folder, { throwIfNoEntry: false }) : undefined;
  if (owner === undefined || owner.uid === ROOT) return work();
  chownSync(folder, ROOT, ROOT);
  try {
    return await work();
  } finally {
    // Links within are changed, and not followed.
    await run('chown', ['--recursive', '--no-dereference', `${owner.uid}:${owner.gid}`, realpathSync(folder)]);
  }
}

/** Makes a folder that only this user may enter, unless it is there. */
export function makeFolder(folder: string): void {
  mkdirSync(folder, { recursive: true, mode: 0o700 });
}

/** host:port on loopback: the port that is asked for, or a free one where another program has that. */
export async function loopbackAddress(port: number): Promise<string> {
  const found = await listenOnce('127.0.0.1', port);
  return `127.0.0.1:${found.port ?? (await listenOnce('127.0.0.1', 0)).port ?? 0}`;
}

/** Why this user cannot listen on a port of this machine now; undefined where it is free. */
export async function portProblem(port: number): Promise<string | undefined> {
  const { code } = await listenOnce('0.0.0.0', port);
  if (code === 'EACCES')
    return `only root may listen on port ${port}; run it as root, or choose a port above 1023 with --port`;
  return code === undefined ? undefined : `another program listens on port ${port}; choose a free one with --port`;
}

/** The port that was given, or the code of the error. */
function listenOnce(host: string, port: number): Promise<{ readonly port?: number; readonly code?: string }> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once('error', ({ code = '' }: NodeJS.ErrnoException) => resolve({ code }));
    server.listen(port, host, () => {
      const bound = server.address();
      server.close(() => resolve(bound !== null && typeof bound === 'object' ? { port: bound.port } : {}));
    });
  });
}
