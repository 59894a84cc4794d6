/** Runs `xylem` and OpenSSH as a user would, in a home directory of their own. */
import { execFile, spawn } from 'node:child_process';
import type { ChildProcessWithoutNullStreams } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { childEnvironment, xylemCommand } from '@xylem/harness';
import { guardChild } from '@xylem/testkit';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { Transcript } from './channel.ts';
import type { Conversation } from './channel.ts';

/** A running program. Its transcript holds the standard output, and ends with the standard error. */
export interface Program extends Conversation {
  readonly exited: Promise<number | null>;
  /** Presses Ctrl-C. */
  readonly interrupt: () => void;
}

export class Programs {
  readonly environment: NodeJS.ProcessEnv;
  /** Runs the `xylem` under test. It is first in PATH, where `xylem ssh` looks for its ProxyCommand. */
  readonly xylem: string;
  readonly #running = new Map<ChildProcessWithoutNullStreams, Program>();

  constructor(home: string) {
    const bin = join(home, 'bin');
    mkdirSync(bin);
    this.xylem = join(bin, 'xylem');
    const command = xylemCommand().map((word) => `'${word}'`);
    writeFileSync(this.xylem, `#!/bin/sh\nexec ${command.join(' ')} "$@"\n`, { mode: 0o755 });
    const inherited = childEnvironment();
    const own = { HOME: home, XDG_CONFIG_HOME: join(home, '.config'), PATH: `${bin}:${inherited['PATH']}` };
    // Commands go on while the site proxy is cut off.
    const partial = { XYLEM_ALLOW_PARTIAL: '1' };
    this.environment = {
      ...inherited,
      ...own,
      ...partial,
      SSH_AUTH_SOCK: undefined,
      DBUS_SESSION_BUS_ADDRESS: 'disabled:',
    };
  }

  start(program: string, args: readonly string[], variables: NodeJS.ProcessEnv = {}): Program {
    // In its own process group, the program has no terminal to prompt on and can be ended with its children.
    const child = spawn(program, args, { env: { ...this.environment, ...variables }, detached: true });
    guardChild(child, undefined, 'group');
    const transcript = new Transcript();
    let errors = '';
    child.stdin.on('error', () => undefined);
    child.stdout.on('data', (chunk: Buffer) => transcript.add(chunk));
    child.stderr.on('data', (chunk: Buffer) => (errors = `${errors}${chunk.toString()}`.slice(-2_000)));
    const exited = once(child, 'close').then(() => {
      this.#running.delete(child);
      transcript.end(`status ${child.exitCode}: ${errors}`);
      return child.exitCode;
    });
    const write = (data: string | Buffer): void => void child.stdin.write(data);
    const running = {
      transcript,
      exited,
      write,
      interrupt: () => void child.kill('SIGINT'),
      close: () => this.#kill(child),
    };
    this.#running.set(child, running);
    return running;
  }

  /** Runs `xylem` to its end. Rejects if it fails. */
  async run(...args: readonly string[]): Promise<{ readonly stdout: string; readonly stderr: string }> {
    const options = { env: this.environment, timeout: WAIT_MS, maxBuffer: Infinity };
    const running = promisify(execFile)(this.xylem, args, options);
    running.child.stdin?.end();
    return running;
  }

  async close(): Promise<void> {
    const running = [...this.#running.values()];
    for (const program of running) program.close();
    await Promise.all(running.map(({ exited }) => exited));
  }

  #kill(child: ChildProcessWithoutNullStreams): void {
    if (child.pid === undefined || !this.#running.has(child)) return;
    child.ref();
    try {
      process.kill(-child.pid, 'SIGKILL');
    } catch {
      // The whole group has already exited.
    }
  }
}
