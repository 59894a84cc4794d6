/**
 * The leaf agent runs inside a leaf cluster, behind the firewall. It dials out to the root proxies, keeps tunnels to
 * them, authorizes the dials that arrive, and forwards connections to the nodes and networks that it offers.
 *
 * This file starts the agent, `components.ts` wires together the components that serve dials, `shutdown.ts` stops the
 * agent, and `features.ts` lists the features.
 */
import { join } from 'node:path';
import type { AgentConfig } from '@xylem/agent/config';
import { describeVolatileIdentity } from '@xylem/agent/persistence';
import { SITE_REPORT_PATH } from '@xylem/agent/owner/report';
import { errorMessage } from '@xylem/base';
import { openAudit } from '@xylem/audit';
import type { AuditLog } from '@xylem/audit';
import { repairIdentityDirectory } from '@xylem/pki';
import type { EnrolmentAddress } from '@xylem/pki';
import type { LeafStatus } from '@xylem/discovery';
import { OperatingError, auditHooks, createLog, EVENT, METRIC, serveOps, startTelemetry } from '@xylem/service';
import type { ConfigResult, RunningService, Telemetry, TelemetryOptions } from '@xylem/service';
import { VERSION } from '@xylem/service/version';
import { AuditReporter } from './audit/reporter.ts';
import { createAgent } from './components.ts';
import type { AgentComponents, ComponentOverrides } from './components.ts';
import { openAgentCredentials } from './credentials.ts';
import type { DiscoveryAgent } from './discovery/agent.ts';
import { FEATURES } from './features.ts';
import { resolveFleetIdentity } from './fleet-identity.ts';
import type { FleetIdentityDeps } from './fleet-identity.ts';
import { listRegistries, openOutbound } from './outbound.ts';
import type { Outbound } from './outbound.ts';
import { AgentShutdown } from './shutdown.ts';
import type { AgentUpgrader, UpgraderDeps } from './upgrade/upgrader.ts';
import { watchApps } from '@xylem/agent/app-checks';

export interface AgentOverrides extends ComponentOverrides {
  readonly logDestination?: NonNullable<TelemetryOptions['logDestination']>;
  /** Set if a supervisor runs this agent. The agent then accepts remote upgrades. */
  readonly supervision?: Pick<UpgraderDeps, 'isTrial' | 'restart'> & { readonly mayRetire: boolean };
  /** Returns the hashes of the machine's hardware IDs. */
  readonly readHardware?: FleetIdentityDeps['readHardware'];
}

export interface RunningAgent extends RunningService {
  /** Port that serves /metrics. */
  readonly opsPort: number;
  status(): LeafStatus;
  /**
   * Parks the connections for the agent's next process, or drains them like `stop` if they cannot be parked. This
   * process must then exit.
   */
  handOver: AgentShutdown['handOver'];
  /**
   * Applies the nodes, networks, databases and lock of a reloaded configuration. An invalid configuration is logged and
   * ignored.
   */
  reconfigure(outcome: ConfigResult<AgentConfig>): void;
  /** Reloads the files of the site owner's switch and lock, and ends a time-limited opening that has expired. */
  pollOwnerFiles(): void;
}

/**
 * Starts an agent. Rejects with a one-line error if it cannot run. An unreachable load balancer is not an error; the
 * agent keeps retrying.
 */
export async function start(config: AgentConfig, overrides: AgentOverrides = {}): Promise<RunningAgent> {
  return startNamedAgent(await resolveNames(config, overrides), overrides);
}

/**
 * Determines the site name and agent name of an agent that uses a fleet token. This runs before telemetry starts,
 * because telemetry is labelled with those names.
 */
function resolveNames(config: AgentConfig, { logDestination, readHardware }: AgentOverrides): Promise<AgentConfig> {
  const destination = logDestination && { destination: logDestination };
  const log = createLog({ service: 'leaf-agent', instance: config.agent, ...config.log, ...destination });
  const repair = config.tls === undefined ? repairIdentityDirectory(config.identity.dir) : undefined;
  if (repair !== undefined) log.error(EVENT.identityFolderBroken, { detail: repair });
  const warning = describeVolatileIdentity(config);
  if (warning !== undefined) log.warn(EVENT.identityVolatile, { detail: warning });
  let outbound: Outbound | undefined;
  const addresses = async (): Promise<readonly EnrolmentAddress[]> => {
    outbound ??= await openOutbound(config, log);
    return listRegistries(config, { via: outbound.proxy, transport: outbound.transport });
  };
  return resolveFleetIdentity(config, { addresses, log, readHardware }).finally(() => outbound?.finder?.close());
}

function startAgentTelemetry(config: AgentConfig, overrides: AgentOverrides): Promise<Telemetry> {
  return startTelemetry({
    service: 'leaf-agent',
    instance: `${config.leaf}/${config.agent}`,
    version: VERSION,
    logLevel: config.log.level,
    logFormat: config.log.format,
    otlpEndpoint: config.telemetry.otlpEndpoint,
    checksRuntime: true,
    descriptorDemand: {
      count: 2 * config.maxConnectionsPerTunnel,
      cause: `${config.maxConnectionsPerTunnel} connections (maxConnectionsPerTunnel)`,
    },
    ...(overrides.logDestination === undefined ? {} : { logDestination: overrides.logDestination }),
  });
}

