/** Creates the components that keep tunnels and serve dials, and connects them to each other. */
import { randomUUID } from 'node:crypto';
import { isAgentId, isLeafId } from '@xylem/base';
import type { AuditLog } from '@xylem/audit';
import { StatementVerifier } from '@xylem/pki/statements';
import { requestAccountStates } from '@xylem/api';
import { certificateFingerprint, pemToDer } from '@xylem/pki';
import type { ServiceCredentials } from '@xylem/api';
import { defaultLeafConfig } from '@xylem/discovery';
import type { LeafConfig } from '@xylem/discovery';
import { ResumableConnections } from '@xylem/connection';
import { parseHostPort } from '@xylem/net';
import type { HttpProxy, TransportSelector } from '@xylem/net';
import { EVENT } from '@xylem/service';
import type { Telemetry } from '@xylem/service';
import type { AgentConfig } from '@xylem/agent/config';
import { DatabaseGateway } from '@xylem/databases/agent/gateway';
import type { AskRegistry } from '@xylem/agent/trust/account-states';
import { DiscoveryAgent } from './discovery/agent.ts';
import { GrantIssuer } from '@xylem/agent/grants/issuer';
import { OpenGrants } from '@xylem/agent/grants/open-grants';
import { AgentHandover } from './handover/handover.ts';
import type { HandoverSocket } from './handover/socket.ts';
import type { DeploymentIdentity } from './handover/state.ts';
import { KubectlGateway } from '@xylem/kubectl/agent/gateway';
import { NetworkGate } from '@xylem/agent/networks/gate';
import { openAccountWatcher } from '@xylem/ssh/agent/accounts/open-watcher';
import type { AccountWatcher } from '@xylem/ssh/agent/accounts/watcher';
import { HostKeyStore } from '@xylem/ssh/agent/host-keys';
import { NodeList } from '@xylem/agent/nodes/list';
import { machineFingerprint } from '@xylem/agent/nodes/machine';
import type { Resolver } from '@xylem/agent/dns/resolve';
import { SshAccountGuard } from '@xylem/ssh/agent/accounts/guard';
import { listRegistries } from './outbound.ts';
import { RecordingGateway } from '@xylem/ssh/agent/recording/gateway';
import type { RelayRefusal } from '@xylem/recordings/agent/recordings';
import { DialTelemetry } from './telemetry/dial-telemetry.ts';
import { DialAuthenticator } from '@xylem/agent/trust/dial-admission';
import { LeafPolicyCache } from '@xylem/agent/trust/leaf-policy';
import type { AttachScheduler } from './tunnel/attach.ts';
import type { DialHandlerDeps } from './tunnel/dial-handler.ts';
import { SpareLanePool } from './tunnel/lanes.ts';
import { OpenConnections } from './tunnel/open-connections.ts';

/** Every dial can cost a TLS handshake, so those during an outage of the root proxies or registries are rarer. */
const METERED_DISCOVERY = { singleTunnel: true, backoffMaxMs: 60_000, probeIntervalMs: 1_800_000 } as const;

export interface ComponentOverrides {
  /** Discovery timeouts and limits. */
  readonly discovery?: Partial<Omit<LeafConfig, 'leaf' | 'agent'>>;
  readonly resolve?: Resolver;
  /** Lets agents that share a process take turns. */
  readonly scheduleAttach?: AttachScheduler;
  /** Set if the agent inherited a socket through which connections outlive its restart. */
  readonly handoverSocket?: HandoverSocket | undefined;
}

interface AgentComponents {
  readonly agent: DiscoveryAgent;
  readonly handover: AgentHandover | undefined;
  readonly accounts: AccountWatcher | undefined;
  readonly databases: DatabaseGateway;
  readonly nodes: NodeList;
}

interface AgentServices {
  readonly telemetry: Telemetry;
  readonly audit: Pick<AuditLog, 'record' | 'healthy'>;
  readonly proxy: HttpProxy | undefined;
  readonly transport: TransportSelector;
}

