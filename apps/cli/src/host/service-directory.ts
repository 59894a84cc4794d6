import { execFile } from 'node:child_process';
import { chownSync, mkdirSync, realpathSync, statSync } from 'node:fs';
import { createServer } from 'node:net';
import { basename } from 'node:path';
import { promisify } from 'node:util';
import { writeKeyFile } from '@xylem/pki';
import { stringify } from 'yaml';

const ROOT = 0;
const run = promisify(execFile);

/** Writes a service configuration file that only this user can read. */
export function writeConfig(file: string, writtenBy: string, config: object): void {
  const when =
    'nodes' in config
      ? 'Changes to nodes apply immediately; other changes require a restart.'
      : 'Changes require a restart.';
  const about = `# Written by ${writtenBy}; you can edit this file. xylem ${basename(file, '.yaml')} --help lists all keys. ${when}\n`;
  writeKeyFile(file, about + stringify(config));
}

/**
 * Runs `work` with a service's directory temporarily owned by root, then returns the directory and its contents to the
 * original owner. Files left owned by root would be unreadable to the service. The directory need not exist.
 */
export async function withDirectoryOwnership<T>(directory: string, work: () => Promise<T>): Promise<T> {
  const owner = process.getuid?.() === ROOT ? statSync(directory, { throwIfNoEntry: false }) : undefined;
  if (owner === undefined || owner.uid === ROOT) return work();
  chownSync(directory, ROOT, ROOT);
  try {
    return await work();
  } finally {
    // Change symbolic links themselves instead of following them. macOS has only the short options.
    await run('chown', ['-hR', `${owner.uid}:${owner.gid}`, realpathSync(directory)]);
  }
}

/** Creates a directory with mode 0700 if it does not exist. */
export function createServiceDirectory(directory: string): void {
  mkdirSync(directory, { recursive: true, mode: 0o700 });
}

/** Returns a loopback address with the preferred port, or with a free port if that one is in use. */
export async function loopbackAddress(port: number): Promise<string> {
  const found = await listenOnce('127.0.0.1', port);
  return `127.0.0.1:${found.port ?? (await listenOnce('127.0.0.1', 0)).port ?? 0}`;
}

/** Returns the reason why this user cannot listen on a port, or undefined if the port is available. */
export async function portProblem(port: number): Promise<string | undefined> {
  const dualStack = await listenOnce('::', port);
  const { code } = dualStack.code === 'EAFNOSUPPORT' ? await listenOnce('0.0.0.0', port) : dualStack;
  if (code === 'EACCES')
    return `only root may listen on port ${port}; run it as root, or choose a port above 1023 with --port`;
  return code === undefined ? undefined : `port ${port} is already in use; choose a free one with --port`;
}

/** Binds and releases a port. Resolves with the bound port or the error code. */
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
