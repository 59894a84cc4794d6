/**
 * Lets `xylem ssh` carry the connection itself, without starting a second `xylem` as the ProxyCommand. ssh closes the
 * descriptors that it inherits, so its ProxyCommand copies to and from two named pipes in a private directory.
 */
import { spawnSync } from 'node:child_process';
import { constants, mkdtempSync, openSync, rmSync } from 'node:fs';
import { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { sshProxyCommand } from '@xylem/client/terminal/quoting';
import { StdioDuplex } from '@xylem/client/terminal/stdio';
import type { SshSettings } from './program.ts';

export interface SshPipes {
  readonly proxyCommand: string;
  readonly socket: StdioDuplex;
}

export interface Pipes {
  /** Contains the pipes `up` and `down`, and is removed once they are used. */
  readonly directory: string;
  readonly socket: StdioDuplex;
  /** Resolves when the first data arrives, or the other end closes. */
  readonly used: Promise<void>;
}

/** ssh sends SIGHUP when it exits, which must not discard its last message. */
const COPY = 'exec 2>/dev/null 3<"$0/down" 4>"$0/up"; trap "" HUP; cat <&3 4>&- & exec cat >&4 3<&-';
/** With these, the connection may be shared, or outlive the ssh in the foreground, as after the escape `~&`. */
const LASTING_SETTINGS = ['controlpath', 'localforward', 'remoteforward', 'dynamicforward'];
/** The options with which ssh makes no connection. */
const QUERY_OPTION = /^-[46AaCfgKkMNnqsTtvXxYy]*[GOQV]/;

/** Returns undefined if the connection needs a process of its own, or the pipes cannot be created. */
export function openSshPipes(args: readonly string[], settings: SshSettings): SshPipes | undefined {
  // OpenSSH reports this setting since 8.7. Only Linux reliably reports the end of a named pipe to an event loop.
  if (process.platform !== 'linux' || settings('forkafterauthentication') !== 'no' || settings('forwardx11') !== 'no')
    return undefined;
  if (LASTING_SETTINGS.some((name) => settings(name) !== undefined) || args.some((arg) => QUERY_OPTION.test(arg)))
    return undefined;
  const pipes = createPipes();
  return pipes && { proxyCommand: sshProxyCommand(['/bin/sh', '-c', COPY, pipes.directory]), socket: pipes.socket };
}

export function createPipes(): Pipes | undefined {
  let directory: string;
  try {
    directory = mkdtempSync(join(tmpdir(), 'xylem-ssh-'));
  } catch {
    return undefined;
  }
  const remove = (): void => rmSync(directory, { recursive: true, force: true });
  const [up, down] = [join(directory, 'up'), join(directory, 'down')];
  if (spawnSync('mkfifo', ['--', up, down], { stdio: 'ignore', timeout: 10_000 }).status !== 0) {
    remove();
    return undefined;
  }
  process.once('exit', remove);
  // Neither call waits for the other end.
  const input = new Socket({ fd: openSync(up, constants.O_RDONLY | constants.O_NONBLOCK), writable: false });
  const output = new Socket({ fd: openSync(down, constants.O_RDWR), readable: false });
  const socket = new StdioDuplex(input, output);
  const used = new Promise((resolve) => input.once('data', resolve).once('close', resolve)).then(remove);
  return { directory, socket, used };
}
