import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import type { Server, Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Writable } from 'node:stream';
import { start as startAgent } from '@xylem/leaf-agent';
import type { AgentOverrides, RunningAgent } from '@xylem/leaf-agent';
import { start as startRegistry } from '@xylem/registry';
import type { RunningRegistry } from '@xylem/registry';
import { CertificateIssuer, userKey } from '@xylem/pki';
import { renewIdentity } from '@xylem/api';
import type { Identity } from '@xylem/pki';
import { StatementSigner } from '@xylem/pki/statements';
import { startTelemetry } from '@xylem/service';
import { freeAddress } from '@xylem/testkit';
import { seedRootCa } from '@xylem/testkit/authority';
import { eventually } from '@xylem/testkit/eventually';
import { start as startProxy } from '../app.ts';
import type { ProxyOverrides, RunningProxy } from '../app.ts';
import type { ProxyConfig } from '../config.ts';
import { TestBalancer, roundRobin } from './balancer.ts';
import type { BackendSelector } from './balancer.ts';
import { Credentials, DOMAIN } from './credentials.ts';
import { OPEN_POLICY } from './policies.ts';
import { RawClient } from './raw-client.ts';

export interface ProxyLogLine {
  readonly event: string;
  readonly [field: string]: unknown;
}

export interface WorldProxy extends RunningProxy {
  readonly id: string;
  readonly log: readonly ProxyLogLine[];
  /** The access token that a user sends as the proxy password. */
  token(user: string): string;
}

export interface ProxyChanges {
  readonly overrides?: ProxyOverrides;
  readonly auditFile?: string;
  readonly balancers?: ProxyConfig['balancers'];
  readonly downloadsDir?: string;
  readonly recordingBytes?: number;
  readonly drain?: ProxyConfig['drain'];
  readonly http?: ProxyConfig['http'];
  readonly limits?: ProxyConfig['limits'];
  readonly logsRequests?: boolean;
  readonly otlpEndpoint?: string;
  readonly ports?: Partial<Record<'public' | 'peer', number>>;
  /** Address at which the root proxy reaches the registry. Defaults to the registry's own address. */
  readonly registryPort?: number;
  readonly siteProxy?: ProxyConfig['siteProxy'];
}

/** Options for a root proxy that rejects all agents, so that its users' dials are forwarded. */
export const WITHOUT_TUNNELS: ProxyChanges = { overrides: { maxTunnels: 0 } };

const ANY = '127.0.0.1:0';
const COMMON = {
  domain: DOMAIN,
  ops: { listen: ANY },
  log: { level: 'debug' as const },
  audit: { required: false },
  telemetry: {},
};
/** The users that every deployment starts with. */
const USERS = ['ada', 'alice', 'bob', 'eve', 'mallory'];
const HOUR_MS = 3_600_000;
const PLENTY = { dialsPerSecond: 10_000, dialBurst: 10_000, connections: 10_000 };

/**
 * A complete deployment in this process: a registry with an embedded store, root proxies, a load balancer, agents and
 * nodes.
 */
export class World {
  readonly credentials: Credentials;
  readonly balancer: TestBalancer;
  readonly balancerPort: number;
  registryPort = 0;
  registry: RunningRegistry | undefined;
  /** The initial policy. */
  readonly policy: string;
  readonly #signer: StatementSigner;
  readonly #tokens = new Map<string, string>();
  readonly tempDir: string;
  readonly #closers: (() => unknown)[] = [];
  /** Each node's port on 127.0.0.1, or its address as host:port. */
  readonly nodes = new Map<string, number | string>();
  /** Options for every node's port. They apply only to agents that are started afterwards. */
  portOptions: { readonly proxyProtocol?: 'v1' | 'v2' } = {};
  /** Replaces keys in the configuration of agents that are started afterwards. */
  agentKeys: Partial<Parameters<typeof startAgent>[0]> = {};

  private constructor(
    tempDir: string,
    credentials: Credentials,
    balancer: TestBalancer,
    balancerPort: number,
    signer: StatementSigner,
    policy: string,
  ) {
    this.tempDir = tempDir;
    this.policy = policy;
    this.#signer = signer;
    this.credentials = credentials;
    this.balancer = balancer;
    this.balancerPort = balancerPort;
  }

  static async create(policy: BackendSelector = roundRobin, rules = OPEN_POLICY): Promise<World> {
    const balancer = new TestBalancer(policy);
    const tempDir = mkdtempSync(join(tmpdir(), 'xylem-root-proxy-'));
    const credentials = await Credentials.create();
    await seedRootCa({ dataDir: join(tempDir, 'store') }, credentials.root);
    const authority = new CertificateIssuer({ domain: DOMAIN, root: credentials.root });
    const signer = new StatementSigner({ issuer: () => authority });
    const world = new World(tempDir, credentials, balancer, await balancer.listen(), signer, rules);
    await world.startRegistry();
    await world.addUsers(USERS);
    return world;
  }