/** Creates the components that take part in SSH, kubectl and database sessions, instead of only forwarding them. */
function createGateways(
  config: AgentConfig,
  { telemetry: { log }, audit, proxy, transport }: AgentServices,
  {
    tls,
    policy,
    tunnels,
    nodes,
    grants,
    resolve,
  }: Pick<DialHandlerDeps, 'nodes' | 'grants'> & {
    readonly resolve: Resolver | undefined;
    readonly tls: ServiceCredentials;
    readonly policy: LeafPolicyCache;
    readonly tunnels: () => DiscoveryAgent['connections'];
  },
): Pick<DialHandlerDeps, 'sshAccounts' | 'kubectl'> & {
  readonly recording: RecordingGateway;
  readonly databases: DatabaseGateway;
  readonly accounts: AccountWatcher | undefined;
} {
  const { domain, leaf, metered } = config;
  const registries = listRegistries(config, { via: proxy, transport });
  const ask: AskRegistry = (request) => requestAccountStates(registries, { domain, material: tls.current() }, request);
  const accounts = openAccountWatcher(config.sshAccounts, {
    leaf,
    metered,
    policy,
    audit,
    ask,
    onProblem: (detail) => log.error(EVENT.accountsUnchecked, { detail }),
  });
  const sshAccounts = new SshAccountGuard(config.sshAccounts, audit, accounts);
  const onProblem = (detail: string): void => log.error(EVENT.recordingFailed, { detail });
  const recorder = { policy, audit, tunnels, onProblem, own: () => tls.current() };
  const onRelayRefused = (fields: RelayRefusal): void => log.warn(EVENT.relayRefused, fields);
  const onDatabaseProblem = (node: string, detail: string): void => log.error(EVENT.databaseFailed, { node, detail });
  return {
    accounts,
    sshAccounts,
    recording: new RecordingGateway({ ...recorder, onRelayRefused, domain, registries, accounts: sshAccounts }),
    kubectl: new KubectlGateway(config.kubernetes, { ...recorder, onRelayRefused }),
    databases: new DatabaseGateway(nodes, {
      ...recorder,
      leaf,
      metered,
      grants,
      book: nodes.book,
      ask,
      resolve,
      onDatabaseProblem,
      identityDirectory: config.identity.dir,
      onSwept: (node, isUnconfirmed) => nodes.setUnconfirmedRevocation(node, isUnconfirmed),
    }),
  };
}

/** Creates the discovery agent and the components that serve dials. */
export function createAgent(
  config: AgentConfig,
  overrides: ComponentOverrides,
  services: AgentServices,
  tls: ServiceCredentials,
): AgentComponents {
  const { telemetry, audit, proxy, transport } = services;
  const { leaf, agent, domain, root } = config;
  if (!isLeafId(leaf) || !isAgentId(agent)) throw new Error('assertion failed: configuration was not validated');
  const instance = randomUUID();
  const trust = (): string => tls.current().ca;
  const verifier = new StatementVerifier({ domain, trust, hasExternalCa: config.tls !== undefined });
  const policy: LeafPolicyCache = new LeafPolicyCache({ domain, leaf, verifier, tls });
  const hostKeys = new HostKeyStore({ directory: config.identity.dir, resolve: overrides.resolve });
  const nodes = new NodeList(config.nodes, machineFingerprint(), (node, port) => hostKeys.isPinned(node, port));
  const opsPort = parseHostPort(config.ops.listen)?.port ?? 0;
  const networks = new NetworkGate(config.networks, { nodes, resolve: overrides.resolve, opsPort });
  const authenticator = new DialAuthenticator({ domain, leaf, trust, verifier, policy });
  const grants = new OpenGrants({ policy, networks, nodes });
  const resumable = new ResumableConnections({ maxDetachedPerOwner: config.maxConnectionsPerTunnel });
  const connections = new OpenConnections(grants, resumable);
  const tables = { grants, resumable, connections, telemetry: new DialTelemetry(telemetry, audit) };
  const own = { agent: `${leaf}/${agent}`, identityDirectory: config.identity.dir, dials: authenticator.seen };
  const isRemoved = (node: string, port: number): boolean =>
    networks.find(node, port).kind !== 'listed' && !nodes.mayReturn(node);
  const [socket, deployment] = [overrides.handoverSocket, () => identifyDeployment(domain, trust())];
  const recordingsFinished = (): Promise<unknown> =>
    Promise.all([gateways.recording.finished(), gateways.kubectl.finished(), gateways.databases.finished()]);
  const shared = { isRemoved, recordingsFinished };
  const handover = socket && AgentHandover.open({ ...own, ...shared, deployment, socket, tables, policy, telemetry });
  const tunnels = (): DiscoveryAgent['connections'] => discovery.connections;
  const parts = { tls, policy, tunnels, nodes, grants, resolve: overrides.resolve };
  const { accounts, ...gateways } = createGateways(config, services, parts);
  const route = { root, proxy, transport, domain, tls, metered: config.metered };
  const discovery: DiscoveryAgent = new DiscoveryAgent(
    { ...defaultLeafConfig(leaf, agent), ...(config.metered && METERED_DISCOVERY), ...overrides.discovery },
    {
      ...route,
      telemetry,
      audit,
      instance,
      scheduleAttach: overrides.scheduleAttach,
      statements: verifier,
      policy,
      trustChanged: (generation) => tls.trustChanged(generation),
      dialDeps: {
        leaf,
        agent,
        nodes,
        networks,
        issuer: new GrantIssuer({ leaf, authenticator, policy, networks, nodes }),
        ...tables,
        ...shared,
        admitsDials: handover && (() => handover.admitsDials()),
        lanes: new SpareLanePool({ ...route, refusal: (peer) => policy.refusal(peer) }),
        hostKeys,
        ...gateways,
        own: () => tls.current(),
        maxConnectionsPerTunnel: config.maxConnectionsPerTunnel,
        ...(overrides.resolve === undefined ? {} : { resolve: overrides.resolve }),
      },
    },
  );
  return { agent: discovery, handover, accounts, databases: gateways.databases, nodes };
}

function identifyDeployment(domain: string, ca: string): DeploymentIdentity {
  return { domain, roots: pemToDer(ca).map(certificateFingerprint) };
}
