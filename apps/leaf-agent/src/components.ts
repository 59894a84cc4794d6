/** Creates the components that keep tunnels and serve dials, and connects them to each other. */
import { randomUUID } from 'node:crypto';
import type { AgentConfig } from '@xylem/agent/config';
import type { Resolver } from '@xylem/net/resolve';
import type { AgentContext, AgentFeature, StartFeature } from '@xylem/agent/feature';
import { GrantIssuer } from '@xylem/agent/grants/issuer';
import { OpenGrants } from '@xylem/agent/grants/open-grants';
import { NetworkGate } from '@xylem/agent/networks/gate';
import type { AppCheckDeps } from '@xylem/agent/app-checks';
import { NodeList } from '@xylem/agent/nodes/list';
import { machineFingerprint } from '@xylem/agent/nodes/machine';
import { OwnerGate } from '@xylem/agent/owner/gate';
import { PLAIN_PROTOCOL } from '@xylem/agent/protocols/plain';
import { DialAuthenticator } from '@xylem/agent/trust/dial-authenticator';
import { LeafPolicyCache } from '@xylem/agent/trust/leaf-policy';
import { isAgentId, isLeafId } from '@xylem/base';
import type { AuditLog } from '@xylem/audit';
import { StatementVerifier } from '@xylem/pki/statements';
import { requestAccountStates } from '@xylem/api';
import { certificateFingerprint, pemToDer } from '@xylem/pki';
import type { ServiceCredentials } from '@xylem/api';
import { defaultLeafConfig } from '@xylem/discovery';
import type { LeafConfig } from '@xylem/discovery';
import { ResumableConnections, setMemoryLimit } from '@xylem/connection';
import { parseHostPort } from '@xylem/net';
import { EVENT } from '@xylem/service';
import type { Telemetry } from '@xylem/service';
import { DiscoveryAgent } from './discovery/agent.ts';
import type { ConnectionTables } from './handover/connections.ts';
import { AgentHandover } from './handover/handover.ts';
import { Predecessors } from './handover/predecessors.ts';
import { Retirement } from './handover/retirement.ts';
import type { HandoverSocket } from './handover/socket.ts';
import type { DeploymentIdentity } from './handover/state.ts';
import { listRegistries } from './outbound.ts';
import type { Outbound } from './outbound.ts';
import { DialTelemetry } from './telemetry/dial-telemetry.ts';
import { SiteObserver } from './telemetry/site-observer.ts';
import { SpareLanePool } from './tunnel/lanes.ts';
import { OpenConnections } from './tunnel/open-connections.ts';
import { PooledConnectionWatch } from './tunnel/pooled-watch.ts';

/**
 * Every dial can cost a TLS handshake, so a metered agent dials less often while root proxies or registries are down.
 */
const METERED_DISCOVERY = { singleTunnel: true, backoffMaxMs: 60_000, probeIntervalMs: 1_800_000 } as const;

export interface ComponentOverrides {
  /** Discovery timeouts and limits. */
  readonly discovery?: Partial<Omit<LeafConfig, 'leaf' | 'agent'>>;
  readonly resolve?: Resolver;
  readonly features?: readonly StartFeature[];
  /** Set for the agent inside `xylem share`, which serves only this host name and keeps no site log. */
  readonly shareHost?: string;
  /** Set if the agent inherited a handover socket, which lets connections survive a restart of the agent. */
  readonly handoverSocket?: HandoverSocket | undefined;
}

export interface AgentComponents {
  readonly agent: DiscoveryAgent;
  readonly handover: AgentHandover | undefined;
  readonly policy: LeafPolicyCache;
  readonly tables: ConnectionTables;
  readonly features: readonly AgentFeature[];
  readonly owner: OwnerGate;
  readonly site: SiteObserver;
  readonly appChecks: AppCheckDeps;
}

export type AgentCredentials = Pick<ServiceCredentials, 'current' | 'onChange' | 'trustChanged'>;

interface AgentServices extends Outbound {
  readonly telemetry: Telemetry;
  readonly audit: Pick<AuditLog, 'record' | 'healthy'>;
}

function startFeatures(
  { features = [], resolve }: ComponentOverrides,
  { telemetry: { log }, proxy, transport }: AgentServices,
  parts: Omit<AgentContext, 'log' | 'registries' | 'ask' | 'resolve'>,
): readonly AgentFeature[] {
  const { config, own } = parts;
  const registries = listRegistries(config, { via: proxy, transport });
  const ask: AgentContext['ask'] = (request) =>
    requestAccountStates(registries, { domain: config.domain, material: own() }, request);
  return features.map((start) => start({ ...parts, log, registries, ask, resolve }));
}

