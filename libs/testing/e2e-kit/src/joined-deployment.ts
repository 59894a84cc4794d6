import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import type { AddressInfo, Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { etcdctl, fakeClockWrapper, freeAddress, startEtcd } from '@xylem/testkit';
import type { EtcdProcess } from '@xylem/testkit';
import { stringify } from 'yaml';
import {
  setProxyAccessToken,
  childEnvironment,
  serviceCommand,
  xylemCommand,
  DOMAIN,
  ECHO_PORT,
  POLICY,
  Service,
  waitReady,
  LogRecorder,
} from '@xylem/harness';
import type { ProxyAddresses, ServiceSpec } from '@xylem/harness';

export interface JoinedOptions {
  /** Lifetime of agent and root proxy certificates. */
  readonly certificateTtlMs: number;
  /** The registry's `authority.absenceMs` setting. */
  readonly absenceMs?: number | undefined;
  /** Policy as YAML. The default allows every user to dial every node. */
  readonly policy?: string;
  /** Whether every service writes an audit file. */
  readonly isAudited?: boolean;
  /** Additional configuration keys for each root proxy. */
  readonly proxyKeys?: object;
  /** Additional configuration keys and environment variables for the registry. */
  readonly registry?: { readonly keys: object; readonly env: NodeJS.ProcessEnv };
}

export interface JoinedAgentOptions {
  /** Nodes to offer in addition to `echo`. */
  readonly nodes?: readonly { readonly name: string; readonly port: number | string; readonly address: string }[];
  /** Enrolment addresses for renewal. They default to the agent's root address. */
  readonly enrol?: readonly string[];
  /** Additional configuration keys. */
  readonly keys?: object;
}

/** The output and exit status of a command. */
export interface XylemResult {
  readonly status: number | null;
  readonly out: string;
  readonly err: string;
}

export interface JoinedProxy {
  readonly id: string;
  readonly service: Service;
  readonly addresses: ProxyAddresses;
}

interface RegistrySettings {
  readonly listen: string;
  readonly enrol: string;
  readonly ops: string;
  readonly dataDir: string;
}

const STOP_DEADLINE_MS = 4_000;
const REGISTRY = 'r1';

/**
 * A deployment on a real etcd that is set up only through the `xylem` CLI, so every identity comes from the registry.
 * The `echo` node (port 7) is served in-process.
 */
export class JoinedDeployment {
  readonly recorder = new LogRecorder();
  readonly directory = mkdtempSync(join(tmpdir(), 'xylem-joined-'));
  /** The command that runs services and CLI commands. A test may change it at any time. */
  program = xylemCommand();
  readonly #etcd: EtcdProcess;
  readonly #registry: RegistrySettings;
  readonly #options: JoinedOptions;
  readonly #services: Service[] = [];
  /** The specification of every service, in the order in which they were first started. */
  readonly #specs: ServiceSpec[] = [];
  /** The `xylem` commands that are still running. */
  readonly #commands = new Set<ChildProcess>();
  readonly #echo: Server;
  /** The access token of user `tester`. */
  #login: Promise<string> | undefined;
  #pin = '';
  /** Clock offset for all processes, in faketime(1) syntax. */
  #clockOffset = '';

  private constructor(etcd: EtcdProcess, registry: Omit<RegistrySettings, 'dataDir'>, options: JoinedOptions) {
    this.#etcd = etcd;
    this.#registry = { ...registry, dataDir: join(this.directory, REGISTRY) };
    this.#options = options;
    this.#echo = createServer({ allowHalfOpen: true }, (socket) => {
      socket.on('error', () => socket.destroy());
      socket.pipe(socket);
    });
  }

  static async create(options: JoinedOptions): Promise<JoinedDeployment> {
    const [listen, enrol, ops] = [await freeAddress(), await freeAddress(), await freeAddress()];
    const deployment = new JoinedDeployment(await startEtcd(), { listen, enrol, ops }, options);
    deployment.#echo.listen(0, '127.0.0.1');
    await once(deployment.#echo, 'listening');
    return deployment;
  }

  /** The registry's enrolment address, as host:port. */
  get enrol(): string {
    return this.#registry.enrol;
  }

  /** The registry's admin address, as host:port. */
  get registryAddress(): string {
    return this.#registry.listen;
  }

  /** URL of the registry's etcd. */
  get storeEndpoint(): string {
    return this.#etcd.endpoint;
  }

  /** Directory with the administrator's credentials, which also work as user credentials. */
  get adminDir(): string {
    return join(this.#registry.dataDir, 'admin');
  }

  /** Directory with the credentials of the user `tester`. */
  get userDir(): string {
    return join(this.directory, 'tester');
  }

  get echoAddress(): string {
    // A listening TCP server always has an AddressInfo.
    return `127.0.0.1:${(this.#echo.address() as AddressInfo).port}`;
  }

  /** Every process that was started, including those that have exited. */
  get services(): readonly Service[] {
    return this.#services;
  }

  startRegistry(): Promise<Service> {
    return this.#startRegistry(REGISTRY, this.#registry);
  }

  /** Starts another registry on the same etcd, and resolves with its address. */
  async startReplica(id: string): Promise<string> {
    const [listen, enrol, ops] = [await freeAddress(), await freeAddress(), await freeAddress()];
    await this.#startRegistry(id, { listen, enrol, ops, dataDir: join(this.directory, id) });
    return listen;
  }

  async #startRegistry(id: string, { listen, enrol, ops, dataDir }: RegistrySettings): Promise<Service> {
    const { certificateTtlMs, absenceMs, registry } = this.#options;
    const service = this.#start(
      id,
      'registry',
      {
        id,
        listen,
        dataDir,
        enrol: { listen: enrol },
        authority: { certificateTtlMs, absenceMs },
        policy: { file: this.#policyFile() },
        store: { kind: 'etcd', endpoints: [this.#etcd.endpoint], anyEtcdClientBecomesAdministrator: true },
        ops: { listen: ops },
        ...registry?.keys,
      },
      registry?.env,
    );
    await waitReady(service, ops);
    return service;
  }

  /** Starts a root proxy that joins with a token file, and waits until it is registered. */
  async startProxy(id: string, publicAddress?: string, web: object = {}, keys: object = {}): Promise<JoinedProxy> {
    const token = await this.token('--role', 'proxy', '--name', id);
    const tokenFile = join(this.directory, `${id}.token`);
    writeFileSync(tokenFile, token, { mode: 0o600 });
    const addresses = {
      public: publicAddress ?? (await freeAddress()),
      peer: await freeAddress(),
      ops: await freeAddress(),
    };
    const service = this.#start(id, 'root-proxy', {
      id,
      registries: [this.#registry.listen],
      identity: { dir: join(this.directory, id), tokenFile, enrol: [this.#registry.enrol] },
      listen: addresses.public,
      peer: { listen: addresses.peer },
      web,
      ops: { listen: addresses.ops },
      ...this.#options.proxyKeys,
      ...keys,
    });
    await waitReady(service, addresses.ops);
    this.#login ??= this.#addUser();
    setProxyAccessToken(addresses.public, await this.#login);
    return { id, service, addresses };
  }

  /** Starts an agent with the identity in `agentDirectory`, without waiting for it to become ready. */
  async startAgent(leaf: string, agent: string, root: string, changes: JoinedAgentOptions = {}): Promise<Service> {
    const { nodes = [], enrol } = changes;
    const echo = { name: 'echo', port: ECHO_PORT, address: this.echoAddress };
    return this.#start(`${leaf}/${agent}`, 'leaf-agent', {
      leaf,
      agent,
      root,
      identity: { dir: this.agentDirectory(leaf, agent), ...(enrol === undefined ? {} : { enrol }) },
      nodes: [echo, ...nodes].map(({ name, port, address }) => ({ name, ports: [{ port, address }] })),
      ops: { listen: await freeAddress() },
      ...changes.keys,
    });
  }

  agentDirectory(leaf: string, agent: string): string {
    return join(this.directory, `${leaf}-${agent}`);
  }

  /** Runs `xylem join` for an agent without starting it. Rejects if the command fails. */
  async joinAgent(leaf: string, agent: string, root: string, token?: string): Promise<void> {
    const where = ['--root', root, '--name', agent, '--dir', this.agentDirectory(leaf, agent)];
    const flags = ['--node', `echo=${this.echoAddress}`, '--no-start'];
    const joined = await this.xylem(['join', ...where, ...flags], token ?? (await this.token('--leaf', leaf)));
    assert.equal(joined.status, 0, joined.err);
  }

  /** Creates a join token with `xylem tokens add`. */
  async token(...flags: readonly string[]): Promise<string> {
    const { out } = await this.administer('tokens', 'add', ...flags);
    return out.trim();
  }

  /** The flags that make a `xylem` command run as the administrator. */
  get adminFlags(): readonly string[] {
    return ['--admin-dir', this.adminDir, '--registry', this.#registry.listen];
  }

  /** Runs a `xylem` command as the administrator. Rejects if it fails. */
  async administer(...args: readonly string[]): Promise<XylemResult> {
    const result = await this.xylem([...args, ...this.adminFlags]);
    assert.equal(result.status, 0, `xylem ${args.join(' ')}: ${result.err}`);
    return result;
  }

  /** Runs `xylem` with the given standard input and waits for it to exit. */
  async xylem(args: readonly string[], input = ''): Promise<XylemResult> {
    const [program = '', ...before] = this.#withClockOffset(this.program);
    const child = spawn(program, [...before, ...args], {
      stdio: ['pipe', 'pipe', 'pipe'],
      env: { ...childEnvironment(), HOME: this.directory },
    });
    this.#commands.add(child);
    child.once('close', () => this.#commands.delete(child));
    child.stdin.on('error', () => undefined);
    child.stdin.end(input);
    const [out, err] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')]);
    return { status: child.exitCode, out, err };
  }

  /** Replaces etcd's data with a file of `etcdctl snapshot save`, as the etcd manual describes. */
  async restoreStore(snapshot: string): Promise<void> {
    const { endpoint, dataDir } = this.#etcd;
    await this.#etcd.kill();
    rmSync(dataDir, { recursive: true });
    await etcdctl(endpoint, ['snapshot', 'restore', snapshot, '--data-dir', dataDir]);
    await this.#etcd.restart();
  }

  /** Kills etcd and leaves the services running. */
  async killStore(): Promise<void> {
    await this.#etcd.kill();
  }

  /** Simulates a power outage by killing every process, including etcd. */
  async powerOff(): Promise<void> {
    for (const service of this.#services) service.kill('SIGKILL');
    await Promise.all([this.#etcd.kill(), ...this.#services.map((service) => service.exited)]);
  }

  /** Restarts every process with its clock advanced by `clockOffset`, such as `+9d`. Only etcd is waited for. */
  async powerOn(clockOffset: string): Promise<void> {
    this.#clockOffset = clockOffset;
    const etcd = this.#etcd.restart();
    for (const spec of this.#specs) this.#run(spec);
    await etcd;
  }

  /** Starts a service again whose process has exited. */
  restart(name: string): void {
    for (const spec of this.#specs) if (spec.name === name) this.#run(spec);
  }

  /** Logs the user in again and uses the new access token for these root proxies. */
  async logInAgain(proxyAddresses: readonly string[]): Promise<void> {
    const token = await this.#logIn();
    for (const address of proxyAddresses) setProxyAccessToken(address, token);
  }

  /** Stops all processes and removes their files. */
  async close(): Promise<void> {
    for (const command of this.#commands) command.kill('SIGKILL');
    await Promise.all(this.#services.map((service) => service.stop(STOP_DEADLINE_MS)));
    this.#echo.close();
    await this.#etcd.dispose();
    rmSync(this.directory, { recursive: true, force: true });
  }

  /** Adds the user `tester` and logs in. Resolves with the access token. */
  async #addUser(): Promise<string> {
    const password = join(this.directory, 'tester.password');
    writeFileSync(password, 'a long password\n', { mode: 0o600 });
    const { out } = await this.administer('users', 'add', 'tester', '--password-file', password);
    this.#pin = /sha256:[0-9a-f]{64}/.exec(out)?.[0] ?? '';
    return this.#logIn();
  }

  async #logIn(): Promise<string> {
    const password = join(this.directory, 'tester.password');
    const where = ['--root', this.enrol, '--pin', this.#pin, '--identity-dir', this.userDir];
    const done = await this.xylem(['login', '--user', 'tester', '--password-file', password, ...where]);
    assert.equal(done.status, 0, done.err);
    return readFileSync(join(this.userDir, 'access-token'), 'utf8');
  }

  #policyFile(): string {
    const path = join(this.directory, 'policy.yaml');
    writeFileSync(path, this.#options.policy ?? POLICY);
    return path;
  }

  #start(name: string, app: string, config: object, env: NodeJS.ProcessEnv = {}): Service {
    const base = join(this.directory, name.replace('/', '-'));
    const audit = this.#options.isAudited === true ? { file: `${base}.audit` } : {};
    writeFileSync(`${base}.yaml`, stringify({ domain: DOMAIN, audit, ...config }), { mode: 0o600 });
    return this.startFromFile(name, app, env);
  }

  /** Starts a service from the file `<name>.yaml` in `directory`, without waiting for it to become ready. */
  startFromFile(name: string, app: string, env: NodeJS.ProcessEnv = {}): Service {
    const base = join(this.directory, name.replace('/', '-'));
    const [command, ...args] = serviceCommand(app, `${base}.yaml`, this.program);
    const spec = {
      name,
      command,
      args,
      env: { ...childEnvironment(), ...env },
      logFile: `${base}.log`,
    };
    this.#specs.push(spec);
    return this.#run(spec);
  }

  #run(spec: ServiceSpec): Service {
    const [command = '', ...args] = this.#withClockOffset([spec.command, ...spec.args]);
    const service = new Service({ ...spec, command, args }, this.recorder.record);
    this.#services.push(service);
    return service;
  }

  #withClockOffset(command: readonly string[]): readonly string[] {
    return this.#clockOffset === '' ? command : [...fakeClockWrapper(this.#clockOffset), ...command];
  }
}
