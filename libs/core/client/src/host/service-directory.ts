import { execFile, spawn } from 'node:child_process';
import { chownSync, existsSync, lstatSync, readdirSync, realpathSync, statSync } from 'node:fs';
import { createServer } from 'node:net';
import { basename, join } from 'node:path';
import { promisify } from 'node:util';
import { writeKeyFile } from '@xylem/pki';
import { ForeignFileError, editForeignFile, makeDirectory, readForeignFile, syncDirectory } from '@xylem/platform';
import { MAX_CONFIG_BYTES } from '@xylem/service';
import { stringify } from 'yaml';
import { CommandError, STATUS } from '../terminal/exit.ts';
import { terminationSignals, repeatAfterHangup } from '../terminal/signals.ts';
import { readInputFile } from '../terminal/text-file.ts';

const ROOT = 0;
const run = promisify(execFile);
/**
 * Fallback ports, below every platform's ephemeral range. The chosen port is saved in a configuration file, and the
 * kernel could assign an ephemeral port to another program while the service is stopped.
 */
const SPARE_PORTS = { first: 10_000, last: 19_999 } as const;
const SPARE_PORT_ATTEMPTS = 50;
/**
 * Spacing between the starting ports of processes. It must be at least the number of ports that one command chooses,
 * and coprime with the size of the range.
 */
const SPARE_PORTS_PER_PROCESS = 7;
/**
 * Nothing listens on a chosen port until the service starts, so a probe would find it free again. A process therefore
 * never tries a port twice, and commands that run at the same time start in different parts of the range.
 */
let nextSpare = process.pid * SPARE_PORTS_PER_PROCESS;

/** Returns the text that `editConfig` would edit. Throws a CommandError if a service could not read the file. */
export function readConfigText(file: string): string {
  readInputFile(file, MAX_CONFIG_BYTES);
  return readForeignFile(file) ?? '';
}

/** Edits a service's configuration file, which an administrator may also edit by hand. Throws a CommandError. */
export function editConfig(file: string, edit: (text: string) => string, keepsBackup = true): void {
  try {
    editForeignFile(file, (text = '') => edit(text), keepsBackup ? {} : { backup: false });
  } catch (error) {
    throw error instanceof ForeignFileError ? new CommandError(STATUS.failed, error.message, { cause: error }) : error;
  }
}

/** Writes a service configuration file. A newly created file is readable only by its owner. */
export function writeConfig(file: string, writtenBy: string, config: object, keepsBackup = true): void {
  const when =
    'nodes' in config
      ? 'Changes to nodes apply immediately; other changes require a restart.'
      : 'Changes require a restart.';
  const about = `# Written by ${writtenBy}; you can edit this file. xylem ${basename(file, '.yaml')} --help lists all keys. ${when}\n`;
  const text = about + stringify(config);
  if (existsSync(file)) editConfig(file, () => text, keepsBackup);
  else writeKeyFile(file, text);
}

/**
 * Runs `work` with a service's directory temporarily owned by root, then returns the directory and its contents to the
 * original owner. Files left owned by root would be unreadable to the service. The directory need not exist.
 */
export async function withDirectoryOwnership<T>(directory: string, work: () => Promise<T>): Promise<T> {
  const owner = process.getuid?.() === ROOT ? statSync(directory, { throwIfNoEntry: false }) : undefined;
  if (owner === undefined || owner.uid === ROOT) return work();
  // Restore the ownership on a signal, because a running service cannot renew its certificate in a root-owned
  // directory.
  const interrupt = (signal: NodeJS.Signals): void =>
    void returnDirectory(directory, owner).finally(() => process.kill(process.pid, signal));
  const fatal = terminationSignals().filter((signal) => process.listenerCount(signal) === 0);
  for (const signal of fatal) process.once(signal, interrupt);
  const stopWatchdog = startWatchdog(directory, owner);
  try {
    chownSync(directory, ROOT, owner.gid);
    return await work();
  } finally {
    await repeatAfterHangup(() => returnDirectory(directory, owner)).finally(() => {
      stopWatchdog();
      fatal.forEach((signal) => process.off(signal, interrupt));
    });
  }
}

/**
 * Starts a watchdog that restores the directory's owner if this process is killed, and returns a function that stops
 * the watchdog. An agent that cannot read its directory refuses all connections, so nobody could repair it remotely.
 */