  /** Creates users who have no password. The registry accepts only the tokens and certificates of users that it knows. */
  async addUsers(names: readonly string[]): Promise<void> {
    const store = this.registry?.authority.store;
    const fields = { groups: [], disabled: false, changedBy: 'test', changedAtMs: Date.now() };
    const steps = names.map(
      (name) => ({ type: 'put', key: userKey(name), value: JSON.stringify({ name, ...fields }), lease: 0n }) as const,
    );
    await store?.commit({ compares: [], steps });
    await eventually('the users exist', () => steps.every(({ key }) => store?.mirror.get(key) !== undefined));
  }

  async startRegistry(): Promise<void> {
    // Use a port that the kernel will not assign to another socket while the registry is stopped.
    if (this.registryPort === 0) this.registryPort = Number((await freeAddress()).split(':')[1]);
    const policyFile = join(this.tempDir, 'policy.yaml');
    writeFileSync(policyFile, this.policy);
    this.registry = await startRegistry(
      {
        ...COMMON,
        id: 'r1',
        dataDir: join(this.tempDir, 'r1'),
        root: `127.0.0.1:${this.balancerPort}`,
        listen: `127.0.0.1:${this.registryPort}`,
        store: { kind: 'embedded', dataDir: join(this.tempDir, 'store') },
        authority: { certificateTtlMs: HOUR_MS, userTtlMs: HOUR_MS, absenceMs: HOUR_MS },
        enrol: { listen: ANY },
        policy: { file: policyFile },
        leaseTtlMs: 10_000,
        heartbeatIntervalMs: 2_500,
      },
      { telemetry: await telemetryTo('registry', 'r1', []) },
    );
    await this.registry.ready();
  }

  /** Returns the access token of the user's default login. */
  token(user: string): string {
    return this.#tokens.getOrInsertComputed(user, () => this.login(user));
  }

  /** Returns the access token of a new, separate login. */
  login(
    user: string,
    lifetimeMs = HOUR_MS / 2,
    login = Buffer.from(user.padEnd(16, '-')).toString('hex').slice(0, 32),
  ): string {
    return this.#signer.accessToken({ user, domain: DOMAIN, login }, lifetimeMs);
  }

  /** Writes new credentials to the directory from which a service of this deployment reads them. */
  async renew(identity: Identity): Promise<void> {
    await this.credentials.install(identity, this.tempDir);
  }

  /** Registers a running agent with the registry, as if it had joined with a token. */
  async join(leaf: string, agent: string): Promise<void> {
    const port = this.registry?.enrolPort ?? 0;
    await renewIdentity(this.credentials.identityDirectory({ kind: 'agent', leaf, agent }, this.tempDir), [
      { host: '127.0.0.1', port },
    ]);
  }

  async proxy(id: string, changes: ProxyChanges = {}): Promise<WorldProxy> {
    const identity = await this.credentials.install({ kind: 'proxy', proxy: id }, this.tempDir);
    const log: ProxyLogLine[] = [];
    const config: ProxyConfig = {
      ...COMMON,
      log: { ...COMMON.log, requests: changes.logsRequests },
      identity,
      id,
      registries: changes.siteProxy ? [] : [`127.0.0.1:${changes.registryPort ?? this.registryPort}`],
      siteProxy: changes.siteProxy,
      listen: `127.0.0.1:${changes.ports?.public ?? 0}`,
      extraListen: [],
      sshGreetingDelayMs: 3_000,
      http: changes.http ?? { balancers: [] },
      balancers: changes.balancers ?? [],
      ...(changes.auditFile !== undefined && { audit: { file: changes.auditFile, required: true } }),
      peer: { listen: `127.0.0.1:${changes.ports?.peer ?? 0}` },
      web: {},
      downloads: changes.downloadsDir === undefined ? {} : { dir: changes.downloadsDir },
      recordings: { dir: join(this.tempDir, `recordings-${id}`), maxBytes: changes.recordingBytes ?? 10_000_000 },
      limits: changes.limits ?? { perUser: PLENTY, perLeaf: PLENTY },
      drain: changes.drain ?? { spreadMs: 50, deadlineMs: 5_000 },
    };
    const telemetry = await telemetryTo('root-proxy', id, log, changes.otlpEndpoint);
    const running = await startProxy(config, { telemetry, ...changes.overrides });
    if (changes.siteProxy === undefined) this.balancer.backends.push(running.ports.public);
    let over = false;
    const end = async (how: () => Promise<void>): Promise<void> => {
      over = true;
      this.balancer.backends = this.balancer.backends.filter((port) => port !== running.ports.public);
      await how();
    };
    this.#closers.push(() => (over ? undefined : running.kill()));
    return {
      ...running,
      id,
      log,
      token: (user) => this.token(user),
      stop: () => end(() => running.stop()),
      kill: () => end(() => running.kill()),
    };
  }

