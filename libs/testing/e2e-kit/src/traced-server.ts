import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import type { ChildProcessWithoutNullStreams } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { childEnvironment, xylemCommand } from '@xylem/harness';
import { freeAddress } from '@xylem/testkit';
import type { XylemResult } from './joined-deployment.ts';

/** `xylem server`, an agent with the node `echo.berlin`, and a logged-in user, all with the same OTEL_* variables. */
export class TracedServer {
  readonly #directory = mkdtempSync(join(tmpdir(), 'xylem-traced-'));
  readonly #children: ChildProcessWithoutNullStreams[] = [];
  readonly #echo = createServer({ allowHalfOpen: true }, (socket) => socket.on('error', () => undefined).pipe(socket));
  #env: NodeJS.ProcessEnv = {};

  async start(variables: NodeJS.ProcessEnv): Promise<void> {
    // The CLI's default export timeout is too short for a busy test machine.
    const home = { HOME: this.#directory, XDG_CONFIG_HOME: this.#directory, OTEL_EXPORTER_OTLP_TIMEOUT: '10000' };
    this.#env = { ...childEnvironment(), ...home, ...variables };
    const [root, echo] = [await freeAddress(), await freeAddress()];
    await once(this.#echo.listen(Number(echo.split(':')[1]), '127.0.0.1'), 'listening');
    const [data, agent] = [join(this.#directory, 'server'), join(this.#directory, 'agent')];
    const server = this.#spawn(['server', '--address', root, '--leaf', 'berlin', '--user', 'alice', '--dir', data]);
    const instructions = await waitForText(server, 'more users');
    const [token = '', pin = ''] = [/xylem-join\.\S+/, /sha256:\w+/].map((pattern) => pattern.exec(instructions)?.[0]);
    const joining = this.#spawn(['join', '--node', `echo=${echo}`, '--name', 'a1', '--dir', agent], token);
    const login = ['login', '--root', root, '--pin', pin, '--user', 'alice'];
    const [{ status, err }] = await Promise.all([
      collect(this.#spawn([...login, '--password-file', join(data, 'first-password')])),
      waitForText(joining, 'the agent is ready'),
    ]);
    assert.equal(status, 0, err);
  }

  /** Sends "hello" with `xylem connect`. */
  connect(target: string, variables: NodeJS.ProcessEnv = {}): Promise<XylemResult> {
    return collect(this.#spawn(['connect', target], 'hello', variables));
  }

  async close(): Promise<void> {
    const running = this.#children.filter(({ exitCode, signalCode }) => exitCode === null && signalCode === null);
    for (const child of running) child.kill('SIGKILL');
    await Promise.all(running.map((child) => once(child, 'exit')));
    this.#echo.close();
    rmSync(this.#directory, { recursive: true, force: true });
  }

  #spawn(args: readonly string[], input = '', variables: NodeJS.ProcessEnv = {}): ChildProcessWithoutNullStreams {
    const [program, ...first] = xylemCommand();
    const child = spawn(program, [...first, ...args], { env: { ...this.#env, ...variables } });
    child.stdin.on('error', () => undefined).end(input);
    this.#children.push(child);
    return child;
  }
}

async function collect(child: ChildProcessWithoutNullStreams): Promise<XylemResult> {
  const [out, err] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')]);
  return { status: child.exitCode, out, err };
}

/** Resolves with the standard error output once it contains `expected`. Rejects if the process exits first. */
function waitForText(child: ChildProcessWithoutNullStreams, expected: string): Promise<string> {
  let output = '';
  child.stdout.resume();
  return new Promise((resolve, reject) => {
    child.stderr.on('data', (chunk: Buffer) => {
      output += chunk.toString();
      if (output.includes(expected)) resolve(output);
    });
    child.once('close', () => reject(new Error(`exited before printing "${expected}": ${output}`)));
  });
}