/** Creates the components that local files configure: the nodes, the networks and the site owner's restrictions. */
function createSite(
  config: AgentConfig,
  { resolve, shareHost }: ComponentOverrides,
  { log }: Telemetry,
): Pick<AgentComponents, 'owner' | 'site'> & { readonly nodes: NodeList; readonly networks: NetworkGate } {
  const nodes = new NodeList(config.nodes, machineFingerprint());
  const opsPort = parseHostPort(config.ops.listen)?.port ?? 0;
  const networks = new NetworkGate(config.networks, { nodes, resolve, opsPort });
  const owner = new OwnerGate(config, { nodes, networks });
  const site = new SiteObserver(shareHost === undefined ? config.identity.dir : undefined, owner, log);
  nodes.setRestrictions(owner.describeNodes(), (node) => owner.findOpeningEnd(node));
  owner.onChanged = () => {
    site.changed();
    nodes.onChanged();
  };
  return { nodes, networks, owner, site };
}

export function createAgent(
  config: AgentConfig,
  overrides: ComponentOverrides,
  services: AgentServices,
  tls: AgentCredentials,
): AgentComponents {
  const { telemetry, audit, proxy, transport } = services;
  const { leaf, agent, domain, root } = config;
  const { resolve, shareHost } = overrides;
  if (!isLeafId(leaf) || !isAgentId(agent)) throw new Error('assertion failed: configuration was not validated');
  setMemoryLimit(config.memoryLimitMb);
  const trust = (): string => retirement.services.own().ca;
  const verifier = new StatementVerifier({ domain, trust, hasExternalCa: config.tls !== undefined });
  const policy: LeafPolicyCache = new LeafPolicyCache({ domain, leaf, verifier, tls });
  const { nodes, networks, owner, site } = createSite(config, overrides, telemetry);
  const authenticator = new DialAuthenticator({ domain, leaf, trust, verifier, policy });
  const grants = new OpenGrants({ policy, networks, nodes, owner });
  const resumable = new ResumableConnections({ maxDetachedPerOwner: config.maxConnectionsPerTunnel });
  const pooled = new PooledConnectionWatch({ resolve, isMetered: config.metered });
  const connections = new OpenConnections(grants, resumable, pooled);
  const current = { audit, grants, policy, own: () => tls.current(), tunnels: () => discovery.openTunnels };
  const retirement: Retirement = new Retirement(config.identity.dir, current);
  const processes = { retirement, predecessors: new Predecessors(config.identity.dir, current) };
  const tables = { grants, resumable, connections, ...processes, telemetry: new DialTelemetry(telemetry, audit, site) };
  const own = { agent: `${leaf}/${agent}`, identityDirectory: config.identity.dir, dials: authenticator.seen };
  const isRemoved = (node: string, port: number): boolean =>
    networks.find(node, port).kind !== 'listed' && !nodes.mayReturn(node);
  const [socket, deployment] = [overrides.handoverSocket, () => identifyDeployment(domain, trust())];
  const recordingsFinished = (): Promise<unknown> =>
    Promise.all([processes.predecessors.exited(), ...features.map(async (each) => each.finished?.())]);
  const shared = { isRemoved, recordingsFinished };
  const handover = socket && AgentHandover.open({ ...own, ...shared, deployment, socket, tables, policy, telemetry });
  const offer: AgentContext['offer'] = (list) => discovery.offer(list);
  const features = startFeatures(overrides, services, { config, nodes, offer, owner, ...retirement.services });
  const route = { root, proxy, transport, domain, tls, metered: config.metered };
  const discovery: DiscoveryAgent = new DiscoveryAgent(
    { ...defaultLeafConfig(leaf, agent), ...(config.metered && METERED_DISCOVERY), ...overrides.discovery },
    {
      ...route,
      ...services,
      instance: randomUUID(),
      statements: verifier,
      policy,
      trustChanged: (generation) => tls.trustChanged(generation),
      dialDeps: {
        leaf,
        agent,
        nodes,
        networks,
        owner,
        proveSite: () => owner.proveSite(leaf, tls.current().cert),
        issuer: new GrantIssuer({ leaf, authenticator, policy, networks, nodes, owner, shareHost }),
        ...tables,
        ...shared,
        admitsDials: handover && (() => handover.admitsDials()),
        lanes: new SpareLanePool({
          ...route,
          refusal: (peer) => policy.refusal(peer),
          onFailed: (failure) => telemetry.log.warn(EVENT.laneFailed, failure),
        }),
        protocols: [PLAIN_PROTOCOL, ...features.flatMap(({ protocol }) => protocol ?? [])],
        maxConnectionsPerTunnel: config.maxConnectionsPerTunnel,
        resolve,
      },
    },
  );
  const appChecks = { policy, nodes, networks, owner, resolve };
  return { agent: discovery, handover, policy, tables, features, owner, site, appChecks };
}

function identifyDeployment(domain: string, ca: string): DeploymentIdentity {
  return { domain, roots: pemToDer(ca).map(certificateFingerprint) };
}
