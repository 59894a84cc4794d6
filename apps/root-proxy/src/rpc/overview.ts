import { X509Certificate } from 'node:crypto';
import { status as Status } from '@grpc/grpc-js';
import { errorMessage, isName, parseTarget } from '@xylem/base';
import { FairScheduler, START_BUDGET } from '@xylem/connection';
import type { RegistryView, RootTunnelStatus } from '@xylem/discovery';
import { StatusError } from '@xylem/grpc';
import { descriptorProblems } from '@xylem/service';
import { describeVulnerableRuntime } from '@xylem/service/runtime';
import type { BucketStorage } from '@xylem/service/storage';
import { VERSION } from '@xylem/service/version';
import type { AuditLog } from '@xylem/audit';
import type { AutoRenewingIdentity } from '@xylem/api';
import { mergeNetworks } from '@xylem/policy';
import { isUnsupportedAgent } from '@xylem/status/upgrades';
import { tunnel } from '@xylem/wire';
import type { tunnel as wire } from '@xylem/wire';
import { access } from '@xylem/wire/access';
import { RegistryService } from '@xylem/wire/registry';
import type { registry } from '@xylem/wire/registry';
import { createAppStateFinder } from './app-state.ts';
import type { AppStateFinder } from './app-state.ts';
import { truncateAgents, fitsInResponse, truncateStatuses } from './response-size.ts';
import { now } from '@xylem/proxy/clock';
import type { DialRouter } from '../routing/router.ts';
import { hasOnlyUnsupportedAgents } from '../routing/unsupported-agents.ts';
import { describeSilentPeers } from '../peers/peers.ts';
import type { PeerPool } from '../peers/peers.ts';
import type { FileCertificateStatus } from '../auth/web-certificate.ts';
import type { RegistryChannel } from '../registry/registry-channel.ts';
import { readNetworkList, toNetworksField } from '../tunnels/offered-networks.ts';
import { proxyToWire } from '../tunnels/tunnel.ts';
import type { AgentLanePool } from '../tunnels/lane-pool.ts';
import type { TunnelServer } from '../tunnels/tunnel-server.ts';
import type { ProxyFeature } from '@xylem/proxy/feature';
import { splitStatement } from '@xylem/discovery';
import type { RegistryMonitor } from '../registry/monitor.ts';
import type { RecentOverloads } from '../telemetry/overloads.ts';
import type { EveryProxy } from '../peers/every-proxy.ts';

/** Timeout for a peer's status. A peer that misses it is reported as unresponsive. */
const DESCRIBE_MS = 1_000;
/** While a large inventory is still loading after this time, the list of nodes lacks the offline ones. */
const OFFLINE_NODES_MS = 4_000;
/**
 * Limit on concurrent queries that ask every peer about a single leaf cluster. Beyond the limit, callers share one
 * query for all leaf clusters.
 */
const MAX_SITE_QUERIES = 4;
/** An agent that can reach its site proxy connects well within this time. */
const UNUSED_WARNING_MS = 20_000;
const AUDIT_PROBLEM = {
  component: 'audit',
  detail: 'cannot write its audit file; free space on that disk, or see audit.failed in its log for the cause',
};

export interface DeploymentOverviewDeps {
  readonly proxy: string;
  readonly tunnelServer: TunnelServer;
  readonly dials: DialRouter;
  readonly lanePool: Pick<AgentLanePool, 'listFailures'>;
  readonly recorder: { readonly overloads: RecentOverloads };
  readonly registryMonitor: RegistryMonitor;
  readonly link: RegistryChannel;
  readonly peers: PeerPool;
  readonly everyProxy: Pick<EveryProxy, 'describeSiteProxies'>;
  readonly audit: Pick<AuditLog, 'healthy' | 'warning'>;
  readonly storage: Pick<BucketStorage, 'problems'> | undefined;
  readonly retention: access.Retention;
  readonly features: readonly ProxyFeature[];
  readonly isDrill?: boolean | undefined;
  readonly tls: Pick<AutoRenewingIdentity, 'notAfterMs' | 'current'>;
  /** Describes the certificate in `web.cert`, if there is one. */
  readonly describeWebFiles: () => FileCertificateStatus | undefined;
}

