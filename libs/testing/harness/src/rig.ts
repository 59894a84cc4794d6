import { spawn } from 'node:child_process';
import type { ChildProcessByStdio } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import type { AddressInfo, Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Readable, Writable } from 'node:stream';
import { ACCESS_TOKEN_FILE, sendPublishRequest } from '@xylem/api';
import { Secret } from '@xylem/pki';
import type { Identity } from '@xylem/pki';
import { EVENT } from '@xylem/service';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { AdminClient } from './admin-client.ts';
import { setProxyAccessToken } from './clients/login.ts';
import { childEnvironment, serviceCommand, xylemCommand } from './config.ts';
import type { Command } from './config.ts';
import type { ProxyAddresses, ProxyInstance } from './deployment.ts';
import type { ComponentFiles } from './files.ts';
import { DOMAIN, ECHO_PORT, POLICY, USER } from './layout.ts';
import { PortAllocator } from './ports.ts';
import { Service } from './processes/service.ts';
import type { ServiceSpec } from './processes/service.ts';
import { waitReady } from './readiness.ts';
import { CredentialFiles, REGISTRY_DIRECTORY, embeddedStorePath } from './credential-files.ts';
import { LogRecorder } from './recorder.ts';
import type { RecordedLine } from './recorder.ts';

export interface RigOptions {
  /** The `xylem` program, such as an earlier release. */
  readonly xylem?: Command | undefined;
  /** etcd client URLs. Defaults to the registry's embedded store. */
  readonly etcd?: readonly string[];
  readonly leaseTtlMs?: number;
  readonly heartbeatIntervalMs?: number;
  readonly otlpEndpoint?: string;
  /** Policy as YAML. The default allows every user to dial every node. */
  readonly policy?: string;
  /** Defaults to `info`. */
  readonly logLevel?: 'debug' | 'warn';
  /** The limit on file descriptors, as `soft:hard`, by name of the service. */
  readonly descriptorLimits?: Readonly<Record<string, string>>;
  /** Commands through which to start processes, by name. */
  readonly launchers?: Readonly<Record<string, Command>>;
  /** How long to wait until a registry is ready. Defaults to 30 s. */
  readonly registryStartMs?: number;
  /** Makes each registry write the file `audit` in its directory. */
  readonly hasAuditFiles?: boolean;
  /** Additional configuration for each root proxy. */
  readonly proxy?: object;
  /** Additional configuration for each registry. */
  readonly registry?: object;
}

export interface RigAgentOptions {
  /** Address of the load balancer, as host:port. */
  readonly root: string;
  /** Address of the `echo` node, as host:port. Defaults to an in-process server. */
  readonly echo?: string;
  /** The agent's `transport` key. */
  readonly transport?: 'websocket' | undefined;
  readonly handoverSocket?: ServiceSpec['handoverSocket'];
  /** Starts the agent without `--exit-on-stdin-end`, as a service manager does. Needs Linux. */
  readonly ignoresStdin?: boolean;
  /** A command that runs the agent, such as nsenter. */
  readonly launcher?: Command;
  /** The `xylem` program, such as an earlier release. */
  readonly xylem?: Command | undefined;
  /** Additional configuration. */
  readonly config?: object;
}

type Advertise = string | ((peerAddress: string) => string);

interface RegistryAddresses {
  readonly listen: string;
  readonly enrol: string;
}

interface PreparedRegistry {
  readonly component: ComponentFiles;
  readonly ops: string;
}

/** Connections from this address begin with a PROXY header. */
export const BALANCER_SOURCE_IP = '127.0.0.77';
const STOP_DEADLINE_MS = 4_000;
type User = Awaited<ReturnType<CredentialFiles['writeUserCredentials']>>;

const DRAIN = { spreadMs: 300, deadlineMs: 15_000 };

/**
 * A deployment that a test assembles from real processes: one registry and any number of root proxies and agents.
 * The `echo` node (port 7) is served in-process.
 */
export class Rig {
  readonly recorder = new LogRecorder();
  readonly user: ComponentFiles;
  /** Access token of `user`. */
  readonly accessToken: string;
  readonly xylem: Command;
  readonly #files: CredentialFiles;
  readonly #ports = new PortAllocator(false);
  readonly #options: RigOptions;
  readonly #services: Service[] = [];
  readonly #directory: string;
  readonly #echo: Server;
  readonly #proxies = new Map<string, { readonly component: ComponentFiles; readonly addresses: ProxyAddresses }>();
  readonly #registryAddress: string;
  #registry: PreparedRegistry | undefined;
  readonly #replicas = new Map<string, RegistryAddresses>();