async function startNamedAgent(config: AgentConfig, overrides: AgentOverrides): Promise<RunningAgent> {
  const telemetry = await startAgentTelemetry(config, overrides);
  const ownAudit = await openAgentAudit(config, telemetry);
  const { proxy, transport, finder } = await openOutbound(config, telemetry.log);
  const isWebSocket = (): boolean => transport.choice(finder?.inUse ?? config.root).transport === 'websocket';
  telemetry.metrics.observe(METRIC.webSocketTransport, () => Number(isWebSocket()));
  const tls = await openAgentCredentials(config, { via: proxy, transport }, telemetry);
  const audit: AuditReporter = createAuditReporter(config, ownAudit, () => agent, telemetry);
  const services = { telemetry, audit, proxy, transport, finder };
  const components = createAgent(config, { features: FEATURES, ...overrides }, services, tls);
  const { agent, features, owner, site, tables } = components;
  tls.renewThrough((body) => agent.renew(body));
  const ops = await serveOps({
    listen: config.ops.listen,
    ready: () => readinessProblems(agent.status()),
    metrics: () => telemetry.metrics.render(),
    privateReport: {
      path: SITE_REPORT_PATH,
      authorization: (isUpdate) => site.deriveAuthorization(tls.current().key, isUpdate),
      read: () => site.report(),
      update: (body) => site.update(body),
    },
  }).catch((error: unknown) => {
    tls.close();
    throw error instanceof Error ? new OperatingError(error.message, { cause: error }) : error;
  });
  for (const feature of features) await feature.start?.();
  const upgrader =
    overrides.supervision && (await acceptUpgrades(config, components, telemetry, overrides.supervision));
  for (const feature of features) feature.reload?.();
  site.started();
  agent.start();
  const stopping = new AbortController();
  if (config.appCheckIntervalMs > 0) void watchApps(components.appChecks, config.appCheckIntervalMs, stopping.signal);
  telemetry.log.info(EVENT.serviceReady, { root: config.root, nodes: config.nodes.map(({ name }) => name) });
  const prepare = (): Promise<void> => {
    stopping.abort();
    upgrader?.stop();
    finder?.close();
    return audit.flush();
  };
  const release = async (): Promise<void> => {
    tls.close();
    await site.flush();
    audit.close();
    await ownAudit.close();
    await ops.close();
  };
  const shutdown = new AgentShutdown({ ...components, config, telemetry, prepare, release });
  return {
    opsPort: ops.port,
    status: () => agent.status(),
    reconfigure: (outcome) => {
      if (tables.retirement.isRetired) return;
      if (outcome.kind === 'invalid') telemetry.log.warn(EVENT.configurationRefused, { detail: outcome.text });
      if (outcome.kind !== 'loaded') return;
      const nodes = features.reduce((all, feature) => feature.addNodes?.(all) ?? all, outcome.config.nodes);
      agent.offer(nodes, outcome.config.networks);
      owner.reload({ ...outcome.config, identity: config.identity });
      for (const feature of features) feature.reload?.();
      telemetry.log.info(EVENT.nodesOffered, { nodes: nodes.map(({ name }) => name) });
    },
    pollOwnerFiles: () => (tables.retirement.isRetired ? undefined : owner.reload()),
    stop: () => shutdown.stop(),
    handOver: (onRetired) => shutdown.handOver(onRetired),
  };
}

/** Makes the agent carry out signed upgrade orders. */
async function acceptUpgrades(
  config: AgentConfig,
  { agent, owner, handover, tables }: AgentComponents,
  { log }: Telemetry,
  supervision: NonNullable<AgentOverrides['supervision']>,
): Promise<AgentUpgrader> {
  const file = await import('./upgrade/upgrader.ts');
  const upgrader = new file.AgentUpgrader({
    ...supervision,
    leaf: config.leaf,
    agent: config.agent,
    identityDirectory: config.identity.dir,
    verifier: agent.verifier,
    owner,
    log,
    tunnels: () => agent.openTunnels,
    isServing: () => agent.hasPolicy && readinessProblems(agent.status()).length === 0,
    listSessions: () => tables.connections.sessions.flatMap(({ id }) => tables.grants.get(id)?.request ?? []),
    sessionDeadlineMs: handover && supervision.mayRetire ? config.upgrade.sessionDeadlineMs : config.drain.deadlineMs,
    report: (status) => agent.reportUpgrade(status),
  });
  agent.upgrades = upgrader;
  return upgrader;
}

async function openAgentAudit(config: AgentConfig, telemetry: Telemetry): Promise<AuditLog> {
  const { leaf, agent } = config;
  const { file, maxBytes } = config.audit;
  const settings = { file, maxBytes, service: 'leaf-agent', instance: `${leaf}/${agent}`, ...auditHooks(telemetry) };
  return openAudit(settings).catch((error: unknown) => {
    throw new OperatingError(`audit.file: ${errorMessage(error)}`, { cause: error });
  });
}

function createAuditReporter(
  { identity }: AgentConfig,
  local: AuditLog,
  agent: () => DiscoveryAgent,
  { log }: Telemetry,
): AuditReporter {
  return new AuditReporter({
    local,
    queueFile: join(identity.dir, 'audit-queue.json'),
    tunnels: () => agent().openTunnels,
    onProblem: (detail) => log.warn(EVENT.auditUndelivered, { detail }),
  });
}

function readinessProblems(status: LeafStatus): string[] {
  if (status.problem !== undefined) return [status.problem];
  const connected = status.entries.some(({ state }) => state === 'claimed' || state === 'standby');
  return connected ? [] : ['no active or standby tunnel to any root proxy'];
}
