/**
 * The supervisor's part in a handover. The supervisor keeps the handover socket open between the agent's processes, but
 * never accepts connections on that socket.
 */
import { spawn } from 'node:child_process';
import type { ChildProcess, StdioOptions } from 'node:child_process';
import { mkdirSync, rmSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { errorMessage } from '@xylem/base';
import { bindWithoutAccepting, replaceStandardInput } from '@xylem/net/node-internals';
import { ParkedMarker } from './parked-marker.ts';
import {
  ANNOUNCEMENT_FD,
  HANDOVER_SIGNAL,
  HANDOVER_VARIABLE,
  MAX_PATH_BYTES,
  SOCKET_NAME,
  findHandoverSocket,
} from './socket.ts';

export interface SupervisorSocketOptions {
  readonly identityDirectory: string;
  /** The command that starts the installed agent, without its flags. */
  readonly installed: readonly string[];
  readonly flags: readonly string[];
  readonly env: NodeJS.ProcessEnv;
  readonly warn: (text: string) => void;
}

/** Time allowed for a build to start and to announce that it handles HANDOVER_SIGNAL. */
const ANNOUNCEMENT_MS = 10_000;
const DISCARD_TIMEOUT_MS = 30_000;

export class SupervisorSocket {
  /** Whether the socket outlives the supervisor, because systemd holds it too. */
  readonly isInherited: boolean;
  readonly #options: SupervisorSocketOptions;
  readonly #fd: number | undefined;
  /**
   * The child processes that have announced that they handle HANDOVER_SIGNAL. The signal would kill any other process.
   */
  readonly #able = new WeakSet<ChildProcess>();

  /** @param isOwn Whether the inherited socket is one that this supervisor itself created before being suspended. */
  constructor(options: SupervisorSocketOptions, isOwn = false) {
    this.#options = options;
    const inherited = findHandoverSocket(options.env);
    this.isInherited = inherited !== undefined && !isOwn;
    this.#fd = inherited?.fd ?? this.#bind();
  }

  get isOpen(): boolean {
    return this.#fd !== undefined;
  }

  /**
   * Returns the delay and timeout for resetting the parked connections, in case the next build cannot collect them.
   * Returns undefined if no connections are parked.
   */
  planDiscard(): { readonly afterMs: number; readonly timeoutMs: number } | undefined {
    const { leftMs } = new ParkedMarker(this.#options.identityDirectory);
    if (leftMs === undefined) return undefined;
    return { afterMs: Math.max(leftMs, ANNOUNCEMENT_MS), timeoutMs: DISCARD_TIMEOUT_MS };
  }

  /** Keeps the socket open for a program that replaces this process. */
  async copyToStandardInput(): Promise<void> {
    if (this.#fd !== undefined) await replaceStandardInput(this.#fd, this.#preparePath('copy'));
  }

  /** Starts an agent and passes it the handover socket. The agent's standard input is a pipe. */
  spawn(program: string, args: readonly string[], env: NodeJS.ProcessEnv): ChildProcess {
    const stdio: StdioOptions = ['pipe', 'inherit', 'inherit'];
    if (this.#fd === undefined) return spawn(program, args, { stdio, env, windowsHide: true });
    const child = spawn(program, args, { stdio: [...stdio, this.#fd, 'pipe'], env: withSocket(env, 'agent') });
    const announcement = child.stdio?.[ANNOUNCEMENT_FD];
    announcement?.on('error', () => undefined).once('data', () => this.#able.add(child));
    const discard = this.planDiscard();
    if (discard === undefined) return child;
    // A child that does not announce itself will never collect the parked connections, so reset them.
    const late = setTimeout(() => this.#able.has(child) || this.#discard(), discard.afterMs).unref();
    child.once('exit', () => clearTimeout(late));
    return child;
  }

  /**
   * Asks an agent to hand its connections over and exit. Returns false, and does nothing, if the agent cannot hand
   * over.
   */
  askToHandOver(child: ChildProcess | undefined): boolean {
    return child !== undefined && this.#able.has(child) && child.kill(HANDOVER_SIGNAL);
  }

  /**
   * Starts a child process that resets the parked connections. If the supervisor itself accepted connections on the
   * handover socket, it could stop accepting only by closing the socket.
   */
  #discard(): void {
    const { installed, flags, env, warn } = this.#options;
    const [program = '', ...args] = [...installed, ...flags];
    const stdio: StdioOptions = ['ignore', 'inherit', 'inherit', this.#fd];
    const limit = { timeout: DISCARD_TIMEOUT_MS, killSignal: 'SIGKILL' } as const;
    spawn(program, args, { stdio, env: withSocket(env, 'discard'), ...limit }).on('error', (error) =>
      warn(`cannot reset the connections that no agent has collected: ${error.message}`),
    );
  }

  #preparePath(name: string): string {
    const directory = join(resolve(this.#options.identityDirectory), 'handover');
    const path = join(directory, name);
    if (Buffer.byteLength(path) > MAX_PATH_BYTES)
      throw new Error(`${path} is too long for a Unix socket path; shorten identity.dir`);
    mkdirSync(directory, { recursive: true, mode: 0o700 });
    rmSync(path, { force: true });
    return path;
  }

  #bind(): number | undefined {
    if (process.platform !== 'linux') return undefined;
    try {
      return bindWithoutAccepting(this.#preparePath('socket')).fd;
    } catch (error) {
      this.#options.warn(`connections will not outlive an upgrade: ${errorMessage(error)}`);
      return undefined;
    }
  }
}

function withSocket(env: NodeJS.ProcessEnv, purpose: 'agent' | 'discard'): NodeJS.ProcessEnv {
  return { ...env, LISTEN_PID: undefined, LISTEN_FDS: '1', LISTEN_FDNAMES: SOCKET_NAME, [HANDOVER_VARIABLE]: purpose };
}
