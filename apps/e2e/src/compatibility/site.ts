/** A small deployment on disk that any release can create and any later release can open. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { freeAddress } from '@xylem/testkit';
import { stringify } from 'yaml';
import { childEnvironment, serviceCommand, Service, waitReady, LogRecorder } from '@xylem/harness';
import type { Command } from '@xylem/harness';

const LISTENERS = [
  'registry',
  'enrol',
  'store',
  'public',
  'peer',
  'access',
  'frontDoor',
  'registryOps',
  'proxyOps',
  'agentOps',
] as const;

type Addresses = Readonly<Record<(typeof LISTENERS)[number], string>>;
type ServiceName = 'registry' | 'root-proxy' | 'leaf-agent';

export class CompatibilityDeployment {
  readonly directory = mkdtempSync(join(tmpdir(), 'xylem-compatibility-'));
  readonly recorder = new LogRecorder();
  readonly addresses: Addresses;
  readonly format: number;
  /** The version that runs services and commands from now on. */
  program: Command;
  readonly #creator: Command;
  readonly #services: Service[] = [];
  readonly #echo = createServer({ allowHalfOpen: true }, (socket) => socket.on('error', () => undefined).pipe(socket));

  private constructor(program: Command, format: number, addresses: Addresses) {
    this.program = program;
    this.#creator = program;
    this.format = format;
    this.addresses = addresses;
  }

  /** Writes the configuration files as an operator of that format would. Without `etcd`, the store is embedded. */
  static async create(program: Command, format: number, etcd?: string): Promise<CompatibilityDeployment> {
    const addresses: Record<string, string> = {};
    for (const name of LISTENERS) addresses[name] = await freeAddress();
    const site = new CompatibilityDeployment(program, format, addresses as Addresses);
    await once(site.#echo.listen(0, '127.0.0.1'), 'listening');
    site.#writeConfiguration(etcd);
    site.write('password', 'correct-horse-battery\n');
    return site;
  }

  path(name: string): string {
    return join(this.directory, name);
  }

  write(name: string, content: string): string {
    writeFileSync(this.path(name), content, { mode: 0o600 });
    return this.path(name);
  }

  /** Starts a service without waiting for it. */
  spawn(name: ServiceName, flags: readonly string[] = []): Service {
    const [command, ...args] = serviceCommand(name, this.path(`${name}.yaml`), this.program);
    const spec = { name, command, args: [...args, ...flags], env: this.#env(), logFile: this.path(`${name}.log`) };
    const service = new Service(spec, this.recorder.record);
    this.#services.push(service);
    return service;
  }

  /** Starts a service and waits until it is ready. */
  async start(name: ServiceName, flags: readonly string[] = []): Promise<void> {
    const { registryOps, proxyOps, agentOps } = this.addresses;
    const ops = { registry: registryOps, 'root-proxy': proxyOps, 'leaf-agent': agentOps }[name];
    const since = performance.now();
    await waitReady(this.spawn(name, flags), ops);
    if (name !== 'leaf-agent') return;
    await this.recorder.until('the claim', () => this.recorder.events('claim.recorded', name, since)[0], 60_000);
  }

  async stop(): Promise<void> {
    for (const service of this.#services.splice(0).reverse()) await service.stop(20_000);
  }

  spawnXylem(args: readonly string[]) {
    const [program, ...before] = this.program;
    const child = spawn(program, [...before, ...args], { env: this.#env() });
    child.stdin.on('error', () => undefined);
    return child;
  }

  async tryXylem(args: readonly string[], input = '') {
    const child = this.spawnXylem(args);
    child.stdin.end(input);
    const [out, err] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')]);
    return { status: child.exitCode, out, err };
  }

  /** Runs a command that must succeed, and returns its output. */
  async xylem(args: readonly string[], input = ''): Promise<string> {
    const { status, out, err } = await this.tryXylem(args, input);
    assert.equal(status, 0, `xylem ${args.join(' ')}: ${err}`);
    return out;
  }

  get adminFlags(): readonly string[] {
    return ['--admin-dir', this.path('r1/admin'), '--registry', this.addresses.registry];
  }

  administer(...args: readonly string[]): Promise<string> {
    return this.xylem([...args, ...this.adminFlags]);
  }

  /** The command that joins an agent, as the running release spells it. */
  joinAgent(name: string): readonly string[] {
    const root = ['--root', this.addresses.public];
    return this.#runsFormat1
      ? ['agent', 'join', '--token-file', '-', ...root, '--agent', name, '--identity-dir', this.path(name)]
      : ['join', ...root, '--name', name, '--dir', this.path(name), '--node', 'x=127.0.0.1:9', '--no-start'];
  }

  /** The command that logs a user in, as the running release spells it. */
  login(user: string, pin: string): readonly string[] {
    const access = this.#runsFormat1 ? ['--access', this.addresses.access] : [];
    const who = ['--user', user, '--pin', pin, '--password-file', this.path('password')];
    return ['login', '--root', this.addresses.public, ...access, ...who];
  }

  async close(): Promise<void> {
    await this.stop();
    this.#echo.close();
    rmSync(this.directory, { recursive: true, force: true });
  }

  get #runsFormat1(): boolean {
    return this.format === 1 && this.program === this.#creator;
  }

  #env(): NodeJS.ProcessEnv {
    return { ...childEnvironment(), HOME: this.directory, XDG_CONFIG_HOME: this.path('config') };
  }

  #writeConfiguration(etcd: string | undefined): void {
    const { addresses: at, format } = this;
    const openEtcd = format === 1 ? {} : { anyEtcdClientBecomesAdministrator: true };
    const store =
      etcd === undefined
        ? { store: { kind: 'embedded', dataDir: this.path('r1') } }
        : { dataDir: this.path('r1'), store: { kind: 'etcd', endpoints: [etcd], ...openEtcd } };
    const listeners =
      format === 1
        ? {
            tunnel: { listen: at.public },
            access: { listen: at.access },
            frontDoor: { listen: at.frontDoor, anonymous: 'never' },
          }
        : { listen: at.public };
    const address = `127.0.0.1:${(this.#echo.address() as AddressInfo).port}`;
    const files = {
      registry: {
        id: 'r1',
        listen: at.registry,
        enrol: { listen: at.enrol },
        ops: { listen: at.registryOps },
        ...store,
      },
      'root-proxy': {
        id: 'p1',
        registries: [at.registry],
        identity: { dir: this.path('p1'), tokenFile: this.path('p1.token'), enrol: [at.enrol] },
        peer: { listen: at.peer },
        ops: { listen: at.proxyOps },
        ...listeners,
      },
      'leaf-agent': {
        leaf: 'berlin',
        agent: 'a1',
        root: at.public,
        identity: { dir: this.path('a1') },
        ops: { listen: at.agentOps },
        nodes: ['web', 'vault'].map((name) => ({ name, ports: [{ port: 80, address }] })),
      },
    };
    for (const [name, config] of Object.entries(files)) {
      this.write(`${name}.yaml`, stringify({ ...config, audit: { file: this.path(`${name}.audit`) } }));
    }
  }
}