/** Collects the status of this root proxy and its peers, for the matrix of agents and proxies. */
export class DeploymentOverview {
  readonly #deps: DeploymentOverviewDeps;
  /** The running queries of all peers, keyed by leaf cluster. Concurrent callers share a query. */
  readonly #pendingQueries = new Map<string, Promise<readonly access.ProxyStatus[]>>();
  /** Limits how many responses are sent per event loop iteration. */
  readonly #answers = new FairScheduler(START_BUDGET);

  constructor(deps: DeploymentOverviewDeps) {
    this.#deps = deps;
  }

  /** Returns this root proxy's status, truncated to fit in one response. */
  own(leaf = ''): access.ProxyStatus {
    const own = this.#own(leaf);
    const [fitted = own] = truncateStatuses([own]);
    return fitted;
  }

  /** @param leaf The leaf cluster whose tunnels are listed, or empty for all. */
  #own(leaf: string): access.ProxyStatus {
    const { tunnelServer, dials, link } = this.#deps;
    const web = this.#deps.describeWebFiles();
    const tunnels = tunnelServer
      .listMachineTunnels()
      .flatMap((status) => (leaf === '' || status.leaf === leaf ? this.#tunnelStatus(status) : []));
    return {
      proxy: this.#ownRecord(link.view()),
      answered: true,
      detail: link.status().problem ?? '',
      tunnels,
      openConnections: dials.openConnections,
      registryConnected: link.status().state === 'connected',
      clockMs: BigInt(Date.now()),
      notAfterMs: BigInt(Math.round(this.#deps.tls.notAfterMs())),
      // Skip parsing the certificate in queries for a single site, because a dial may be waiting for the answer.
      ...(leaf === '' && {
        notBeforeMs: BigInt(Date.parse(new X509Certificate(this.#deps.tls.current().cert).validFrom)),
      }),
      problems: this.#problems(),
      warnings: this.#warnings(),
      retention: this.#deps.retention,
      version: VERSION,
      webCertificate: web && {
        notBeforeMs: BigInt(web.notBeforeMs),
        notAfterMs: BigInt(web.notAfterMs),
        failures: [],
        coveredNames: web.coveredNames?.join(' '),
      },
    };
  }

  #warnings(): access.Warnings | undefined {
    const { recorder, registryMonitor, peers, lanePool, features } = this.#deps;
    const entries = [
      ...recorder.overloads.describe(),
      ...registryMonitor.listWarnings(),
      ...peers.listWarnings(),
      ...this.#listSiteWarnings(),
      ...features.flatMap((feature) => feature.listWarnings?.() ?? []),
      ...lanePool.listFailures().map((detail) => ({ component: 'capacity', detail })),
    ];
    const audit = this.#deps.audit.warning;
    const runtime = describeVulnerableRuntime();
    return entries.length === 0 && audit === undefined && runtime === undefined
      ? undefined
      : { entries, audit, runtime };
  }

  #listSiteWarnings(): access.HealthProblem[] {
    const { link, tunnelServer } = this.#deps;
    if (link.site === undefined || tunnelServer.emptyForMs < UNUSED_WARNING_MS) return [];
    const address = link.view()?.members()[0]?.tunnelAddress;
    const remedy = `agents need release 0.8 or later, and must be able to reach ${address} (siteProxy.advertise)`;
    const detail = `no agent of site ${link.site} is connected to it, so it passes all traffic to the server; ${remedy}`;
    return [{ component: 'membership', detail }];
  }

  #problems(): access.ProxyStatus['problems'] {
    const { audit, storage, features } = this.#deps;
    return [
      ...(audit.healthy ? [] : [AUDIT_PROBLEM]),
      ...(storage?.problems() ?? []),
      ...descriptorProblems(),
      ...features.flatMap((feature) => feature.listProblems?.() ?? []),
    ];
  }

  /** Returns the status, truncated to fit in one response. */
  async status(): Promise<access.GetStatusResponse> {
    const whole = await this.wholeStatus();
    return { ...whole, proxies: truncateStatuses(whole.proxies), ...truncateAgents(whole.absent) };
  }

  siteProxies(): Promise<access.SiteProxyStatuses | undefined> {
    return this.#deps.everyProxy.describeSiteProxies(DESCRIBE_MS);
  }

  /** Resolves to undefined if the registry does not respond. */
  async changes(): Promise<access.MeshChanges | undefined> {
    const { link } = this.#deps;
    if (link.status().state !== 'connected') return undefined;
    return link.unary(RegistryService.listMeshChanges, {}, DESCRIBE_MS).catch(() => undefined);
  }

  async wholeStatus(): Promise<access.GetStatusResponse> {
    const { proxy, link, tunnelServer } = this.#deps;
    const [all, { answer, agents }] = await Promise.all([this.#all(), tunnelServer.inventory.describe(DESCRIBE_MS)]);
    const { state, revision } = link.status();
    return {
      answeredBy: proxy,
      registryConnected: state === 'connected',
      revision: revision ?? 0n,
      proxies: answer === undefined ? [...all] : withLatestCertificates(all, agents),
      absent: [...absentFrom(all, agents)],
      control: this.#control(answer),
      clockMs: BigInt(Date.now()),
    };
  }

  /**
   * Returns the tunnels of all root proxies and the offline agents. The result is not truncated to the response limit.
   *
   * @param leaf If given, the result may lack other leaf clusters.
   */
  async fleet(leaf = ''): Promise<Pick<access.GetStatusResponse, 'proxies' | 'absent'>> {
    const { inventory } = this.#deps.tunnelServer;
    const [proxies, { agents }] = await Promise.all([this.#all(leaf), inventory.describe(DESCRIBE_MS, leaf)]);
    return { proxies: [...proxies], absent: [...absentFrom(proxies, agents)] };
  }

  /** @param leaf The only leaf cluster whose apps will be looked up, or empty. */
  async appStates(leaf: string): Promise<AppStateFinder> {
    return createAppStateFinder((await this.fleet(leaf)).proxies, this.#deps.tunnelServer.inventory);
  }

  #control(answer: registry.DescribeResponse | undefined): access.ControlPlane {
    const { link, tunnelServer, registryMonitor } = this.#deps;
    const { silentMs, why, reason = '' } = link.silence();
    return {
      registry: answer?.registry ?? '',
      detail: why,
      reason,
      registrySilentMs: BigInt(Math.ceil(silentMs)),
      storeSilentMs: answer?.storeSilentMs ?? 0n,
      problems: answer?.problems ?? [],
      warnings: answer?.warnings,
      registriesWithoutAuditFile: registryMonitor.listWithoutAuditFile(),
      webCertificate: answer?.webCertificate,
      dialsForMs: BigInt(Math.round(tunnelServer.leafPolicies.validForMs())),
      clockAheadMs: answer === undefined ? 0n : answer.clockMs - BigInt(Date.now()),
    };
  }

  /**
   * Lists the reachable nodes by leaf cluster, and the nodes whose agents are offline.
   *
   * @param leaf The leaf cluster to list, or empty for all.
   * @param omitsUnsupported Whether to leave out what the connected agents below the support window offer.
   * @throws StatusError RESOURCE_EXHAUSTED if the list does not fit in one response.
   */
  async nodes(leaf: string, omitsUnsupported: boolean): Promise<access.ListNodesResponse> {
    const leaves = new Map<string, Map<string, wire.Node>>();
    const [all, { agents }] = await Promise.all([
      this.#all(leaf),
      this.#deps.tunnelServer.inventory.describe(DESCRIBE_MS, leaf, OFFLINE_NODES_MS),
    ]);
    const serving = all
      .flatMap(({ tunnels }) => tunnels)
      .filter(({ software = '' }) => !omitsUnsupported || !isUnsupportedAgent(software));
    for (const status of serving) if (leaf === '' || status.leaf === leaf) merge(leaves, status);
    const offering = serving.filter(({ networks }) => networks !== undefined);
    const byLeaf = Map.groupBy(offering, (status) => status.leaf);
    const listed = sorted(leaves).map(([name, nodes]) => ({
      leaf: name,
      ...toNetworksField(mergeNetworks((byLeaf.get(name) ?? []).flatMap(({ networks }) => readNetworkList(networks)))),
      nodes: sorted(nodes).map(([, node]) => ({ ...node, ports: node.ports.toSorted((a, b) => a - b), machine: '' })),
    }));
    const offline = truncateAgents(
      absentFrom(all, agents)
        .map((agent) =>
          leaves.has(agent.leaf)
            ? { ...agent, nodes: agent.nodes.filter(({ name }) => !leaves.get(agent.leaf)?.has(name)) }
            : agent,
        )
        .filter(({ nodes }) => nodes.length > 0),
    );
    const silent = all.flatMap(({ answered, proxy }) => (answered ? [] : (proxy?.id ?? '')));
    const omissions = offline.omission === undefined ? [] : [offline.omission];
    if (silent.length > 0 && offline.absent.length > 0)
      omissions.push(`${describeSilentPeers(silent)}, so machines that seem offline may be connected`);
    const { addressStatement } = splitStatement(this.#deps.link.view()?.snapshot().statement ?? '');
    if (fitsInResponse(listed))
      return {
        leaves: listed,
        ...offline,
        ...(omissions.length > 0 && { omission: omissions.join('; ') }),
        rootProxies: this.#rootProxies(),
        addressStatement,
        ...(this.#deps.isDrill === true && { isDrill: true }),
      };
    throw new StatusError(
      Status.RESOURCE_EXHAUSTED,
      'the node list is too large for one response; request a single site',
    );
  }

  /** Leaves out the apps that nobody can open, because only agents below the support window offer their upstreams. */
  async omitUnservedApps<App extends { readonly address: string }>(apps: readonly App[], leaf: string): Promise<App[]> {
    const all = apps.length === 0 ? [] : await this.#all(leaf);
    const bySite = Map.groupBy(
      all.flatMap(({ tunnels }) => tunnels),
      (status) => status.leaf,
    );
    return apps.filter(({ address }) => {
      const parsed = parseTarget(address, 'optional');
      return !parsed.ok || !hasOnlyUnsupportedAgents(bySite.get(parsed.target.leaf) ?? [], parsed.target.node);
    });
  }

  findHolders(leaf: string): Pick<access.FindPathResponse, 'holders' | 'isOnAll'> {
    const view = this.#deps.link.view();
    const names = new Set(view?.holdersOf(leaf, '').map(({ proxy }) => proxy));
    const ready = (view?.members() ?? []).filter(({ record }) => record.state === 'ready');
    const holders = ready.filter(({ record }) => names.has(record.id)).map(({ tunnelAddress }) => tunnelAddress);
    return { holders, isOnAll: holders.length === ready.length };
  }

  /** Returns the public host:port of every root proxy that accepts new connections. */
  #rootProxies(): string[] {
    const members = this.#deps.link.view()?.members() ?? [];
    return members.filter(({ record }) => record.state === 'ready').map(({ tunnelAddress }) => tunnelAddress);
  }

  async #all(wanted = ''): Promise<readonly access.ProxyStatus[]> {
    const queries = this.#pendingQueries;
    const leaf = isName(wanted) && (queries.has(wanted) || queries.size < MAX_SITE_QUERIES) ? wanted : '';
    const query = queries.getOrInsertComputed(leaf, () => this.#queryPeers(leaf).finally(() => queries.delete(leaf)));
    const all = await query;
    await this.#answers.turn('');
    return all;
  }

  async #queryPeers(leaf: string): Promise<readonly access.ProxyStatus[]> {
    const { peers } = this.#deps;
    const others = peers.names().map((name) => this.#describe(name, leaf));
    const all = [this.#own(leaf), ...(await Promise.all(others))];
    return all.toSorted((a, b) => ((a.proxy?.id ?? '') < (b.proxy?.id ?? '') ? -1 : 1));
  }

  async #describe(name: string, leaf: string): Promise<access.ProxyStatus> {
    const { peers, link } = this.#deps;
    try {
      const peer = peers.get(name);
      if (peer === undefined) throw new Error(`root proxy ${name} has left the root cluster`);
      return await peer.describe(DESCRIBE_MS, leaf);
    } catch (error) {
      const record = link
        .view()
        ?.members()
        .find((member) => member.record.id === name)?.record;
      const detail = errorMessage(error);
      const proxy = record === undefined ? unknownProxy(name) : proxyToWire(record);
      return { ...access.ProxyStatus.fromPartial({ detail }), proxy };
    }
  }

  #ownRecord(view: RegistryView | undefined): wire.ProxyInfo {
    const { proxy, tunnelServer } = this.#deps;
    const { incarnation, draining } = tunnelServer.status();
    const record = view?.members().find((member) => member.record.id === proxy)?.record;
    if (record !== undefined && record.incarnation === incarnation && !draining) return proxyToWire(record);
    const state = draining ? tunnel.ProxyState.PROXY_STATE_DRAINING : tunnel.ProxyState.PROXY_STATE_READY;
    return { id: proxy, incarnation, state };
  }

  #tunnelStatus(status: RootTunnelStatus): access.TunnelStatus[] {
    const live = this.#deps.tunnelServer.tunnel(status.tunnel);
    if (live === undefined) return [];
    return [
      {
        leaf: status.leaf,
        agent: status.agent,
        state: status.state,
        token: status.token,
        via: live.connection.via ?? '',
        ageMs: BigInt(Math.round(now() - live.openedAt)),
        openConnections: live.uses,
        nodes: [...live.hello.nodes],
        ...toNetworksField(live.hello.networks ?? []),
        pool: live.pool,
        tunnelLimit: live.pool?.tunnelLimit,
        software: live.hello.software,
        ...(now() < live.contestedUntil && { contested: true }),
        ...live.clock.status(),
        notAfterMs: BigInt(live.peer.notAfterMs ?? 0),
      },
    ];
  }
}

/**
 * Replaces each tunnel's certificate dates with those that the registry knows. A tunnel outlives the certificate with
 * which it was opened, so only a registry knows whether the agent has renewed.
 */
function withLatestCertificates(
  statuses: readonly access.ProxyStatus[],
  agents: readonly access.KnownAgent[],
): access.ProxyStatus[] {
  const connected = new Set(statuses.flatMap(({ tunnels }) => tunnels.map(({ leaf }) => leaf)));
  const known = new Map(
    agents.filter(({ leaf }) => connected.has(leaf)).map((each) => [`${each.leaf}/${each.agent}`, each]),
  );
  const update = (status: access.TunnelStatus): access.TunnelStatus => {
    const { notBeforeMs, notAfterMs = 0n } = known.get(`${status.leaf}/${status.agent}`) ?? {};
    return notBeforeMs && notAfterMs >= status.notAfterMs ? { ...status, notBeforeMs, notAfterMs } : status;
  };
  return statuses.map((status) => ({ ...status, tunnels: status.tunnels.map(update) }));
}

/** Returns the agents that have no tunnel on any root proxy that responded. */
function absentFrom(
  statuses: readonly access.ProxyStatus[],
  agents: readonly access.KnownAgent[],
): readonly access.KnownAgent[] {
  const attached = new Set(statuses.flatMap(({ tunnels }) => tunnels.map(({ leaf, agent }) => `${leaf}/${agent}`)));
  return agents.filter(({ leaf, agent }) => !attached.has(`${leaf}/${agent}`));
}

/**
 * Adds a tunnel's nodes. A node that several agents offer gets the ports of all those agents, and the labels that the
 * first agent reported.
 */
function merge(leaves: Map<string, Map<string, wire.Node>>, { leaf, nodes }: access.TunnelStatus): void {
  const known = leaves.getOrInsertComputed(leaf, () => new Map<string, wire.Node>());
  for (const node of nodes) {
    const earlier = known.get(node.name);
    // Keep the protocol from any report that has it, because only some of the node's agents may serve it as a database.
    const databaseProtocol = earlier?.databaseProtocol ?? node.databaseProtocol;
    const restriction = earlier?.restriction ?? node.restriction;
    known.set(node.name, {
      ...node,
      ...earlier,
      ...(databaseProtocol !== undefined && { databaseProtocol }),
      ...(restriction !== undefined && { restriction }),
      ports: [...new Set([...(earlier?.ports ?? []), ...node.ports])],
    });
  }
}

function sorted<Value>(map: ReadonlyMap<string, Value>): [string, Value][] {
  return [...map].toSorted(([a], [b]) => (a < b ? -1 : 1));
}

function unknownProxy(id: string): wire.ProxyInfo {
  return { id, incarnation: 0n, state: tunnel.ProxyState.PROXY_STATE_UNSPECIFIED };
}
