/** The root proxy's connection to the registry process. If that process exits, a new one is started. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { connect } from 'node:net';
import type { Socket } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { errorMessage } from '@xylem/base';
import { withDeadline } from '@xylem/net';
import { EXIT } from '@xylem/service';
import { readControlMessage, writeControlMessage } from '@xylem/client/background/control';
import { SERVER_REGISTRY_COMMAND, selfCommand } from '@xylem/client/host/self-command';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import type { Note } from '@xylem/client/terminal/terminal';
import { environmentWithAllocator } from '@xylem/platform';
import { REGISTRY_STOP_MS, responseSchema } from './messages.ts';
import type { ServerRequest, ServerResponse } from './messages.ts';

const RESPONSE_MS = 60_000;
const CONNECT_MS = 60_000;
const RETRY_MS = 50;
/**
 * Timeout for the registry's startup. It doubles after each start that times out, so that a long migration of the store
 * still finishes.
 */
const START_MS = { first: 60_000, max: 3_600_000 } as const;
const STARTUP_ATTEMPTS = 3;
const POLL_MS = 1_000;
/** A request that needs no action, and that the registry of every release understands. */
const PING = {
  kind: 'check',
  isRegistered: true,
  certificate: { notAfterMs: Number.MAX_SAFE_INTEGER, trustGeneration: Number.MAX_SAFE_INTEGER },
} as const;

export class RegistryLink {
  readonly #directory: string;
  readonly #path: string | undefined;
  readonly #note: Note;
  #socket: Socket | undefined;
  #isReady = false;
  #hasBeenReady = false;
  #isStopping = false;
  #starting: Promise<void> | undefined;
  /** Serializes requests. At most three are queued: an identity check, an audit file operation and a ping. */
  #turn: Promise<unknown> = Promise.resolve();

  /**
   * @param path The socket of a registry that systemd runs under another account. If undefined, the registry runs as a
   * child process.
   */
  constructor(directory: string, path: string | undefined, note: Note) {
    this.#directory = directory;
    this.#path = path;
    this.#note = note;
  }

  /**
   * Starts the registry if it is not running. If the first start fails, the registry prints the cause, and this process
   * exits with the registry's status.
   */
  start(): Promise<void> {
    return (this.#starting ??= this.#start(START_MS.first).finally(() => (this.#starting = undefined)));
  }

  /** Like `start`, but retries if the registry is killed before it is ready. */
  startFirst(): Promise<void> {
    return this.supervise(() => this.start());
  }

  /** Runs a step of the server's startup. If the registry exits meanwhile, restarts it and retries the failed step. */
  async supervise<T>(step: () => Promise<T>): Promise<T> {
    let reviving: Promise<unknown> | undefined;
    const revive = (): Promise<unknown> =>
      (reviving ??= this.ask(PING)
        .catch(() => this.start())
        .catch(() => undefined)
        .finally(() => (reviving = undefined)));
    for (let attempt = 1; ; attempt += 1) {
      // A registry that is still starting counts as a replacement, so that a step that needed it is repeated.
      const socket = this.#isReady ? this.#socket : undefined;
      const timer = setInterval(() => void revive(), POLL_MS);
      try {
        return await step();
      } catch (error) {
        await revive();
        if (this.#socket === socket || attempt === STARTUP_ATTEMPTS) throw error;
      } finally {
        clearInterval(timer);
      }
    }
  }

  async #start(limitMs: number): Promise<void> {
    if (this.#isReady || this.#isStopping) return;
    const socket = (this.#socket = await (this.#path === undefined ? this.#spawn() : connectWhenListening(this.#path)));
    socket.on('error', () => undefined);
    const greeting = await readControlMessage(socket, limitMs);
    if (greeting === 'ready') return void (this.#isReady = this.#hasBeenReady = true);
    if (greeting === undefined && socket.readable) {
      socket.destroy();
      const remedy = this.#path === undefined ? '' : '; if that process does not exit, send it SIGKILL';
      this.#note(`xylem server: the registry is not ready after ${limitMs / 1_000} s; starting another${remedy}\n`);
      return this.#start(Math.min(2 * limitMs, START_MS.max));
    }
    socket.destroy();
    if (typeof greeting === 'number' && !this.#hasBeenReady) process.exit(greeting || EXIT.operating);
    throw new CommandError(STATUS.failed, "the registry's process ended before it was ready");
  }

  /** Rejects if the request fails or the registry is not running. */
  ask(request: ServerRequest): Promise<ServerResponse> {
    const response = this.#turn.then(() => this.#exchange(request));
    this.#turn = response.catch(() => undefined);
    return response;
  }

  get isReady(): boolean {
    return this.#isReady;
  }

  /** Stops the registry, and resolves once it has closed its store. Rejects if it does not stop cleanly. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    const stopped = this.#turn.then(() => (this.#isReady ? this.#send({ kind: 'stop' }) : undefined));
    const status = await withDeadline(stopped, REGISTRY_STOP_MS, () => EXIT.operating);
    this.#socket?.destroy();
    if (typeof status === 'number' && status !== EXIT.ok) throw new Error('the registry did not stop cleanly');
  }

  #send(request: ServerRequest): Promise<unknown> {
    if (this.#socket === undefined || !this.#isReady) throw new Error('the registry is not running');
    writeControlMessage(this.#socket, request);
    return readControlMessage(this.#socket, RESPONSE_MS);
  }

  async #exchange(request: ServerRequest): Promise<ServerResponse> {
    const message = await this.#send(request);
    const { data } = responseSchema.safeParse(message);
    if (data?.error !== undefined) throw new Error(data.error);
    if (data !== undefined) return data;
    const isSilent = message === undefined && this.#socket?.readable === true;
    const problem = `the registry's process ${isSilent ? 'does not respond' : 'has ended'}`;
    this.#isReady = false;
    this.#socket?.destroy();
    // This process cannot kill a registry that runs under another account, so the operator must do so.
    const remedy =
      isSilent && this.#path !== undefined ? 'send it SIGKILL, and another will start' : 'starting another';
    if (!this.#isStopping) this.#note(`xylem server: ${problem}; ${remedy}\n`);
    throw new Error(problem);
  }

  async #spawn(): Promise<Socket> {
    const [program = '', ...first] = selfCommand();
    const args = [...first, SERVER_REGISTRY_COMMAND, this.#directory];
    const child = spawn(program, args, {
      stdio: ['ignore', 'inherit', 'inherit', 'overlapped'],
      env: environmentWithAllocator(),
    });
    await once(child, 'spawn');
    const socket = child.stdio[3] as Socket;
    // Kill the registry when the socket closes, because a hung process would keep the store locked.
    return socket.once('close', () => child.kill('SIGKILL'));
  }
}

async function connectWhenListening(path: string): Promise<Socket> {
  for (const deadline = performance.now() + CONNECT_MS; ; await delay(RETRY_MS)) {
    const socket = connect({ path });
    try {
      await once(socket, 'connect');
      return socket;
    } catch (cause) {
      if (performance.now() > deadline)
        throw new CommandError(STATUS.failed, `cannot reach the registry's process: ${errorMessage(cause)}`, { cause });
    }
  }
}
