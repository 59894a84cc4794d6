import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { freeAddress } from '@xylem/testkit';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';
import { parseDocument, stringify } from 'yaml';
import { childEnvironment, xylemCommand } from '@xylem/harness';
import type { Command } from '@xylem/harness';

/** A running `xylem` process. */
export interface XylemProcess {
  readonly pid: number;
  /** Standard output and standard error so far. */
  text(): string;
  readonly exited: Promise<number | null>;
  until(pattern: RegExp): Promise<string>;
  stop(signal?: NodeJS.Signals): Promise<void>;
}

interface RunOptions {
  readonly input?: string;
  /** A command that runs `xylem`, such as `unshare`. */
  readonly wrapper?: readonly string[];
}

interface ServerOptions extends RunOptions {
  /** Keys that are added to root-proxy.yaml. */
  readonly proxyKeys?: Readonly<Record<string, unknown>>;
}

/**
 * A temporary home directory with real `xylem` processes and a node that responds with `hello`. Everything is removed
 * after the test.
 */
export class Machine {
  readonly home = mkdtempSync(join(tmpdir(), 'xylem-machine-'));
  /** The release that runs commands from now on. */
  program: Command = xylemCommand();
  /** The command that runs every `xylem` for which the caller names no other. */
  wrapper: readonly string[] = [];
  #login: readonly string[] = [];
  readonly #running = new Set<XylemProcess>();
  readonly #node = createServer((socket) => socket.on('error', () => undefined).end('hello')).listen(0, '127.0.0.1');

  constructor(t: TestContext) {
    t.after(async () => {
      await Promise.all([...this.#running].map((each) => each.stop('SIGKILL')));
      this.#node.close();
      rmSync(this.home, { recursive: true, force: true });
    });
  }

  start(args: readonly string[], { input = '', wrapper = this.wrapper }: RunOptions = {}): XylemProcess {
    const [file = '', ...first] = [...wrapper, ...this.program];
    const env = { ...childEnvironment(), HOME: this.home, XDG_CONFIG_HOME: join(this.home, '.config') };
    const child = spawn(file, [...first, ...args], { env, cwd: this.home });
    let text = '';
    for (const stream of [child.stdout, child.stderr])
      stream.setEncoding('utf8').on('data', (chunk: string) => (text += chunk));
    child.stdin.on('error', () => undefined).end(input);
    const exited = once(child, 'close').then(() => (this.#running.delete(running), child.exitCode));
    const running: XylemProcess = {
      pid: child.pid ?? 0,
      text: () => text,
      exited,
      until: (pattern) =>
        eventually(
          () => {
            if (!this.#running.has(running)) assert.match(text, pattern);
            return text;
          },
          pattern,
          LONG_WAIT,
        ).then((match) => match.input),
      stop: async (signal = 'SIGTERM') => {
        child.kill(signal);
        await exited;
      },
    };
    this.#running.add(running);
    return running;
  }

  /** Runs a command and returns its exit status and output, separated by a space. */
  async run(args: readonly string[], options?: RunOptions): Promise<string> {
    const running = this.start(args, options);
    return `${await running.exited} ${running.text()}`;
  }

  /** Starts `xylem server` on free ports and logs alice in. `keys` are added to its registry.yaml. */
  async server(dir: string, keys?: Readonly<Record<string, unknown>>, options?: ServerOptions): Promise<XylemProcess> {
    const [root, listen] = [await freeAddress(), await freeAddress()];
    const log = { level: 'warn' };
    const registry = {
      id: 'r1',
      root,
      listen,
      enrol: { listen: await freeAddress() },
      ops: { listen: await freeAddress() },
      dataDir: dir,
      store: { kind: 'embedded', dataDir: dir },
      audit: { file: join(dir, 'registry.audit') },
      log,
    };
    const proxy = {
      id: 'p1',
      registries: [listen],
      listen: root,
      peer: { listen: await freeAddress() },
      ops: { listen: await freeAddress() },
      identity: { dir: join(dir, 'p1') },
      audit: { file: join(dir, 'root-proxy.audit') },
      log,
    };
    mkdirSync(dir, { mode: 0o700 });
    writeFileSync(join(dir, 'registry.yaml'), stringify({ ...registry, ...keys }));
    writeFileSync(join(dir, 'root-proxy.yaml'), stringify({ ...proxy, ...options?.proxyKeys }));
    const password = this.secret('password', 'a long enough password');
    const server = this.start(['server', '--dir', dir, '--user', 'alice', '--password-file', password], options);
    this.#login = /xylem (login .*)/.exec(await server.until(/more machines/))?.[1]?.split(' ') ?? [];
    assert.match(await this.logIn(), /^0 .*logged in as alice/s);
    return server;
  }

  logIn(): Promise<string> {
    return this.run([...this.#login, '--password-file', join(this.home, 'password')]);
  }

  /** Joins and runs an agent whose node has the agent's name. */
  async agent(serverDir: string, name: string, flags: readonly string[] = []): Promise<XylemProcess> {
    const added = await this.run(['tokens', 'add', '--leaf', 'berlin', '--admin-dir', join(serverDir, 'admin')]);
    const input = /^(?:0 )?(xylem-join\S+)/m.exec(added)?.[1] ?? assert.fail(added);
    const node = `${name}=127.0.0.1:${this.nodePort}`;
    return this.start(['join', '--node', node, '--name', name, '--dir', join(this.home, name), ...flags], { input });
  }

  /** Resolves when alice reaches the node of this agent. */
  async waitUntilReachable(name: string): Promise<void> {
    await eventually(() => this.run(['connect', `${name}.berlin:${this.nodePort}`]), /^0 hello$/, LONG_WAIT);
  }

  secret(name: string, text: string): string {
    writeFileSync(join(this.home, name), text, { mode: 0o600 });
    return join(this.home, name);
  }

  get nodePort(): number {
    return (this.#node.address() as AddressInfo).port;
  }
}

export function setConfigKeys(file: string, keys: Readonly<Record<string, unknown>>): void {
  const document = parseDocument(readFileSync(file, 'utf8'));
  for (const [key, value] of Object.entries(keys)) document.set(key, value);
  writeFileSync(file, String(document));
}

/** Requests a path from the `ops.listen` address in a configuration file and returns the status and body. */
export async function fetchOpsEndpoint(file: string, path: string): Promise<string> {
  const response = await fetch(
    `http://${String(parseDocument(readFileSync(file, 'utf8')).getIn(['ops', 'listen']))}${path}`,
  );
  return `${response.status} ${await response.text()}`;
}

export function etcdStoreConfig(endpoint: string): Readonly<Record<string, unknown>> {
  return { store: { kind: 'etcd', endpoints: [endpoint], anyEtcdClientBecomesAdministrator: true } };
}
