/** The resident process's end of the protocol in ../openssh/launcher.ts, for one run of that script. */
import { constants, openSync, readlinkSync, statSync } from 'node:fs';
import { Socket } from 'node:net';
import { getPriority } from 'node:os';
import { resolve } from 'node:path';
import type { BackgroundMode } from '@xylem/client/background/control';
import { serviceEnvironment } from '@xylem/client/terminal/config';
import { standardDirectory } from '@xylem/client/profiles/profiles';
import { parentOf, readCommandLine, readProcessFile } from '../openssh/processes.ts';
import { belongsToOtherJob } from './jobs.ts';

/**
 * Environment variables that affect a connection's login, route or tracing. XYLEM_PROFILE is exempt, because each
 * request names its profile.
 */
const SIGNIFICANT_VARIABLE =
  /^(?:XYLEM_(?!PROFILE$).*|_XYLEM_DELEGATED|\w+_PROXY|OTEL_.*|NODE_(?:OPTIONS|.*_CA.*)|LD_PRELOAD|SSL_CERT_.*|HOME)$/i;

export class Caller {
  readonly pid: number;
  /** The command that the script runs if the request is declined. */
  readonly command: readonly string[];
  readonly env: NodeJS.ProcessEnv;
  readonly #reply: Socket;

  /** Parses one line from the request pipe. Throws if the script that sent it is no longer waiting. */
  constructor(request: string) {
    const [pid = 0, timer = 0] = request.split(' ').map(Number);
    const [, script = '', ...command] = readCommandLine(pid);
    // Verify both processes, because the IDs in an old request may have been reused.
    if (!/\/(?:prepare|ssh)\.sh$/.test(script) || parentOf(parentOf(timer)) !== pid)
      throw new Error('the script has exited');
    this.pid = pid;
    this.command = command;
    const entries = readProcessFile(pid, 'environ').matchAll(/([^=\0]+)=([^\0]*)/g);
    this.env = Object.fromEntries([...entries].map(([, name = '', value]) => [name, value]));
    this.#reply = openPipe(timer, 1, 'write');
    try {
      process.kill(timer, 'SIGKILL');
    } catch {
      // The timer has just expired.
    }
  }

  /**
   * Reports whether this process has the same environment as the caller, so that it would connect exactly as the
   * caller's own command would.
   */
  matches(mode: BackgroundMode): boolean {
    const own = serviceEnvironment();
    const names = Object.keys({ ...own, ...this.env }).filter((name) => SIGNIFICANT_VARIABLE.test(name));
    const resident = { env: own, cgroup: readProcessFile(process.pid, 'cgroup') };
    const given = this.command[1]?.match(/^XDG_CONFIG_HOME=(.*)/)?.[1] ?? this.env['XDG_CONFIG_HOME'];
    const hasRelativePath = names.some((name) => name.includes('_CERT') && /^[^/]/.test(this.env[name] ?? ''));
    return (
      resolve(given || `${this.env['HOME']}/.config`, 'xylem') === standardDirectory() &&
      !hasRelativePath &&
      (mode === 'up' || getPriority() <= getPriority(this.pid)) &&
      names.every((name) => (own[name] ?? '') === (this.env[name] ?? '')) &&
      ['net', 'mnt'].every(
        (kind) => readlinkSync(`/proc/${this.pid}/ns/${kind}`) === readlinkSync(`/proc/self/ns/${kind}`),
      ) &&
      !belongsToOtherJob(resident, { env: this.env, cgroup: readProcessFile(this.pid, 'cgroup') }, mode)
    );
  }

  /** Opens the script's standard input and output. Throws if they are not pipes. */
  openStdio(): readonly [input: Socket, output: Socket] {
    const output = openPipe(this.pid, 1, 'write');
    try {
      return [openPipe(this.pid, 0, 'read'), output];
    } catch (error) {
      output.destroy();
      throw error;
    }
  }

  /** Prints whole lines to the script's standard error. */
  note(text: string): void {
    this.#send(text.replaceAll(/[^\n]*\n/g, 'note $&'));
  }

  /** Sets the status with which the script exits if this process dies before calling `finish`. */
  setStatus(status: number): void {
    this.#send(`status ${status}\n`);
  }

  /** Sends the final status, which lets the script continue. Later calls have no effect. */
  finish(status: number): void {
    this.setStatus(status);
    this.#reply.end();
  }

  #send(text: string): void {
    if (this.#reply.writable) this.#reply.write(text);
  }
}

/** Opens either end of another process's pipe. Throws if the descriptor is not a pipe. */
function openPipe(pid: number, descriptor: number, end: 'read' | 'write'): Socket {
  const path = `/proc/${pid}/fd/${descriptor}`;
  if (!statSync(path).isFIFO()) throw new Error(`${path} is not a pipe`);
  const fd = openSync(path, constants.O_NONBLOCK | (end === 'read' ? constants.O_RDONLY : constants.O_WRONLY));
  return new Socket({ fd, readable: end === 'read', writable: end === 'write' }).on('error', () => undefined);
}
