/**
 * Keeps ssh from reusing a shared connection (ControlMaster) after its user has logged out or been replaced. Xylem
 * cannot override a ControlPath on the command line, which Ansible uses. On Linux, each ProxyCommand therefore leaves an
 * empty file named `MACHINE-USER-PID-PIPE`, and its pipe leads to the ssh that shares the connection.
 */
import { execFile } from 'node:child_process';
import { hash } from 'node:crypto';
import { lstatSync, mkdirSync, readdirSync, readlinkSync, rmSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { backgroundFile } from '@xylem/client/background/control';
import { identityFiles } from '@xylem/client/cluster/root-proxy-client';
import { profileAt } from '@xylem/client/profiles/profiles';
import { readUriSansFromPem } from '@xylem/pki';
import { readTextOrEmpty } from '@xylem/platform';
import { readProcessFile } from './processes.ts';
import { ANY_HOST } from './program.ts';

const STOP_TIMEOUT_MS = 5_000;
/** How long the files of other machines and of earlier boots are kept. */
const FOREIGN_KEPT_MS = 30 * 86_400_000;
/** The inode and path of a listening control socket. ssh binds it with a random suffix, which the kernel still shows. */
const CONTROL_SOCKET = /^\S+ \S+ \S+ 00010000 \S+ \S+ +(\d+) (.+)\.[A-Za-z\d]{16}$/gm;

/** Returns a value that changes with the user and with the deployment's CA, but not when the user logs in again. */
export function hashUser(identityDir: string): string {
  const { ca, cert } = identityFiles(identityDir);
  return hash('sha256', JSON.stringify([readTextOrEmpty(ca), readUriSansFromPem(readTextOrEmpty(cert))])).slice(0, 16);
}

function hashMachine(): string {
  return hash('sha256', readTextOrEmpty('/proc/sys/kernel/random/boot_id') + readLink('/proc/self/ns/pid')).slice(
    0,
    16,
  );
}

function recordsDirectory(identityDir: string): string {
  // A profile's own directory can move or be removed, and a login to another deployment deletes `ssh`.
  const profile = profileAt(identityDir);
  return profile === undefined ? join(identityDir, 'ssh-connections') : backgroundFile(`connections-${profile.name}`);
}

/** Records that the process carries a connection. `user` is from `hashUser`. */
export function recordProxyCommand(identityDir: string, user: string, pid: number): void {
  const pipe = /^pipe:\[(\d+)]$/.exec(readLink(`/proc/${pid}/fd/0`))?.[1];
  if (pipe === undefined) return;
  const directory = recordsDirectory(identityDir);
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  pruneRecords(directory);
  writeFileSync(join(directory, [hashMachine(), user, pid, pipe].join('-')), '');
}

/** Deletes the files of closed connections, and returns this machine's open connections. */
function pruneRecords(directory: string): readonly { file: string; user: string; pipe: string }[] {
  const ownMachine = hashMachine();
  return listDirectory(directory).flatMap((name) => {
    const [machine, user = '', pid, inode] = name.split('-');
    const [file, pipe] = [join(directory, name), `pipe:[${inode}]`];
    if (machine === ownMachine && readLink(`/proc/${pid}/fd/0`) === pipe) return { file, user, pipe };
    const ageMs = Date.now() - (attempt(() => lstatSync(file).mtimeMs) ?? 0);
    if (machine === ownMachine || ageMs > FOREIGN_KEPT_MS) attempt(() => rmSync(file));
    return [];
  });
}

/** Makes the shared connections of earlier users accept no further sessions. Their open sessions continue. */
export async function stopOutdatedSharing(identityDir: string): Promise<void> {
  const current = hashUser(identityDir);
  const outdated = pruneRecords(recordsDirectory(identityDir)).filter(({ user }) => user !== current);
  if (outdated.length === 0) return;
  const pids = listDirectory('/proc').map(Number).filter(Number.isInteger);
  const pipes = outdated.map(({ pipe }) => pipe);
  await Promise.all(pids.flatMap((pid) => findControlSockets(pid, pipes)).map(stopSharing));
  for (const { file } of outdated) rmSync(file, { force: true });
}

/** Returns the control sockets of a process if it holds one of the pipes. */
function findControlSockets(pid: number, pipes: readonly string[]): readonly string[] {
  const open = new Set(listDirectory(`/proc/${pid}/fd`).map((fd) => readLink(`/proc/${pid}/fd/${fd}`)));
  if (!pipes.some((pipe) => open.has(pipe))) return [];
  return [...readProcessFile(pid, 'net/unix').matchAll(CONTROL_SOCKET)]
    .filter(([, inode]) => open.has(`socket:[${inode}]`))
    .map(([, , path = '']) => resolve(readLink(`/proc/${pid}/cwd`), path));
}

async function stopSharing(socket: string): Promise<void> {
  const args = ['-F', '/dev/null', '-S', socket.replaceAll('%', '%%'), '-O', 'stop', ANY_HOST];
  // A suspended ssh does not answer.
  await promisify(execFile)('ssh', args, { timeout: STOP_TIMEOUT_MS }).catch(() => rmSync(socket, { force: true }));
}

/** Processes and their files can vanish at any time, and those of other accounts are unreadable. */
function attempt<Result>(action: () => Result): Result | undefined {
  try {
    return action();
  } catch {
    return undefined;
  }
}

function readLink(path: string): string {
  return attempt(() => readlinkSync(path)) ?? '';
}

function listDirectory(path: string): readonly string[] {
  return attempt(() => readdirSync(path)) ?? [];
}
