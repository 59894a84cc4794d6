import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { setConfigKeys } from '@xylem/e2e-kit/machine';
import type { Command } from '@xylem/harness';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';
import { Computer } from './computer.ts';
import { Device } from './device.ts';

/** The shortest that a registry accepts, so that keys are superseded and certificates expire between steps. */
export const CERTIFICATE_TTL_MS = 10_000;
const NODE_PORT = 8_000;

export interface Machine {
  /** What steps call it. A replacement or a rename removes one machine and adds the next. */
  readonly name: string;
  /** The name of both its site and its agent. */
  readonly site: string;
  /** The address of its node. The node answers with it, which tells new hardware from the hardware that it replaced. */
  readonly nodeHost: string;
  device: Device;
  clone?: Device | undefined;
  isRemoved?: boolean;
  wasApproved?: boolean;
  /** Whether something that release 0.5 cannot recover from has happened since the machine was last reached. */
  needsThisRelease?: boolean;
}

interface WorldOptions {
  readonly directory: string;
  /** The release under test, and the one to which it is rolled back. */
  readonly tested: Command;
  readonly earlier: Command;
  readonly patienceMs: number;
}

/** A deployment of `xylem server`, its machines and a user's laptop. */
export class World {
  readonly options: WorldOptions;
  readonly machines: Machine[] = [];
  readonly laptop: Computer;
  server: Computer;
  host = '192.0.2.1';
  portChanges = 0;
  earlierPorts: number[] = [];
  elapsedHours = 0;
  caStepsSinceBackup = Infinity;
  /** The logs of the servers that were lost since the backup. */
  auditLogs: string[] = [];
  /** If set, each command is first killed at this change of its directory, and then repeated. */
  killAtChange: number | undefined;
  readonly #answering = new Set<string>();
  readonly #passwordFile: string;
  #serial = 1;
  #pin = '';

  constructor(options: WorldOptions) {
    this.options = options;
    this.server = this.create(Computer, 'server');
    this.laptop = this.create(Computer, 'laptop');
    this.#passwordFile = join(options.directory, 'password');
  }

