import { randomBytes } from 'node:crypto';
import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { ACCESS_TOKEN_FILE, logIn, requestSshCertificate, joinByToken } from '@xylem/api';
import { Secret, createRootCa, writeKeyFile } from '@xylem/pki';
import type { JoinIdentity } from '@xylem/api';
import { parseHostPort } from '@xylem/net';
import { seedRootCa, readRootCa } from '@xylem/testkit/authority';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { AdminClient } from './admin-client.ts';
import { setProxyAccessToken } from './clients/login.ts';
import { childEnvironment, serviceCommand, xylemCommand } from './config.ts';
import type { HostTools } from './config.ts';
import { DeploymentFiles } from './files.ts';
import type { ComponentFiles } from './files.ts';
import { AGENTS, DOMAIN, DRAIN, INITIAL_PROXIES, POLICY, PORT, SSH_PORT, USER, harnessProgramPath } from './layout.ts';
import type { Leaf } from './layout.ts';
import { DemoNodes } from './nodes.ts';
import { PortAllocator } from './ports.ts';
import { Service } from './processes/service.ts';
import type { LogLine } from './processes/service.ts';
import { waitForReadyEvent, waitReady } from './readiness.ts';
import { startSecuredEtcd } from './secured-etcd.ts';
import type { SecuredEtcd } from './secured-etcd.ts';

export interface DeploymentOptions {
  readonly directory: string;
  /** Whether to use the default ports if they are free. */
  readonly preferDefaults: boolean;
  readonly tools: HostTools;
  /** Whether the registry uses a real etcd instead of its embedded store. */
  readonly usesEtcd?: boolean;
  /** Where services send their traces. */
  readonly otlpEndpoint?: string | undefined;
  /** Called during `start` when a component becomes ready. */
  readonly onReady?: (name: string) => void;
}

/** A root proxy. Its addresses stay the same when its process restarts. */
export interface ProxyInstance {
  readonly id: string;
  readonly service: Service;
  readonly addresses: ProxyAddresses;
}

/** A leaf agent and a function that restarts it. */
export interface AgentInstance {
  readonly service: Service;
  readonly start: () => Promise<Service>;
}

export interface ProxyAddresses {
  /** Address that agents and users connect to. */
  readonly public: string;
  readonly peer: string;
  readonly ops: string;
}

/** Services normally stop quickly, but can take several seconds on a busy machine. */
const STOP_DEADLINE_MS = 15_000;
const PASSWORD_BYTES = 12;
/** How long a demo can run before its user must log in again. */
const USER_TTL_MS = 7 * 24 * 3_600_000;

/** Starts, modifies and stops a complete deployment of real processes on this machine. */
export class Deployment {
  /** Running and stopping root proxies, keyed by ID. */
  readonly proxies = new Map<string, ProxyInstance>();
  readonly agents: AgentInstance[] = [];
  /** Called with each line that a component logs. */
  onLine: ((line: LogLine) => void) | undefined;
  /** Address of the load balancer, which agents and users connect to. */
  readonly balancerAddress: string;
  readonly nodes: DemoNodes;
  /** Directory that holds the demo user's credentials. */
  readonly user: ComponentFiles;
  /** Path of a script that runs `xylem` with this deployment's settings. */
  readonly xylem: string;
  /** Path of the file with the user's web UI password. */
  readonly passwordFile: string;
  /** Path of a `curl -K` file with the HTTP CONNECT proxy address and the user's access token. */
  readonly curlConfig: string;
  /** Path of an `ssh -F` configuration file, or undefined if OpenSSH is not installed. */
  readonly sshConfig: string | undefined;
  /** Path of the user's key for the SSH gateway, or undefined if OpenSSH is not installed. */
  readonly sshKey: string | undefined;
  /** Set by `start`, if the deployment uses etcd. */
  etcd: SecuredEtcd | undefined;
  readonly #options: DeploymentOptions;
  readonly #files: DeploymentFiles;
  readonly #ports: PortAllocator;
  readonly #services = new Set<Service>();
  readonly #preparedProxies = new Map<
    string,
    { readonly component: ComponentFiles; readonly addresses: ProxyAddresses }
  >();
  /** Root proxies and agents, which are stopped before the other services. */
  readonly #stopFirst: Service[] = [];
  readonly #registry: { readonly listen: string; readonly enrol: string };
  #adminClient: AdminClient | undefined;
  /** The user's access token. It is set once the registry is ready. */
  #accessToken: Promise<string> | undefined;
  #balancer: Service | undefined;
  #stopping = false;

