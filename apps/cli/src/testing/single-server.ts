import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freeAddress } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { runCommand, runXylem, startXylem } from './run.ts';
import type { CliResult } from './run.ts';

export const PASSWORD = 'a long enough password';

/** `xylem server` with the site `first` and the administrator alice, who is logged in. */
export class SingleServer {
  readonly directory = mkdtempSync(join(tmpdir(), 'xylem-server-'));
  /** The public host:port. */
  root = '';
  #pin = '';
  readonly #stops: (() => Promise<unknown>)[] = [];

  async start(): Promise<void> {
    this.root = await freeAddress();
    const password = this.writeFile('password', PASSWORD);
    const address = ['--address', '127.0.0.1', '--port', this.root.split(':')[1] ?? ''];
    const user = ['--user', 'alice', '--password-file', password];
    const args = ['server', '--dir', join(this.directory, 'server'), '--site', 'first', ...address, ...user];
    const output = await this.#launch(args, 'more machines');
    this.#pin = /sha256:[0-9a-f]+/.exec(output)?.[0] ?? assert.fail(output);
    await this.logIn('alice', ...user);
  }

  /** Starts an agent that offers the node `web` in the site `first`. */
  async joinAgent(): Promise<void> {
    const { out: token } = await this.runAs('alice', 'tokens', 'add', '--site', 'first');
    const directory = join(this.directory, 'agent');
    const args = ['join', '--name', 'a1', '--node', 'web=127.0.0.1:80', '--dir', directory, '--no-start'];
    const { status, err } = await runXylem(args, { HOME: this.directory }, token);
    assert.equal(status, 0, err);
    await this.#launch(['leaf-agent', '--config', join(directory, 'leaf-agent.yaml')], 'service.ready', {
      XYLEM_OPS_LISTEN: '127.0.0.1:0',
      XYLEM_LOG_LEVEL: 'info',
    });
  }

  /** Starts a long-running command, and resolves with its output once that contains `ready` or it has ended. */
  async #launch(args: readonly string[], ready: string, env: NodeJS.ProcessEnv = {}): Promise<string> {
    const child = startXylem(args, { HOME: this.directory, ...env });
    const closed = once(child, 'close');
    this.#stops.push(() => (child.kill('SIGKILL'), closed));
    let output = '';
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk: Buffer) => (output += String(chunk)));
    await eventually(() => output.includes(ready) || child.exitCode !== null, { describe: () => output });
    assert.ok(output.includes(ready), output);
    return output;
  }

  /** Logs in with a home directory of that name. */
  async logIn(home: string, ...flags: readonly string[]): Promise<void> {
    const args = ['login', '--root', this.root, '--pin', this.#pin, ...flags];
    const { status, err } = await runXylem(args, { HOME: join(this.directory, home) });
    assert.equal(status, 0, err);
  }

  identityOf(home: string): string {
    return join(this.directory, home, '.config', 'xylem');
  }

  runAs(home: string, ...args: readonly string[]): Promise<CliResult> {
    return runCommand([...args, '--root', this.root, '--identity-dir', this.identityOf(home)]);
  }

  writeFile(name: string, text: string): string {
    writeFileSync(join(this.directory, name), text, { mode: 0o600 });
    return join(this.directory, name);
  }

  async stop(): Promise<void> {
    await Promise.all(this.#stops.map((stop) => stop()));
    rmSync(this.directory, { recursive: true, force: true });
  }
}