  async install(): Promise<void> {
    const node = createServer((socket) =>
      socket.on('error', () => undefined).end(`hello from ${socket.localAddress}\n`),
    );
    node.listen(NODE_PORT, '0.0.0.0');
    writeFileSync(this.#passwordFile, 'a long enough password', { mode: 0o600 });
    await this.restartServer('--address', this.host, '--user', 'alice', '--password-file', this.#passwordFile);
    setConfigKeys(join(this.server.dir, 'registry.yaml'), { authority: { certificateTtlMs: CERTIFICATE_TTL_MS } });
    await this.restartServer();
  }

  nextSerial(): number {
    return (this.#serial += 1);
  }

  create<T>(Kind: new (home: string, program: Command, clockHours: number) => T, name: string): T {
    const { directory, tested } = this.options;
    return new Kind(join(directory, `${name}-${this.nextSerial()}`), tested, this.elapsedHours);
  }

  get port(): number {
    return 7_200 + 2 * this.portChanges;
  }

  get address(): string {
    return `${this.host}:${this.port}`;
  }

  get devices(): readonly Device[] {
    return this.machines.flatMap(({ device, clone }) => (clone === undefined ? [device] : [device, clone]));
  }

  isDowngraded({ program }: Computer): boolean {
    return program !== this.options.tested;
  }

  /** Runs a command on the server. It is repeated while the registry is unavailable. */
  async onServer(args: readonly string[], expected = /^0 /): Promise<string> {
    if (this.killAtChange !== undefined) await this.server.interrupt(args, this.killAtChange);
    const { input } = await eventually(() => this.server.run(args), /^(?!69 )/, LONG_WAIT);
    assert.ok(expected.test(input), `xylem ${args.join(' ')} exited with ${input}`);
    return input;
  }

  admin(args: readonly string[], expected?: RegExp): Promise<string> {
    return this.onServer([...args, '--admin-dir', join(this.server.dir, 'admin')], expected);
  }

  async restartServer(...flags: readonly string[]): Promise<void> {
    const { server, killAtChange } = this;
    const args = ['server', '--dir', server.dir];
    const start = async (given: readonly string[]): Promise<void> => {
      await server.stop('SIGTERM');
      server.start(args, given);
      const banner = /--pin (\S+).*more machines/s;
      [, this.#pin = ''] = await eventually(() => server.service?.output ?? '', banner, LONG_WAIT);
    };
    await server.stop('SIGTERM');
    this.disconnectServer();
    this.keepNeededHosts();
    if (killAtChange !== undefined) {
      await server.interrupt([...args, ...flags], killAtChange);
      await start([]);
    }
    await start(flags);
  }

  /** Makes the server unreachable until `keepNeededHosts` is called. */
  disconnectServer(): void {
    for (const host of this.#answering) this.#route('del', host);
  }

  /** An earlier host answers only for a machine that may know no later one, which is an exception to the guarantee. */
  keepNeededHosts(): void {
    const known = this.devices.map((each) => (this.isDowngraded(each) ? each.configuredHost : each.savedHost));
    for (const host of [this.host, ...known]) if (!this.#answering.has(host)) this.#route('add', host);
  }

  /** Returns the next machine, which has an empty disk and has not joined. */
  createMachine(): Machine {
    const number = this.machines.length + 1;
    const name = `m${number}`;
    return { name, site: name, nodeHost: `127.0.1.${number}`, device: this.create(Device, name) };
  }

  async join(...tokenFlags: readonly string[]): Promise<void> {
    const machine = this.createMachine();
    const { name, nodeHost, device } = machine;
    const only = tokenFlags.includes('--uses') ? [] : ['--name', name];
    const addToken = async (): Promise<string | undefined> =>
      /xylem-join\S+/.exec(await this.admin(['tokens', 'add', '--site', name, ...only, ...tokenFlags]))?.[0];
    const args = ['join', '--name', name, '--node', `node=${nodeHost}:${NODE_PORT}`, '--dir', device.dir, '--no-start'];
    if (this.killAtChange !== undefined) await device.interrupt(args, this.killAtChange, await addToken());
    await eventually(async () => device.run(args, await addToken()), /^0 /);
    await device.commission(this.host);
    this.machines.push(machine);
  }

  /** Joins with the token that a command prints. A join that was killed is repeated with the same token. */
  async joinKeepingSetup(machine: Machine, tokenCommand: readonly string[]): Promise<void> {
    const { site, device } = machine;
    const token = /xylem-join\S+/.exec(await this.admin(tokenCommand))?.[0];
    const args = ['join', '--name', site, '--keep-setup', '--dir', device.dir, '--no-start'];
    if (this.killAtChange !== undefined) await device.interrupt(args, this.killAtChange, token);
    // The kill may have come after the join had finished.
    const expected = this.killAtChange === undefined ? /^0 / : /^0 |unknown, used or expired/;
    await eventually(() => device.run(args, token), expected, LONG_WAIT);
    await device.stop('SIGTERM');
    await device.commission(this.host);
    this.machines.push(machine);
  }

  async logIn(): Promise<void> {
    rmSync(join(this.laptop.home, '.config'), { recursive: true, force: true });
    const args = ['--root', this.address, '--pin', this.#pin, '--user', 'alice', '--password-file', this.#passwordFile];
    await eventually(() => this.laptop.run(['login', ...args]), /^0 /, { ...LONG_WAIT, intervalMs: 3_000 });
  }

  /** Returns why the user cannot reach the machine's node, or undefined if they can. */
  async dial({ site, nodeHost }: Machine): Promise<string | undefined> {
    const result = await this.laptop.run(['connect', `node.${site}:${NODE_PORT}`]);
    return result.includes(`hello from ${nodeHost}\n`) ? undefined : result;
  }

  #route(verb: 'add' | 'del', host: string): void {
    execFileSync('ip', ['address', verb, `${host}/32`, 'dev', 'lo']);
    this.#answering[verb === 'add' ? 'add' : 'delete'](host);
  }
}
