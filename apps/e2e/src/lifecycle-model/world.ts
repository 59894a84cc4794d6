import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { generateKeyPairSync } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { setConfigKeys } from '@xylem/e2e-kit/machine';
import type { Command } from '@xylem/harness';
import { sshKeyLine, sshPublicKey } from '@xylem/pki';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';
import { Computer } from './computer.ts';
import { Device } from './device.ts';
import { APP_PORT, NODE_PORT, installSshd, startServices, withSshDirectory } from './services.ts';

/** The shortest that a registry accepts, so that keys are superseded and certificates expire between steps. */
export const CERTIFICATE_TTL_MS = 10_000;
/** libfaketime and the services each read the clock once a second. */
export const CLOCK_NOTICED_MS = 3_000;
/** The policy has an app for each of the first sites. */
export const MAX_APPS = 32;

const GUESTS = ['bob', 'carol'];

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
  /** The `nodeHost` of each machine of an earlier site with the same name. */
  readonly predecessors?: readonly string[];
}

export interface LifeEvent<Subject> {
  readonly weight: number;
  /** Whether the event runs commands that can be killed. */
  readonly isCommand?: true;
  /** The values of its argument. */
  readonly values?: readonly number[];
  readonly when?: (subject: Subject, world: World) => boolean;
  readonly run: (subject: Subject, world: World, value: number) => unknown;
}

interface WorldOptions {
  readonly directory: string;
  /** The release under test, and the one to which it is rolled back. */
  readonly tested: Command;
  readonly earlier: Command;
  /** The name of the release under test, unless that is the checkout. */
  readonly release: string | undefined;
  readonly patienceMs: number;
}

/** A deployment of `xylem server`, its machines and a user's laptop. */
export class World {
  readonly options: WorldOptions;
  readonly machines: Machine[] = [];
  readonly laptop: Computer;
  readonly guestLaptop: Computer;
  /** The guests whose access is withdrawn. */
  readonly withdrawn = new Set<string>();
  server: Computer;
  host = '192.0.2.1';
  portChanges = 0;
  earlierPorts: number[] = [];
  elapsedHours = 0;
  caStepsSinceBackup = Infinity;
  accessToken = '';
  /** What a restore of the last backup needs: its passphrase, and the logs of the servers that were lost since. */
  restoreFlags: string[] = [];
  /** Whether the store can be rolled back. A restore, a downgrade or a step of a CA rotation discards the snapshot. */
  hasSnapshot = false;
  /** If set, each command is first killed at this change of its directory, and then repeated. */
  killAtChange: number | undefined;
  /** A site that reuses a name gets the same key, so that no refusal hides that a removed machine is reachable. */
  readonly #siteKeys = new Map<string, { publicKey: KeyObject; privateKey: KeyObject }>();
  readonly #answering = new Set<string>();
  readonly #passwordFile: string;
  #serial = 1;
  #pin = '';

  constructor(options: WorldOptions) {
    this.options = options;
    this.server = this.create(Computer, 'server');
    this.laptop = this.create(Computer, 'laptop');
    this.guestLaptop = this.create(Computer, 'guests');
    this.#passwordFile = join(options.directory, 'password');
  }

