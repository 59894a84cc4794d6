/** The real deployment that a run drives: a registry, root proxies and two agents as processes, and their nodes. */
import { once } from 'node:events';
import { appendFileSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import type { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { LossyRelay } from '@xylem/e2e-kit/lossy-relay';
import { DOMAIN } from '@xylem/harness';
import type { Service } from '@xylem/harness';
import {
  LocalOidcProvider,
  LocalWorkloadIssuer,
  findRelease,
  freeAddress,
  shippedReleaseCommand,
} from '@xylem/testkit';
import { readHostPort } from '@xylem/net';
import { bindWithoutAccepting } from '@xylem/net/node-internals';
import { Secret } from '@xylem/pki';
import { requestSshCertificate, formatCaPin } from '@xylem/api';
import { joinByIdToken } from '@xylem/api/workloads';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, WorkloadService, admin, workload } from '@xylem/wire/admin';
import { parse, stringify } from 'yaml';
import type { OwnerConditions, Policy, Uplink } from '../oracle/state.ts';
import { HOSTS } from '../oracle/world.ts';
import type { Host, Place, Service as NodeService, Site } from '../oracle/world.ts';
import { SharedBrowser } from './browser.ts';
import { Transcript, awaitGreeting } from './channel.ts';
import type { Channel, Observation } from './channel.ts';
import { DB_ADDRESS, LOOPBACK, Nodes, SUBNET, WEB_ADDRESS, freePort } from './nodes.ts';
import { SiteOwner } from './owner.ts';
import { People } from './people.ts';
import { APP_HOSTS, CANARY_PORTS, KEEPER, formatPolicy } from './policy-text.ts';
import { Programs } from './programs.ts';
import type { Program } from './programs.ts';
import { Recordings } from './recordings.ts';
import { Registry, kill, launch, toEnrolmentAddresses } from './registry.ts';
import type { ServiceHome } from './registry.ts';

/** The shortest `authority.userTtlMs` that a registry accepts. */
export const BRIEF_MS = 60_000;
/** The steps between such an approval and `outlastRequests` must take less. */
export const BRIEF_APPROVAL_MS = 30_000;
export const WORKLOAD_RULE = 'tokyo';
const AUDIENCE = 'xylem-model';
const ID_TOKEN_REFRESH_MS = 60_000;
/** Clients cannot bypass their root proxy for this host, because root proxies advertise that of their peer address. */
const HOLDER_HOST = '127.0.0.2';
const SITE_PROXY_HOST = '127.0.0.3';
/** The packaged executable ignores `--import`. */
const SKIPS_HOURS = ['env', `NODE_OPTIONS=--require="${join(import.meta.dirname, 'skipped-hours.ts')}"`];
export const SITE_PROXY = 'site-proxy';
/** The identity directory of a site proxy of tokyo, which never runs. */
export const TOKYO_PROXY = 'tokyo-proxy';

export interface Topology {
  /** Each agent has one tunnel, and users connect to a root proxy that has none. */
  readonly isForwarded?: boolean;
  /** Visitors of apps and published hosts connect to a site proxy of berlin. */
  readonly hasSiteProxy?: boolean;
}

/** A user's latest run of `xylem share`, which may have ended. */
export interface ShareRun {
  readonly program: Program;
  readonly host: string;
  /** The login's directory, in which the key is kept. */
  readonly directory: string;
  /** The key as it was first printed, and the one that it replaced. */
  readonly keys: readonly string[];
}

interface ModelProxy {
  /** The name of its directory and its log. */
  readonly name: string;
  readonly id: string;
  readonly address: string;
}

interface Parts {
  readonly home: ServiceHome;
  readonly programs: Programs;
  readonly nodes: Nodes;
  readonly registry: Registry;
  readonly recordings: Recordings;
  readonly root: string;
  /** The address of a second root proxy, which holds all tunnels. */
  readonly holder: string | undefined;
  readonly siteProxy: string | undefined;
  readonly places: Readonly<Record<Place, string>>;
  readonly provider: LocalOidcProvider;
  /** What the OpenID provider reports for the next sign-on. */
  readonly claims: { groups: readonly string[] | undefined };
  readonly issuer: LocalWorkloadIssuer;
}

export class ModelDeployment {
  /** The latest secret of each key name, whether or not it still works. */
  readonly publicationKeys = new Map<string | undefined, string>();
  /** Every secret of the OpenID client, the IDs of the keys that have signed, and those that were last published. */
  readonly openId = { secrets: [] as string[], signers: new Set<string>(), published: [] as string[] };
  /** Presents the refresh token of the latest `replacedToken` check after its grace period. Resolves with whether it works. */
  reuseTokenLate: (() => Promise<boolean>) | undefined;
  readonly directory: string;
  readonly programs: Programs;
  readonly nodes: Nodes;
  readonly registry: Registry;
  readonly people: People;
  readonly browser: SharedBrowser;
  readonly owner = new SiteOwner();
  readonly recordings: Recordings;
  /** The root proxy's address, as host:port. */
  readonly root: string;
  /** The address of berlin's site proxy, if there is one. */
  readonly siteProxy: string | undefined;
  readonly places: Parts['places'];
  /** The open connections, by the names that the steps gave them. */
  readonly channels = new Map<string, Channel>();
  /** By the owner's name. */
  readonly shares = new Map<string, ShareRun>();
  /** The registry's IDs of access requests, by the names that the steps gave them. */
  readonly requestIds = new Map<string, string>();
  /** When the audit log was last searched for sessions, or the deployment was reset. */
  sessionsSince = new Date();
  /** The name of tokyo's latest machine, and the latest join token of another one. */
  readonly tokyo = { agent: 'a1', token: admin.AddTokenResponse.fromPartial({}) };
  readonly #parts: Parts;
  readonly #running = new Map<string, Service>();
  /** The socket through which berlin's agent hands over. */
  readonly #handoverSocket: ReturnType<typeof bindWithoutAccepting>;
  /** Carries everything between the site proxy and the server. */
  readonly #uplink: LossyRelay;
  #uplinkAddress: string | undefined;
  #idTokenTimer: NodeJS.Timeout | undefined;
  #changes = 0;
  readonly #withdrawn = new Set<Host>();

  private constructor(parts: Parts) {
    this.#parts = parts;
    ({ programs: this.programs, nodes: this.nodes, registry: this.registry, root: this.root } = parts);
    ({ places: this.places, recordings: this.recordings, siteProxy: this.siteProxy } = parts);
    this.directory = parts.home.directory;
    this.#handoverSocket = bindWithoutAccepting(join(this.directory, 'handover'));
    this.#uplink = new LossyRelay(readHostPort(this.root).port);
    this.people = new People(this.directory, this.root, () => this.registry.trust);
    this.browser = new SharedBrowser(this.root, this.people);
  }

  static async start({ isForwarded, hasSiteProxy }: Topology): Promise<ModelDeployment> {
    const directory = mkdtempSync(join(tmpdir(), 'xylem-model-'));
    const programs = new Programs(directory);
    const home = { directory, environment: programs.environment };
    const claims = { groups: undefined };
    const root = await freeAddress();
    const deployment = new ModelDeployment({
      home,
      programs,
      nodes: await Nodes.create(),
      registry: await Registry.create(home),
      recordings: await Recordings.create(['proxy', 'holder'].map((name) => join(directory, name, 'recordings'))),
      root,
      siteProxy: hasSiteProxy ? root.replace(LOOPBACK, SITE_PROXY_HOST) : undefined,
      holder: isForwarded ? `${HOLDER_HOST}:${await freePort()}` : undefined,
      places: {
        'published-tcp': String(await freePort()),
        'published-udp': `${await freePort()}/udp`,
        'published-host': APP_HOSTS.second,
        'published-app': APP_HOSTS.first,
        'published-passthrough': 'passthrough.apps.test',
      },
      provider: await LocalOidcProvider.start([], { claims }),
      claims,
      issuer: await LocalWorkloadIssuer.start(),
    });
    await deployment.#setUp().catch(async (error: unknown) => {
      await deployment.close();
      throw error;
    });
    return deployment;
  }

  async #setUp(): Promise<void> {
    const { registry, people, nodes } = this;
    await Promise.all([nodes.start(), nodes.prepareDatabase(), this.startRegistry(false)]);
    await this.setPolicy({ rules: [] });
    for (const { name, id } of this.proxies)
      await registry.enrol({ role: 'proxy', name: id }, join(this.directory, name));
    if (this.siteProxy !== undefined)
      await registry.enrol({ role: 'proxy', name: SITE_PROXY }, join(this.directory, SITE_PROXY), 'berlin');
    await registry.enrol({ role: 'agent', leaf: 'berlin', name: 'a1' }, join(this.directory, 'berlin'));
    this.owner.installSiteKey(join(this.directory, 'berlin'));
    await this.putWorkloadRule();
    await this.joinTokyo();
    this.#idTokenTimer = setInterval(() => this.#writeIdToken(), ID_TOKEN_REFRESH_MS);
    await Promise.all([this.startProxies(), this.startAgent('berlin'), this.startAgent('tokyo')]);
    await people.choosePassword(KEEPER, (password) => this.putUser({ name: KEEPER, password }));
    await people.logIn(KEEPER, KEEPER, false);
    await this.trustSshAuthorities();
  }

  /** Adds the current SSH CA keys to those that the SSH servers trust. */
  async trustSshAuthorities(): Promise<void> {
    const { people, nodes } = this;
    const { directory } = people.session(KEEPER);
    // Both servers of the node trust only the node's CA, and not that of their port.
    const trusted = [
      ['ssh', 'web:ssh'],
      ['ssh2', 'web:ssh'],
      ['ssh', 'address:ssh'],
    ] as const;
    for (const [server, target] of trusted) {
      const { authorities } = await requestSshCertificate(directory, nodes.locate(target).text);
      appendFileSync(nodes.authoritiesFile(server), authorities.map((line) => `${line}\n`).join(''));
    }
  }

  /** Starts or restarts the registry. With `isBrief`, it has the shortest lifetimes that it accepts. */
  startRegistry(isBrief: boolean): Promise<void> {
    const claims = { userClaim: 'preferred_username', groupsClaim: 'groups', scopes: ['profile', 'groups'] };
    return this.registry.start({
      root: this.root,
      oidc: { issuer: this.#parts.provider.issuer, clientId: 'xylem', ...claims },
      ...(this.#parts.holder !== undefined && { tunnelsPerAgent: 1 }),
      authority: isBrief ? { userTtlMs: BRIEF_MS, absenceMs: 0 } : {},
    });
  }

  /** The site tokyo ranks p1 first, and berlin's metered agent stays where it connects. */
  get proxies(): readonly ModelProxy[] {
    const { root, holder } = this.#parts;
    if (holder === undefined) return [{ name: 'proxy', id: 'p1', address: root }];
    return [
      { name: 'holder', id: 'p1', address: holder },
      { name: 'proxy', id: 'p2', address: root },
    ];
  }

  async startProxies(): Promise<void> {
    await Promise.all(this.proxies.map((proxy) => this.#startProxy(proxy)));
    if (this.siteProxy === undefined) return;
    await kill(this.#running, SITE_PROXY);
    this.#uplinkAddress ??= await this.#uplink.listen();
    const config = {
      id: SITE_PROXY,
      siteProxy: { root: this.#uplinkAddress },
      identity: { dir: join(this.directory, SITE_PROXY) },
      listen: this.siteProxy,
      ops: { listen: await freeAddress() },
    };
    await launch(this.#parts.home, this.#running, {
      name: SITE_PROXY,
      app: 'root-proxy',
      config,
      wrapper: SKIPS_HOURS,
    });
  }

  async setUplink(uplink: Uplink): Promise<void> {
    if (uplink === 'up') await this.#restoreUplink();
    else if (uplink === 'cut') await this.#cutUplink();
    else this.#running.get(SITE_PROXY)?.kill('SIGURG');
  }

  async #cutUplink(): Promise<void> {
    this.#uplink.cut();
    this.#uplink.drops = 'both';
    // The hour counts from when the site proxy notices the loss, and it then tries to reconnect.
    await once(this.#uplink, 'dropped', { signal: AbortSignal.timeout(WAIT_MS) });
  }

  async #restoreUplink(): Promise<void> {
    if (this.#uplink.drops !== undefined) this.#uplink.cut();
    // Until the agent has a tunnel to it, the site proxy passes visitors to the server.
    const { flags } = this.people.session(KEEPER);
    const isUsed = async (): Promise<boolean> =>
      (await this.programs.run('status', ...flags)).stdout.includes('is used by a1');
    await eventually("berlin's agent to use the site proxy", isUsed, { retryErrors: true });
  }

  async #startProxy({ name, id, address }: ModelProxy): Promise<void> {
    await kill(this.#running, name);
    const { listen, enrol } = this.registry.addresses;
    const config = {
      id,
      registries: [listen],
      identity: { dir: join(this.directory, name), enrol: [enrol] },
      listen: address,
      peer: { listen: await freeAddress() },
      ops: { listen: await freeAddress() },
    };
    await launch(this.#parts.home, this.#running, { name, app: 'root-proxy', config });
  }

  async startAgent(site: Site, isOld = false): Promise<void> {
    // An old agent refuses to start with a variable that it does not know.
    const xylem = isOld
      ? (['env', '-u', 'XYLEM_ALLOW_PARTIAL', ...(await shippedReleaseCommand(findRelease('0.6')))] as const)
      : undefined;
    await this.stopAgent(site);
    const config = { ...(await this.#describeAgent(site)), ops: { listen: await freeAddress() } };
    const own = site === 'berlin' && { handoverSocket: this.#handoverSocket, wrapper: this.nodes.machine.wrapper };
    await launch(this.#parts.home, this.#running, { name: site, app: 'leaf-agent', config, xylem, ...own });
  }

  /** Edits the configuration file of berlin's running agent. */
  async offer(host: Host, isOffered: boolean): Promise<void> {
    if (isOffered) this.#withdrawn.delete(host);
    else this.#withdrawn.add(host);
    await this.#reconfigure();
  }

  /** Resolves once berlin's agent enforces the conditions. */
  async restrictSite(conditions: OwnerConditions): Promise<void> {
    const directory = join(this.directory, 'berlin');
    this.owner.write(directory, conditions);
    await this.#reconfigure();
    await this.owner.restrictInMemory(directory, conditions);
    await this.programs.run('site', 'status', '--dir', directory);
  }

  async #reconfigure(): Promise<void> {
    const file = join(this.directory, 'berlin.yaml');
    const earlier = parse(readFileSync(file, 'utf8')) as object;
    writeFileSync(`${file}.new`, stringify({ ...earlier, ...(await this.#describeAgent('berlin')) }), { mode: 0o600 });
    renameSync(`${file}.new`, file);
  }

  async #describeAgent(site: Site): Promise<object> {
    const { nodes } = this;
    const ifOffered = (host: Host, entry: object): readonly object[] => (this.#withdrawn.has(host) ? [] : [entry]);
    const written = (port: number, service: NodeService): string => `${port}${service === 'udp' ? '/udp' : ''}`;
    const listed = (name: 'web' | 'db' | 'app', host: string): object => ({
      name,
      ports: HOSTS[name].services.map((service) => ({
        port: written(nodes.nodePort(service), service),
        address: `${host}:${nodes.realPort(service)}`,
      })),
    });
    const ports = CANARY_PORTS.map((port) => ({ port, address: `${LOOPBACK}:${nodes.canaryPort}` }));
    const dir = join(this.directory, site);
    const berlin = {
      identity: { dir },
      metered: true,
      lock: this.owner.lock,
      nodes: [
        ...ifOffered('web', listed('web', WEB_ADDRESS)),
        ...ifOffered('db', listed('db', DB_ADDRESS)),
        { name: 'canary', ports },
      ],
      networks: ifOffered('address', {
        subnets: [SUBNET],
        ports: HOSTS.address.services.map((each) => written(nodes.realPort(each), each)),
      }),
      databases: [await nodes.prepareDatabase()],
      kubernetes: {
        impersonate: true,
        server: `https://${LOOPBACK}:${nodes.realPort('api')}`,
        serviceAccountDir: nodes.directory,
      },
      sshAccounts: { onMissing: 'create', authoritiesFile: nodes.authoritiesFile('ssh') },
      // An open kubectl session delays a handover for this long.
      drain: { deadlineMs: 500 },
    };
    const tokyo = {
      agent: this.tokyo.agent,
      identity: { dir, idTokenFile: this.#writeIdToken(), pin: formatCaPin(this.registry.trust) },
      nodes: [listed('app', LOOPBACK), { name: 'canary', ports }],
    };
    return { leaf: site, agent: 'a1', root: this.#parts.holder ?? this.root, ...{ berlin, tokyo }[site] };
  }

  async handOverAgent(): Promise<void> {
    const agent = this.#running.get('berlin');
    agent?.kill('SIGUSR2');
    await agent?.exited;
    await this.startAgent('berlin');
  }

  stopAgent(site: Site): Promise<void> {
    return kill(this.#running, site);
  }

  /** Adds a rule, by default the one for tokyo's agent. */
  async putWorkloadRule(
    grant: Partial<workload.WorkloadRule> = { name: WORKLOAD_RULE, leaf: 'tokyo', labels: ['env=prod'] },
  ): Promise<void> {
    const claims = [{ claim: 'sub', patterns: ['workload'] }];
    const rule = { issuer: this.#parts.issuer.url, audience: AUDIENCE, claims, ...grant };
    const request = workload.PutWorkloadRuleRequest.fromPartial({ rule });
    await this.registry.call(WorkloadService.putWorkloadRule, request);
  }

  /** Gets a certificate for tokyo's agent, which must be stopped. Rejects with an EnrolmentError. */
  async joinTokyo(): Promise<void> {
    const idToken = async (): Promise<Secret<string>> => new Secret(this.#parts.issuer.sign({ aud: AUDIENCE }));
    const agent = {
      domain: DOMAIN,
      leaf: 'tokyo',
      name: this.tokyo.agent,
      idToken,
      pin: formatCaPin(this.registry.trust),
    };
    await joinByIdToken(agent, join(this.directory, 'tokyo'), toEnrolmentAddresses(this.registry.addresses.enrol));
  }

  #writeIdToken(): string {
    const file = join(this.directory, 'id-token');
    writeFileSync(`${file}.new`, this.#parts.issuer.sign({ aud: AUDIENCE }), { mode: 0o600 });
    renameSync(`${file}.new`, file);
    return file;
  }

  setSignOnGroups(groups: readonly string[] | undefined): void {
    this.#parts.claims.groups = groups;
  }

  async setPolicy(policy: Policy, expiring?: Parameters<typeof formatPolicy>[2]): Promise<void> {
    const { version } = await this.registry
      .call(AdminService.getPolicy, admin.GetPolicyRequest.fromPartial({}))
      .catch(() => ({ version: 0n }));
    const yaml = formatPolicy(policy, this, expiring);
    const request = admin.SetPolicyRequest.fromPartial({ yaml, expectedVersion: version, allowShorter: true });
    const { problems } = await this.registry.call(AdminService.setPolicy, request);
    if (problems.length > 0) throw new Error(`the policy is invalid: ${problems.join('; ')}`);
  }

  putUser(fields: Partial<admin.PutUserRequest>): Promise<unknown> {
    return this.registry.call(AdminService.putUser, admin.PutUserRequest.fromPartial(fields));
  }

  /**
   * Resolves once the root proxy and the agents of these sites know of every earlier change. It moves the keeper to
   * another group, and waits until the keeper reaches the port that only this group may reach.
   */
  async settle(sites: readonly Site[]): Promise<void> {
    this.#changes += 1;
    const port = CANARY_PORTS[this.#changes % CANARY_PORTS.length];
    await this.putUser({ name: KEEPER, replace: true, groups: [`canary-${port}`] });
    const reach = async (site: Site): Promise<true> => {
      const seen = await this.connectThroughProxy(`canary.${site}:${port}`, this.people.session(KEEPER).token);
      // The agent applies its owner's conditions only to what the policy has granted.
      if (seen.kind === 'refused' && seen.why.includes('by its owner')) return true;
      // Likewise, the root proxy refuses an old agent only after the policy has allowed the dial.
      if (seen.kind === 'refused' && seen.why.includes('is older than')) return true;
      if (seen.kind !== 'allowed') throw new Error(JSON.stringify(seen));
      seen.channel?.close();
      return true;
    };
    await Promise.all(
      sites.map((site) => eventually(`a change to reach ${site}`, () => reach(site), { retryErrors: true })),
    );
  }

  connectToRoot(): Socket {
    return connect(readHostPort(this.root));
  }

  /** Connects to the address that DNS gives for an app or a published host. */
  connectToApp(localAddress = LOOPBACK): Socket {
    return connect({ ...readHostPort(this.siteProxy ?? this.root), localAddress });
  }

  /** Opens a connection with HTTP CONNECT, and sends `request` once it is open. */
  connectThroughProxy(target: string, token: string, request = ''): Promise<Observation> {
    const socket = this.connectToRoot();
    const transcript = Transcript.of(socket);
    socket.write(`CONNECT ${target} HTTP/1.1\r\nHost: ${target}\r\nProxy-Authorization: Bearer ${token}\r\n\r\n`);
    socket.once('data', () => transcript.text.startsWith('HTTP/1.1 2') && socket.write(request));
    socket.on('data', () => /^HTTP\/1\.1 [^2]/.test(transcript.text) && transcript.end(''));
    return awaitGreeting({ transcript, write: (text) => void socket.write(text), close: () => void socket.destroy() });
  }

  /** Sends a request to the web UI's API, as a POST request if it has a body. */
  async fetch(path: string, token: string | undefined, body?: object): Promise<{ status: number; text: string }> {
    const origin = `http://${this.root}`;
    const response = await fetch(`${origin}${path}`, {
      headers: { origin, ...(token !== undefined && { authorization: `Bearer ${token}` }) },
      signal: AbortSignal.timeout(WAIT_MS),
      ...(body && { method: 'POST', body: JSON.stringify(body) }),
    });
    return { status: response.status, text: await response.text() };
  }

  /** Stops everything. The directory, which holds the logs and audit files, is removed unless `keepsFiles`. */
  async close(keepsFiles = false): Promise<void> {
    clearInterval(this.#idTokenTimer);
    for (const channel of this.channels.values()) channel.close();
    await Promise.all([this.programs.close(), this.browser.close()]);
    await Promise.all([this.registry.stop(), ...[...this.#running.keys()].map((name) => kill(this.#running, name))]);
    this.#handoverSocket.close();
    this.#uplink.close();
    this.owner.close();
    await this.nodes.close();
    this.#parts.provider.close();
    this.#parts.issuer.close();
    if (!keepsFiles) rmSync(this.directory, { recursive: true, force: true });
  }
}