  private constructor(
    options: DeploymentOptions,
    files: DeploymentFiles,
    ports: PortAllocator,
    balancerAddress: string,
    registry: { readonly listen: string; readonly enrol: string },
    nodes: DemoNodes,
  ) {
    this.#options = options;
    this.#files = files;
    this.#ports = ports;
    this.balancerAddress = balancerAddress;
    this.#registry = registry;
    this.user = files.component(USER);
    this.passwordFile = join(this.user.path, 'password');
    this.nodes = nodes;
    this.xylem = writeClient(files, balancerAddress, this.user);
    this.curlConfig = join(files.root, 'curl');
    this.sshConfig = nodes.writeSshClient(files, this.xylem);
    this.sshKey = nodes.userKey;
  }

  /** Allocates addresses and writes the client configuration without starting any process. */
  static async prepare(options: DeploymentOptions): Promise<Deployment> {
    const files = new DeploymentFiles(options.directory);
    const ports = new PortAllocator(options.preferDefaults);
    const balancerAddress = await ports.address(PORT.balancer);
    const registry = {
      listen: await ports.address(PORT.registry),
      enrol: await ports.address(PORT.registryEnrol),
    };
    const nodes = await DemoNodes.prepare(files, ports, options.tools);
    return new Deployment(options, files, ports, balancerAddress, registry, nodes);
  }