  private constructor(directory: string, files: CredentialFiles, user: User, registry: string, options: RigOptions) {
    this.#directory = directory;
    this.#files = files;
    this.user = user.files;
    this.accessToken = user.accessToken;
    this.#registryAddress = registry;
    this.#options = options;
    this.xylem = options.xylem ?? xylemCommand();
    this.#echo = createServer({ allowHalfOpen: true }, (socket) => {
      socket.on('error', () => socket.destroy());
      socket.pipe(socket);
    });
  }

  static async create(options: RigOptions = {}): Promise<Rig> {
    const directory = mkdtempSync(join(tmpdir(), 'xylem-rig-'));
    const files = await CredentialFiles.create(
      directory,
      DOMAIN,
      await new PortAllocator(false).address(0),
      options.etcd,
    );
    const user = await files.writeUserCredentials(USER, DOMAIN);
    const registry = await new PortAllocator(false).address(0);
    const rig = new Rig(directory, files, user, registry, options);
    rig.#echo.listen(0, '127.0.0.1');
    await once(rig.#echo, 'listening');
    return rig;
  }

  /** Starts the registry, or starts it again with the same addresses and data. */
  async startRegistry(): Promise<Service> {
    const isNew = this.#registry === undefined;
    this.#registry ??= await this.#prepareRegistry('r1', REGISTRY_DIRECTORY, this.#firstRegistry());
    const { component, ops } = this.#registry;
    const service = this.#start('registry', 'registry', component);
    await waitReady(service, ops, this.#options.registryStartMs);
    if (!isNew) return service;
    // The registry accepts only the tokens and certificates of users that it knows.
    const adminClient = new AdminClient(join(component.path, 'admin'), this.#registryAddress);
    await adminClient.addUser(USER, new Secret(randomUUID()), undefined).finally(() => adminClient.close());
    return service;
  }

  /** Starts or restarts a further registry on the same etcd cluster. Only root proxies that are first started later use it. */
  async startReplica(id: string): Promise<Service> {
    const addresses = this.#replicas.get(id) ?? { listen: await this.freeAddress(), enrol: await this.freeAddress() };
    const { component, ops } = await this.#prepareRegistry(id, id, addresses);
    const service = this.#start(id, 'registry', component);
    await waitReady(service, ops, this.#options.registryStartMs);
    this.#replicas.set(id, addresses);
    return service;
  }

  #firstRegistry(): RegistryAddresses {
    return { listen: this.#registryAddress, enrol: this.#files.enrol };
  }

  /**
   * Starts or restarts a root proxy and waits until it is registered.
   *
   * @param advertise Address to advertise. If it is unreachable, agents can reach the proxy only via the balancer.
   *   A function derives it from the address of the peer port.
   * @param xylem The `xylem` program, such as an earlier release.
   */
  async startProxy(id: string, advertise?: Advertise, xylem?: Command): Promise<ProxyInstance> {
    const { component, addresses } = this.#proxies.get(id) ?? (await this.#prepareProxy(id, advertise));
    this.#proxies.set(id, { component, addresses });
    const service = this.#start(id, 'root-proxy', component, { xylem });
    await waitReady(service, addresses.ops);
    return { id, service, addresses };
  }

  /** Starts an agent without waiting for it to become ready. */
  async startAgent(leaf: string, agent: string, options: RigAgentOptions): Promise<Service> {
    const component = await this.#prepareAgent(leaf, agent, options);
    return this.#start(`${leaf}/${agent}`, 'leaf-agent', component, options);
  }

  /** Writes an agent's certificate and configuration. */
  async #prepareAgent(leaf: string, agent: string, options: RigAgentOptions): Promise<ComponentFiles> {
    const { root, echo, transport } = options;
    const component = await this.#files.issueCertificate(`${leaf}-${agent}`, { kind: 'agent', leaf, agent });
    this.#write(component, {
      identity: { dir: component.path },
      leaf,
      agent,
      root,
      ...(transport !== undefined && { transport }),
      nodes: [{ name: 'echo', ports: [{ port: ECHO_PORT, address: echo ?? this.echoAddress }] }],
      ops: { listen: await this.freeAddress() },
      ...options.config,
    });
    return component;
  }

  /** The address of the in-process echo server, as host:port. */
  get echoAddress(): string {
    // A listening TCP server always has an AddressInfo.
    return `127.0.0.1:${(this.#echo.address() as AddressInfo).port}`;
  }

  /** Returns the file that holds the output of a process. */
  logFileOf(name: string): string {
    return this.#services.findLast((service) => service.name === name)?.logFile ?? '';
  }

  /** Starts another program, which is stopped when the rig closes. */
  run(name: string, command: string, args: readonly string[]): Service {
    return this.#run({ name, command, args, logFile: join(this.#directory, `${name.replaceAll('/', '-')}.log`) });
  }

  /** Issues a certificate from the deployment's CA, for a test client or to renew a service's certificate. */
  credentials(name: string, identity: Identity, ttlMs?: number): Promise<ComponentFiles> {
    return this.#files.issueCertificate(name, identity, ttlMs);
  }

  /** Writes a file with certificates for `count` agents, starting at `leaf-<first>/a1`. */
  writeAgentCertificates(first: number, count: number): Promise<string> {
    return this.#files.writeAgentCertificates(first, count);
  }

  /** The registry's admin address, as host:port. The policy determines which users are administrators. */
  get registryAddress(): string {
    return this.#registryAddress;
  }

  /** Publishes a node as `xylem publish` does. Resolves with the published port once a root proxy has opened it. */
  async publish(to: string): Promise<number> {
    if (this.#registry === undefined) throw new Error('start the registry before publishing a node');
    const port = Number((await this.freeAddress()).split(':').at(-1));
    await sendPublishRequest(this.user.path, { at: `${port}`, to });
    const isOpen = ({ fields }: RecordedLine): boolean => fields['at'] === `${port}`;
    const opened = (): unknown => this.recorder.events(EVENT.publishOpened).find(isOpen);
    await this.recorder.until(`port ${port} is open`, opened, WAIT_MS);
    return port;
  }

  /** Adds a further user, and resolves with the directory of the user's login. */
  async addUser(name: string): Promise<string> {
    if (this.#registry === undefined) throw new Error('start the registry before adding a user');
    const adminClient = new AdminClient(join(this.#registry.component.path, 'admin'), this.#registryAddress);
    await adminClient.addUser(name, new Secret(randomUUID()), undefined).finally(() => adminClient.close());
    return (await this.#files.writeUserCredentials(name, DOMAIN)).files.path;
  }

  createFleetToken(maxUses: number): Promise<string> {
    if (this.#registry === undefined) throw new Error('start the registry before creating a token');
    const adminClient = new AdminClient(join(this.#registry.component.path, 'admin'), this.#registryAddress);
    return adminClient.createFleetToken(maxUses).finally(() => adminClient.close());
  }

  /** Returns an unused local address for a program that the test starts. */
  freeAddress(): Promise<string> {
    return this.#ports.address(0);
  }

  /** Path of the file with the user's access token, for programs that authenticate on their own. */
  get loginFile(): string {
    return join(this.user.path, ACCESS_TOKEN_FILE);
  }

  /** Directory that holds all configuration files, certificates and logs. */
  get directory(): string {
    return this.#directory;
  }

  /** Runs `xylem connect` to an address through the first of these root proxies that responds. */
  connect(proxies: readonly ProxyInstance[], address: string): ChildProcessByStdio<Writable, Readable, null> {
    const root = proxies.map(({ addresses }) => addresses.public);
    return this.connectThrough(root, address, {});
  }

  /** Starts `xylem connect` with these root proxy addresses and additional environment variables. */
  connectThrough(
    root: readonly string[],
    address: string,
    variables: NodeJS.ProcessEnv,
  ): ChildProcessByStdio<Writable, Readable, null> {
    const env = { ...childEnvironment(), XYLEM_CONFIG: this.clientConfig(root), ...variables };
    const [program, ...args] = this.xylem;
    return spawn(program, [...args, 'connect', address], {
      stdio: ['pipe', 'pipe', 'ignore'],
      env,
    });
  }

  /** Writes a `xylem` client configuration with these root proxy addresses. */
  clientConfig(root: readonly string[]): string {
    const { config } = this.#files.component(`client-${root.join('-').replaceAll(/[^\d-]/g, '-')}`);
    this.#files.writeConfig({ ...this.user, config }, { root, identityDir: this.user.path, domain: DOMAIN });
    return config;
  }

  /** Stops all processes and servers. */
  async close(): Promise<void> {
    await Promise.all(
      this.#services.map((service) => {
        service.kill('SIGCONT');
        return service.stop(STOP_DEADLINE_MS);
      }),
    );
    this.#echo.close();
    rmSync(this.#directory, { recursive: true, force: true });
  }

  async #prepareRegistry(
    id: string,
    directory: string,
    { listen, enrol }: RegistryAddresses,
  ): Promise<PreparedRegistry> {
    const component = this.#files.component(directory);
    const ops = await this.#ports.address(0);
    const { etcd, leaseTtlMs, heartbeatIntervalMs } = this.#options;
    this.#write(component, {
      id,
      listen,
      enrol: { listen: enrol },
      dataDir: component.path,
      store:
        etcd === undefined
          ? { kind: 'embedded', dataDir: embeddedStorePath(this.#directory) }
          : { kind: 'etcd', endpoints: etcd, anyEtcdClientBecomesAdministrator: true },
      policy: { file: this.#files.writeText('policy.yaml', this.#options.policy ?? POLICY) },
      ops: { listen: ops },
      ...(leaseTtlMs === undefined ? {} : { leaseTtlMs }),
      ...(heartbeatIntervalMs === undefined ? {} : { heartbeatIntervalMs }),
      ...(this.#options.hasAuditFiles === true && { audit: { file: join(component.path, 'audit') } }),
      ...this.#options.registry,
    });
    return { component, ops };
  }

  async #prepareProxy(
    id: string,
    advertise?: Advertise,
  ): Promise<{ component: ComponentFiles; addresses: ProxyAddresses }> {
    const component = await this.#files.issueCertificate(id, { kind: 'proxy', proxy: id });
    const [publicAddress = '', peer = '', ops = ''] = await Promise.all(
      [0, 0, 0].map((port) => this.#ports.address(port)),
    );
    const registries = [this.#firstRegistry(), ...this.#replicas.values()];
    this.#write(component, {
      identity: { dir: component.path, ...(registries.length > 1 && { enrol: registries.map(({ enrol }) => enrol) }) },
      id,
      registries: registries.map(({ listen }) => listen),
      listen: publicAddress,
      balancers: [`${BALANCER_SOURCE_IP}/32`],
      peer: {
        listen: peer,
        ...(advertise === undefined ? {} : { advertise: typeof advertise === 'string' ? advertise : advertise(peer) }),
      },
      drain: DRAIN,
      ops: { listen: ops },
      ...this.#options.proxy,
    });
    setProxyAccessToken(publicAddress, this.accessToken);
    return { component, addresses: { public: publicAddress, peer, ops } };
  }

  #write(component: ComponentFiles, config: object): void {
    const { otlpEndpoint, logLevel } = this.#options;
    const telemetry = otlpEndpoint === undefined ? {} : { telemetry: { otlpEndpoint } };
    const log = logLevel === undefined ? {} : { log: { level: logLevel } };
    this.#files.writeConfig(component, { domain: DOMAIN, ...telemetry, ...log, ...config });
  }

  #start(
    name: string,
    app: string,
    component: ComponentFiles,
    {
      handoverSocket,
      ignoresStdin,
      launcher,
      xylem = this.xylem,
    }: Pick<RigAgentOptions, 'xylem' | 'launcher' | 'handoverSocket' | 'ignoresStdin'> = {},
  ): Service {
    const own = ignoresStdin
      ? (['setpriv', '--pdeathsig', 'TERM', ...xylem, app, '--config', component.config] as const)
      : serviceCommand(app, component.config, xylem);
    const plain: Command = launcher === undefined ? own : [...launcher, ...own];
    const limit = this.#options.descriptorLimits?.[name];
    const [command, ...args] = limit === undefined ? plain : (['prlimit', `--nofile=${limit}`, ...plain] as const);
    return this.#run({ name, command, args, logFile: component.log, handoverSocket });
  }

  #run(spec: Omit<ServiceSpec, 'env'>): Service {
    const [command = '', ...args] = [...(this.#options.launchers?.[spec.name] ?? []), spec.command, ...spec.args];
    const service = new Service({ ...spec, command, args, env: childEnvironment() }, this.recorder.record);
    this.#services.push(service);
    return service;
  }
}