  /** Starts an agent that offers every node of this deployment. */
  async agent(
    leaf: string,
    agent: string,
    overrides: AgentOverrides = {},
    telemetry: { readonly otlpEndpoint?: string } = {},
  ): Promise<RunningAgent> {
    const identity = await this.credentials.install({ kind: 'agent', leaf, agent }, this.tempDir);
    const running = await startAgent(
      {
        ...COMMON,
        identity,
        telemetry,
        networks: [],
        databases: [],
        upgrade: { enabled: false, sessionDeadlineMs: 0 },
        discover: { kubernetes: { enabled: false, namespaces: [] }, docker: { enabled: false, socket: '' } },
        kubernetes: { serviceAccountDir: '' },
        transport: 'auto',
        learnAddresses: true,
        metered: false,
        appCheckIntervalMs: 0,
        leaf,
        agent,
        root: `127.0.0.1:${this.balancerPort}`,
        nodes: [...this.nodes].map(([name, at]) => ({
          name,
          ports: [{ port: 80, address: typeof at === 'number' ? `127.0.0.1:${at}` : at, ...this.portOptions }],
        })),
        drain: { deadlineMs: 2_000 },
        maxConnectionsPerTunnel: 900,
        sshAccounts: { onMissing: 'ignore', onUserRemoved: 'keep', authoritiesFile: '' },
        ...this.agentKeys,
      },
      { logDestination: sink(), ...overrides },
    );
    let over = false;
    this.#closers.push(() => (over ? undefined : running.stop()));
    return {
      ...running,
      async stop() {
        over = true;
        await running.stop();
      },
    };
  }

  /** Starts a TCP server that agents offer as port 80 of node `name`. */
  async node(name: string, serve: (socket: Socket) => void): Promise<Server> {
    const server = createServer({ allowHalfOpen: true }, (socket) => {
      socket.on('error', () => undefined);
      serve(socket);
    });
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    const address = server.address();
    this.nodes.set(name, typeof address === 'object' && address !== null ? address.port : 0);
    this.#closers.push(() => server.close());
    return server;
  }

  /** Starts a node that echoes its input and closes when its client does. */
  async echoNode(name: string): Promise<Server> {
    return this.node(name, (socket) => socket.pipe(socket));
  }

  async close(): Promise<void> {
    for (const close of this.#closers.reverse()) await close();
    await this.registry?.kill();
    this.balancer.close();
    rmSync(this.tempDir, { recursive: true, force: true });
  }
}

/** Sends a CONNECT request as a user. Returns the client and the response headers. */
export async function connectThrough(
  proxy: Pick<WorldProxy, 'ports' | 'token'>,
  authority: string,
  token = proxy.token('alice'),
): Promise<{ readonly client: RawClient; readonly head: string }> {
  const socket = connect({ port: proxy.ports.public, host: '127.0.0.1', allowHalfOpen: true });
  await once(socket, 'connect');
  const client = new RawClient(socket);
  const login = `Proxy-Authorization: Bearer ${token}`;
  client.say(`CONNECT ${authority} HTTP/1.1\r\nHost: ${authority}\r\n${login}\r\n\r\n`);
  const head = await client.waitToReceive('\r\n\r\n', 15_000);
  return { client, head };
}

/** Whether this root proxy has recorded the agent's claim and has received the policy. */
export function claimedBy(proxy: RunningProxy, agent: string): boolean {
  if ((proxy.status().policyVersion ?? 0) === 0) return false;
  return proxy.status().root.tunnels.some((tunnel) => tunnel.agent === agent && tunnel.state === 'claimed');
}

function telemetryTo(service: string, instance: string, lines: ProxyLogLine[], otlpEndpoint?: string) {
  return startTelemetry({
    service,
    instance,
    version: '0.0.0',
    logLevel: 'debug',
    logDestination: sink(lines),
    otlpEndpoint,
  });
}

function sink(lines?: ProxyLogLine[]): Writable {
  return new Writable({
    write(chunk: Buffer, _encoding, done) {
      if (lines !== undefined)
        for (const line of chunk.toString().split('\n')) if (line !== '') lines.push(JSON.parse(line));
      done();
    },
  });
}