  /** Starts all services and waits until they are ready. Rejects with a ServiceFailure if one fails to start. */
  async start(): Promise<void> {
    await Promise.all([this.#startNodes(), this.#startBalancer(), this.#startRegistry()]);
    this.#accessToken = this.#logIn();
    await Promise.all([this.#accessToken, ...INITIAL_PROXIES.map((id) => this.startProxy(id))]);
    await Promise.all(AGENTS.map((agent, index) => this.#startAgent(agent.leaf, agent.agent, index)));
  }

  /** Returns a single-use sign-in link for the web UI, or undefined if no root proxy issues one. */
  async createSignInLink(): Promise<string | undefined> {
    try {
      const headers = { authorization: `Bearer ${await this.#accessToken}` };
      const request = { method: 'POST', headers, signal: AbortSignal.timeout(WAIT_MS) };
      const { link } = (await (await fetch(`http://${this.balancerAddress}/api/link`, request)).json()) as {
        link: string;
      };
      return `http://${this.webUi.host}:${this.webUi.port}/#link=${link}`;
    } catch {
      return undefined;
    }
  }

  /** Starts or restarts a root proxy and adds it to the load balancer. */
  async startProxy(id: string): Promise<ProxyInstance> {
    const { component, addresses } = this.#preparedProxies.get(id) ?? (await this.#prepareProxy(id));
    this.#preparedProxies.set(id, { component, addresses });
    const service = this.#startApp(id, 'root-proxy', component);
    this.#stopFirst.push(service);
    await waitReady(service, addresses.ops);
    setProxyAccessToken(addresses.public, (await this.#accessToken) ?? '');
    this.#options.onReady?.(id);
    const proxy = { id, service, addresses };
    this.proxies.set(id, proxy);
    this.#updateBalancer();
    void service.exited.then(() => {
      if (this.proxies.get(id)?.service !== service) return;
      this.proxies.delete(id);
      this.#updateBalancer();
    });
    return proxy;
  }

  /** Drains a root proxy. It gets no new connections from the load balancer, and open ones can finish. */
  drainProxy(proxy: ProxyInstance): void {
    this.proxies.delete(proxy.id);
    this.#updateBalancer();
    proxy.service.kill('SIGTERM');
  }

  /** Stops a root proxy's process, and sends it no new connections, as after a failed health check. The result resumes it. */
  freezeProxy(proxy: ProxyInstance): () => void {
    proxy.service.kill('SIGSTOP');
    this.proxies.delete(proxy.id);
    this.#updateBalancer();
    return () => {
      proxy.service.kill('SIGCONT');
      if (proxy.service.exit === undefined) this.proxies.set(proxy.id, proxy);
      this.#updateBalancer();
    };
  }

  /** Makes the load balancer delay what a root proxy sends to `source`, an address in its log. 0 ends the delay. */
  delayConnection(source: string, delayMs: number): void {
    this.#balancer?.writeLine(JSON.stringify({ source, delayMs }));
  }

  /** Returns a root proxy ID that this deployment has not used yet. */
  newProxyId(): string {
    let number = INITIAL_PROXIES.length + 1;
    while (this.#preparedProxies.has(`p${number}`)) number += 1;
    return `p${number}`;
  }

  /** Returns every process that was started, in start order. */
  services(): readonly Service[] {
    return [...this.#services];
  }

  /** The web UI's address. It uses a host name because browsers do not allow passkeys for IP addresses. */
  get webUi(): { readonly host: string; readonly port: number } {
    return { host: 'localhost', port: parseHostPort(this.balancerAddress)?.port ?? 0 };
  }

  get stopping(): boolean {
    return this.#stopping;
  }

  /** Stops all processes and returns the names of those that had to be killed. It is safe to call more than once. */
  async stop(): Promise<readonly string[]> {
    this.#stopping = true;
    this.#adminClient?.close();
    const killed: string[] = [];
    // Stop root proxies and agents first, because they need the other services to shut down gracefully.
    for (const group of [this.#stopFirst, [...this.#services]]) {
      const running = group.filter((service) => service.exit === undefined);
      const exits = await Promise.all(running.map((service) => service.stop(STOP_DEADLINE_MS)));
      killed.push(...running.filter((_, index) => exits[index]?.signal === 'SIGKILL').map(({ name }) => name));
    }
    await this.etcd?.dispose();
    return killed;
  }

  async #startNodes(): Promise<void> {
    await Promise.all(
      this.nodes.programs().map(async ({ name, args, announces }) => {
        const { service, printed } = this.#spawn(
          name,
          [process.execPath, ...args],
          this.#files.component(name.replaceAll('/', '-')).log,
        );
        if (announces) await waitForReadyEvent(service, printed);
        this.#options.onReady?.(name);
      }),
    );
  }

  async #startBalancer(): Promise<void> {
    const args = [harnessProgramPath('processes/balancer.ts'), '--listen', this.balancerAddress];
    const { service, printed } = this.#spawn(
      'balancer',
      [process.execPath, ...args],
      this.#files.component('balancer').log,
    );
    this.#balancer = service;
    await waitForReadyEvent(service, printed);
    this.#options.onReady?.('balancer');
  }

  #updateBalancer(): void {
    this.#balancer?.writeLine(JSON.stringify([...this.proxies.values()].map(({ addresses }) => addresses.public)));
  }

  /**
   * Resolves with the settings of an empty store, because members from the previous run would delay startup until their
   * leases expire. The CA is preserved in `dataDir`, so that the SSH gateway's host key stays the same.
   */
  async #prepareStore(dataDir: string): Promise<object> {
    const earlier = await readRootCa({ dataDir });
    const root = earlier ?? (await createRootCa(DOMAIN));
    rmSync(dataDir, { recursive: true, force: true });
    const { usesEtcd = false } = this.#options;
    if (earlier !== undefined || usesEtcd) await seedRootCa({ dataDir }, root);
    if (!usesEtcd) return { kind: 'embedded', dataDir };
    this.etcd = await startSecuredEtcd(this.#files);
    const [endpoints, { tls }] = [[this.etcd.endpoint], this.etcd];
    const read = (path: string): string => readFileSync(path, 'utf8');
    await seedRootCa({ endpoints, tls: { ca: read(tls.ca), cert: read(tls.cert), key: read(tls.key) } }, root);
    return { kind: 'etcd', endpoints, tls };
  }

  async #startRegistry(): Promise<void> {
    const component = this.#files.component('registry');
    const { listen, enrol } = this.#registry;
    const store = await this.#prepareStore(join(component.path, 'store'));
    // Otherwise the registry would take the empty store for one that was rolled back.
    rmSync(join(component.path, 'store-checkpoint'), { force: true });
    const ops = await this.#ports.address(PORT.registryOps);
    this.#files.writeConfig(component, {
      telemetry: { otlpEndpoint: this.#options.otlpEndpoint },
      id: 'r1',
      domain: DOMAIN,
      listen,
      root: `${this.webUi.host}:${this.webUi.port}`,
      enrol: { listen: enrol },
      authority: { userTtlMs: USER_TTL_MS },
      dataDir: component.path,
      store,
      policy: { file: this.#files.writeText('policy.yaml', POLICY) },
      audit: { file: join(component.path, 'audit') },
      ops: { listen: ops },
    });
    await waitReady(this.#startApp('registry', 'registry', component), ops);
    this.#adminClient = new AdminClient(join(component.path, 'admin'), listen);
    this.#options.onReady?.('registry');
  }

  /** Adds the user and logs in, as `xylem users add` and `xylem login` do. Resolves with the access token. */
  async #logIn(): Promise<string> {
    const adminClient = this.#requireAdminClient();
    const password = new Secret(randomBytes(PASSWORD_BYTES).toString('base64url'));
    writeKeyFile(this.passwordFile, `${password.reveal()}\n`);
    await adminClient.addUser(USER, password, this.nodes.userKey);
    const directory = this.user.path;
    await logIn({
      directory,
      // Later commands use the load balancer, which has no backends yet.
      addresses: [this.balancerAddress, this.#registry.enrol].flatMap((text) => parseHostPort(text) ?? []),
      domain: DOMAIN,
      trust: adminClient.trust,
      proof: { kind: 'password', user: USER, password },
    });
    const accessToken = readFileSync(join(directory, ACCESS_TOKEN_FILE), 'utf8').trim();
    setProxyAccessToken(this.balancerAddress, accessToken);
    writeCurl(this.curlConfig, this.balancerAddress, accessToken);
    const requests = this.nodes.sshNames.map((name) => requestSshCertificate(directory, `${name}:${SSH_PORT}`));
    this.nodes.trust((await Promise.all(requests)).flatMap(({ authorities }) => authorities));
    return accessToken;
  }

  /** Enrols a service as `xylem join` does. This is faster than letting the service enrol itself at startup. */
  async #join(directory: string, address: string, as: JoinIdentity): Promise<void> {
    const token = await this.#requireAdminClient().createJoinToken(as);
    const addresses = [parseHostPort(address)].filter((parsed) => parsed !== undefined);
    await joinByToken({ directory, addresses, domain: DOMAIN, token, as });
  }

  #requireAdminClient(): AdminClient {
    if (this.#adminClient === undefined) throw new Error('the registry has not been started');
    return this.#adminClient;
  }

  async #prepareProxy(id: string): Promise<{ component: ComponentFiles; addresses: ProxyAddresses }> {
    const component = this.#files.component(id);
    const base = PORT.proxyBase + 10 * Number(id.slice(1));
    const addresses = {
      public: await this.#ports.address(base),
      peer: await this.#ports.address(base + 1),
      ops: await this.#ports.address(base + 2),
    };
    this.#files.writeConfig(component, {
      telemetry: { otlpEndpoint: this.#options.otlpEndpoint },
      id,
      domain: DOMAIN,
      registries: [this.#registry.listen],
      listen: addresses.public,
      peer: { listen: addresses.peer },
      drain: DRAIN,
      identity: { dir: component.path, enrol: [this.#registry.enrol] },
      audit: { file: join(component.path, 'audit') },
      ops: { listen: addresses.ops },
    });
    await this.#join(component.path, this.#registry.enrol, { role: 'proxy', name: id });
    return { component, addresses };
  }

  async #startAgent(leaf: Leaf, agent: string, index: number): Promise<void> {
    const component = this.#files.component(`${leaf}-${agent}`);
    const ops = await this.#ports.address(PORT.agentOpsBase + index);
    this.#files.writeConfig(component, {
      telemetry: { otlpEndpoint: this.#options.otlpEndpoint },
      leaf,
      agent,
      domain: DOMAIN,
      root: this.balancerAddress,
      nodes: this.nodes.nodeConfig(leaf),
      identity: { dir: component.path },
      ops: { listen: ops },
    });
    await this.#join(component.path, this.balancerAddress, { role: 'agent', leaf, name: agent });
    const start = async (): Promise<Service> => {
      const service = this.#startApp(`${leaf}/${agent}`, 'leaf-agent', component);
      this.#stopFirst.push(service);
      await waitReady(service, ops);
      this.#options.onReady?.(service.name);
      return service;
    };
    this.agents.push({ service: await start(), start });
  }

  #startApp(name: string, app: string, component: ComponentFiles): Service {
    return this.#spawn(name, serviceCommand(app, component.config), component.log).service;
  }

  #spawn(
    name: string,
    [command, ...args]: readonly [program: string, ...args: string[]],
    logFile: string,
  ): { readonly service: Service; readonly printed: Promise<void> } {
    if (this.#stopping) throw new Error(`cannot start ${name}: the deployment is stopping`);
    const { promise: printed, resolve } = Promise.withResolvers<void>();
    const spec = { name, command, args, env: childEnvironment(), logFile };
    const service = new Service(spec, (line) => {
      if (line.event === 'service.ready') resolve();
      this.onLine?.(line);
    });
    this.#services.add(service);
    return { service, printed };
  }
}

/** Writes client.yaml and a script that runs `xylem` with it from any directory. */
function writeClient(files: DeploymentFiles, balancerAddress: string, user: ComponentFiles): string {
  files.writeConfig(user, { root: [balancerAddress], identityDir: user.path, domain: DOMAIN, user: USER });
  const quoted = xylemCommand()
    .map((text) => `'${text.replaceAll("'", "'\\''")}'`)
    .join(' ');
  return files.writeScript('xylem', `#!/bin/sh\nXYLEM_CONFIG='${user.config}' exec ${quoted} "$@"\n`);
}

/** Writes a configuration file for curl, which keeps the access token out of the process list. */
function writeCurl(path: string, proxyAddress: string, accessToken: string): void {
  writeKeyFile(path, `proxy = "http://${proxyAddress}"\nproxytunnel\nproxy-user = "${USER}:${accessToken}"\n`);
}