function startWatchdog(directory: string, { uid, gid }: Record<'uid' | 'gid', number>): () => void {
  // `read` returns when the pipe closes. If the service owns the directory again by then, root must not traverse it.
  const script = `read -r line; [ -O "$2" ] || exit
    find "$2" -mindepth 1 -maxdepth 1 -user ${ROOT} -exec chown -hR "$1" {} +; chown "$1" "$2"`;
  const watchdog = spawn('/bin/sh', ['-c', script, 'sh', `${uid}:${gid}`, realpathSync(directory)], {
    detached: true,
    stdio: ['pipe', 'ignore', 'ignore'],
  });
  // Continue without the watchdog if the system has no shell.
  watchdog.on('error', () => undefined);
  return () => watchdog.pid !== undefined && watchdog.kill('SIGKILL');
}

async function returnDirectory(directory: string, owner: Record<'uid' | 'gid', number>): Promise<void> {
  const entries = readdirSync(directory).map((name) => join(realpathSync(directory), name));
  // Skip entries of other accounts in the same group, such as the directory of a server's root proxy.
  const own = entries.filter((path) => {
    const { uid = ROOT, gid } = lstatSync(path, { throwIfNoEntry: false }) ?? {};
    return gid !== owner.gid || uid === owner.uid || uid === ROOT;
  });
  // Change symbolic links themselves instead of following them. macOS has only the short options.
  await (own.length === 0 ? Promise.resolve() : run('chown', ['-hR', `${owner.uid}:${owner.gid}`, ...own])).finally(
    () => chownSync(directory, owner.uid, owner.gid),
  );
  // Sync the change, because the service could not start if a power failure left the directory owned by root.
  syncDirectory(directory);
}

/** Creates a directory with mode 0700 if it does not exist. */
export function createServiceDirectory(directory: string): void {
  makeDirectory(directory, 0o700);
}

/** Returns a loopback address with the preferred port, or with a free port if that one is in use. */
export async function loopbackAddress(preferred: number): Promise<string> {
  const rangeSize = SPARE_PORTS.last - SPARE_PORTS.first + 1;
  for (let attempt = 0; attempt <= SPARE_PORT_ATTEMPTS; attempt += 1) {
    const port = attempt === 0 ? preferred : SPARE_PORTS.first + (nextSpare++ % rangeSize);
    if ((await listenOnce('127.0.0.1', port)).code === undefined) return `127.0.0.1:${port}`;
  }
  const tried = `port ${preferred} and others from ${SPARE_PORTS.first} to ${SPARE_PORTS.last}`;
  throw new CommandError(
    STATUS.failed,
    `cannot listen on 127.0.0.1 (tried ${tried}); check that the loopback interface is up`,
  );
}

/** The remedy if port 443 is in use. Another port is none, because an ACME CA validates a name only on port 443 or 80. */
export const BEHIND_WEB_SERVER = `if Caddy or nginx has it, let that program get the certificates and forward to Xylem.
Run this command with --address NAME --http-listen 127.0.0.1:7208, and without --port and --acme. Then add these lines
to the site that serves NAME and the names of your apps.

Caddy:
  reverse_proxy 127.0.0.1:7208

nginx:
  location / {
    proxy_pass http://127.0.0.1:7208;
    proxy_http_version 1.1;
    proxy_set_header Upgrade $http_upgrade;
    proxy_set_header Connection $http_connection;
    proxy_set_header Host $http_host;
    proxy_set_header X-Forwarded-For $remote_addr;
    proxy_buffering off;
    proxy_request_buffering off;
    client_max_body_size 0;
  }`;

/** Returns the reason why this user cannot listen on a port, or undefined if the port is available. */
export async function portProblem(port: number): Promise<string | undefined> {
  const dualStack = await listenOnce('::', port);
  const { code } = dualStack.code === 'EAFNOSUPPORT' ? await listenOnce('0.0.0.0', port) : dualStack;
  if (code === 'EACCES')
    return `only root may listen on port ${port}; run this command as root, or choose a port above 1023 with --port`;
  if (code === 'EADDRINUSE')
    return `port ${port} is already in use; ${port === 443 ? BEHIND_WEB_SERVER : 'choose a free one with --port'}`;
  return code === undefined ? undefined : `cannot listen on port ${port} (${code}); choose another with --port`;
}

/** Binds and releases a port. Resolves with the error code if that fails. */
function listenOnce(host: string, port: number): Promise<{ readonly code?: string }> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once('error', ({ code = '' }: NodeJS.ErrnoException) => resolve({ code }));
    server.listen(port, host, () => server.close(() => resolve({})));
  });
}
