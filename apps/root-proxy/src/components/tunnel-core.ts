import { defaultRootConfig, ProxyRunner, RegistryLink, RootDiscovery } from '@xylem/discovery';
import { SYSTEM_CLOCK, SYSTEM_RANDOM } from '@xylem/platform';
import { METRIC } from '@xylem/service';
import { RenewalService } from '@xylem/wire';
import { SOFTWARE, listRegistries } from '../config.ts';
import { DialRouter } from '../routing/router.ts';
import type { DialRouterDeps } from '../routing/deps.ts';
import { findCutOff } from '../site-proxy/cut-off.ts';
import { DialQuotas } from '../routing/quotas.ts';
import { describeUnsupportedAgent } from '../routing/unsupported-agents.ts';
import { MachineHistory } from '../tunnels/machine-history.ts';
import { PeerPool } from '../peers/peers.ts';
import { RegistryChannel } from '../registry/registry-channel.ts';
import { ProxyAuthState } from '../auth/auth-state.ts';
import { TunnelServer } from '../tunnels/tunnel-server.ts';
import { AgentLanePool } from '../tunnels/lane-pool.ts';
import type { Tunnel } from '../tunnels/tunnel.ts';
import type { BuildContext } from './context.ts';
import { RegistryMonitor } from '../registry/monitor.ts';
import { ClusterRoster } from '../registry/roster.ts';
import { EveryProxy } from '../peers/every-proxy.ts';

/** The components that accept tunnels and route connections through them. */
export interface TunnelCore {
  readonly runner: ProxyRunner;
  readonly link: RegistryChannel;
  readonly security: ProxyAuthState;
  readonly peers: PeerPool;
  readonly everyProxy: EveryProxy;
  /** Open tunnels by leaf cluster. */
  readonly leaves: ReadonlyMap<string, ReadonlySet<Tunnel>>;
  readonly lanePool: AgentLanePool;
  readonly history: MachineHistory;
  readonly registryMonitor: RegistryMonitor;
  readonly roster: ClusterRoster;
  readonly dials: DialRouter;
  readonly tunnelServer: TunnelServer;
}

export function buildTunnelCore(context: BuildContext): TunnelCore {
  const { proxy, config, tuning, telemetry, audit, recorder, tls, transport } = context;
  const { domain, registries: addresses } = config;
  const { liveness, maxTunnels, attachTimeoutMs } = tuning;
  const runner = makeRunner(context);
  const link = new RegistryChannel(runner, listRegistries(config), config.siteProxy !== undefined);
  tls.renewThrough((body) => link.unary(RenewalService.renew, { body, address: '' }));
  const security = new ProxyAuthState({ config, link, tls, audit, log: telemetry.log });
  const { authorizer, sessions, revoked } = security;
  recorder.dialContext = authorizer;
  const peers = new PeerPool({ self: proxy, domain, tls, revoked, recorder });
  const leaves = new Map<string, Set<Tunnel>>();
  const lanePool = new AgentLanePool(peers);
  const history = new MachineHistory();
  const onTraffic = history.addTraffic.bind(history);
  const tunnelServer = new TunnelServer(
    { proxy, software: SOFTWARE, liveness, maxTunnels, attachTimeoutMs },
    { runner, lanePool, leaves, recorder, tracing: telemetry.tracing, link, revoked, shares: authorizer.served.shares },
  );
  const findOffline = tunnelServer.inventory.findOffline.bind(tunnelServer.inventory);
  const routes = { tunnels: leaves, runner, peers, lanePool, findOffline };
  const dials = makeRouter(context, link, { authorizer, sessions, onTraffic, ...routes });
  authorizer.findIsCluster = (leaf) => tunnelServer.findIsCluster(leaf);
  authorizer.findIsDatabase = (leaf, node) => tunnelServer.findIsDatabase(leaf, node);
  authorizer.overview.listAgentOffers = (leaf) => tunnelServer.inventory.listOffers(leaf);
  tunnelServer.on('opened', ({ hello }) => {
    dials.rememberLeaves([hello.leaf]);
    const detail = describeUnsupportedAgent(hello);
    if (detail !== undefined) recorder.agentUnsupported(detail);
  });
  tunnelServer.on('closed', (tunnel, end) => dials.tunnelClosed(tunnel, end));
  tunnelServer.on('closed', (tunnel) => history.observe(tunnel));
  telemetry.metrics.observe(METRIC.databasesUnconfirmed, () => tunnelServer.countUnconfirmedRevocations());
  runner.serve(tunnelServer);
  const registryMonitor = new RegistryMonitor({
    addresses,
    root: config.siteProxy?.root,
    transport,
    domain,
    tls,
    link,
  });
  telemetry.metrics.observe(METRIC.registryDown, () =>
    registryMonitor.listFailed().map((address) => ({ labels: { address }, value: 1 })),
  );
  const everyProxy = new EveryProxy({ peers, runner, link, callRegistry: (...call) => roster.callRegistry(...call) });
  const files = { hasBucket: context.storage !== undefined, replicasDir: config.replicas?.dir };
  const roster: ClusterRoster = new ClusterRoster({ proxy, domain, tls, addresses, ...files, link, peers: everyProxy });
  return {
    runner,
    link,
    registryMonitor,
    roster,
    everyProxy,
    security,
    peers,
    leaves,
    lanePool,
    history,
    dials,
    tunnelServer,
  };
}

function makeRouter(
  { proxy, config, tuning, telemetry, audit, recorder }: BuildContext,
  link: RegistryChannel,
  deps: DialRouterDeps,
): DialRouter {
  const { maxOpen, dialTimeoutMs } = tuning;
  const quotas = new DialQuotas(config.limits);
  const limits = {
    defaultTimeoutMs: dialTimeoutMs,
    quotas,
    maxOpen,
    requiredAudit: config.audit.required ? audit : undefined,
    findCutOff: link.isSiteProxy ? () => findCutOff(link) : undefined,
  };
  const isStarting = (leaf: string): boolean => deps.authorizer.served.shares.isStarting(leaf);
  return new DialRouter({ self: proxy, limits, deps: { ...deps, isStarting }, tracing: telemetry.tracing, recorder });
}

function makeRunner({ proxy, config }: BuildContext): ProxyRunner {
  const now = SYSTEM_CLOCK.now();
  const claims = new RootDiscovery(defaultRootConfig(proxy), SYSTEM_RANDOM, now);
  return new ProxyRunner(claims, new RegistryLink(listRegistries(config), SYSTEM_RANDOM, now), SYSTEM_CLOCK);
}