  async install(): Promise<void> {
    startServices(this);
    writeFileSync(this.#passwordFile, 'a long enough password', { mode: 0o600 });
    await this.restartServer('--address', this.host, '--user', 'alice', '--password-file', this.#passwordFile);
    setConfigKeys(join(this.server.dir, 'registry.yaml'), { authority: { certificateTtlMs: CERTIFICATE_TTL_MS } });
    await this.restartServer();
    const apps = Array.from({ length: MAX_APPS }, (_, at) => [`m${at + 1}.apps.test`, `app.m${at + 1}:${APP_PORT}`]);
    const rule = { name: 'all', allow: ['alice'], sites: ['*'], nodes: ['*'], logins: ['root'] };
    const file = join(this.options.directory, 'policy.yaml');
    const rules = [rule, ...GUESTS.map((name) => ({ name, allow: [name], sites: ['*'], nodes: ['*'] }))];
    for (const name of GUESTS) await this.admin(['users', 'add', name, '--password-file', this.#passwordFile]);
    writeFileSync(file, JSON.stringify({ admins: ['alice'], rules, apps: Object.fromEntries(apps) }));
    await this.admin(['policy', 'set', file]);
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

  get login(): readonly string[] {
    return ['login', '--root', this.address, '--pin', this.#pin, '--password-file', this.#passwordFile];
  }

  get passphrase(): readonly string[] {
    return ['--passphrase-file', this.#passwordFile];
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

  async passTime(hours: number): Promise<void> {
    this.elapsedHours += hours;
    for (const each of [this.server, this.laptop, this.guestLaptop]) each.setClock(this.elapsedHours);
    for (const each of this.devices) each.setClock(this.elapsedHours + each.clockErrorHours);
    await delay(CLOCK_NOTICED_MS);
  }

  /** Makes the server unreachable until `keepNeededHosts` is called. */
  disconnectServer(): void {
    for (const host of this.#answering) this.#route('del', host);
  }

  /** An earlier host answers only for a machine that may know no later one, which is an exception to the guarantee. */
  keepNeededHosts(): void {
    const known = this.devices.map((each) => each.savedHost);
    for (const host of [this.host, ...known]) if (!this.#answering.has(host)) this.#route('add', host);
  }

  /** Returns the next machine, which has an empty disk and has not joined. */
  createMachine(): Machine {
    const number = this.machines.length + 1;
    const name = `m${number}`;
    const nodeHost = `127.0.1.${number}`;
    installSshd(this, nodeHost);
    return { name, site: name, nodeHost, device: this.create(Device, name) };
  }

  /** Returns the machine's `xylem` for a command that changes its SSH server. */
  asRootOf({ device, nodeHost }: Machine): Command {
    return [...withSshDirectory(this, nodeHost), ...device.program];
  }

  async join(tokenFlags: readonly string[] = [], machine = this.createMachine()): Promise<void> {
    const { site: name, nodeHost, device } = machine;
    const only = tokenFlags.includes('--uses') ? [] : ['--name', name];
    const addToken = async (): Promise<string | undefined> =>
      /xylem-join\S+/.exec(await this.admin(['tokens', 'add', '--site', name, ...only, ...tokenFlags]))?.[0];
    const ports = Object.entries({ node: NODE_PORT, app: APP_PORT, shell: 22 });
    const nodes = ports.flatMap(([node, port]) => ['--node', `${node}=${nodeHost}:${port}`]);
    const args = ['join', '--name', name, ...nodes, '--ssh', '--dir', device.dir, '--no-start'];
    const xylem = this.asRootOf(machine);
    if (this.killAtChange !== undefined) await device.interrupt(args, this.killAtChange, await addToken(), xylem);
    await eventually(async () => device.run(args, await addToken(), xylem), /^0 .*SSH server accepts/s);
    // The site is not locked, because a lock refuses web apps. Its key is as `xylem site unlock` leaves it.
    const key = this.#siteKeys.getOrInsertComputed(name, () => generateKeyPairSync('ed25519'));
    writeFileSync(join(device.dir, 'site-key'), key.privateKey.export({ type: 'pkcs8', format: 'pem' }));
    await device.commission(this.host);
    this.machines.push(machine);
  }

  /** Joins with the token that a command prints. A join that was killed is repeated with the same token. */
  async joinKeepingSetup(machine: Machine, tokenCommand: readonly string[]): Promise<void> {
    const { site, device } = machine;
    const token = /xylem-join\S+/.exec(await this.admin(tokenCommand))?.[0];
    const args = ['join', '--name', site, '--keep-setup', '--ssh', '--dir', device.dir, '--no-start'];
    const xylem = this.asRootOf(machine);
    if (this.killAtChange !== undefined) await device.interrupt(args, this.killAtChange, token, xylem);
    // The kill may have come after the join had finished.
    const expected = this.killAtChange === undefined ? /^0 / : /^0 |unknown, used or expired/;
    await eventually(() => device.run(args, token, xylem), expected, LONG_WAIT);
    await device.stop('SIGTERM');
    await device.commission(this.host);
    this.machines.push(machine);
  }

  async logIn(): Promise<void> {
    rmSync(join(this.laptop.home, '.config'), { recursive: true, force: true });
    const args = [...this.login, '--user', 'alice'];
    await eventually(() => this.laptop.run(args), /^0 /, { ...LONG_WAIT, intervalMs: 3_000 });
    this.accessToken = (await this.laptop.run(['login', '--print-token'])).slice('0 '.length).trim();
    // Earlier releases neither make nor relay a proof. A renamed site has no line, because its pin must follow it.
    const isMixed = [this.server, ...this.devices].some((each) => this.isDowngraded(each));
    if (isMixed || this.options.release !== undefined) return;
    const pins = [...this.#siteKeys].map(
      ([site, { publicKey }]) => `${site} ${sshKeyLine(sshPublicKey(publicKey), '')}\n`,
    );
    writeFileSync(join(this.laptop.home, '.config/xylem/known-sites'), pins.join(''));
  }

  /** Returns why the user cannot reach the machine's node, or undefined if they can. */
  async dial({ site, nodeHost }: Machine): Promise<string | undefined> {
    const result = await this.laptop.run(['connect', `node.${site}:${NODE_PORT}`]);
    assert.doesNotMatch(result, /impostor|proof of site/, 'the user got a false alarm');
    return result.includes(`hello from ${nodeHost}\n`) ? undefined : result;
  }

  #route(verb: 'add' | 'del', host: string): void {
    execFileSync('ip', ['address', verb, `${host}/32`, 'dev', 'lo']);
    this.#answering[verb === 'add' ? 'add' : 'delete'](host);
  }
}
