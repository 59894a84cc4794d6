// The root proxy accepts tunnels from leaf agents and routes users' connections through them, directly or via a peer.
// It also serves the web UI, the HTTP CONNECT proxy, published ports and the features in features.ts. This file starts
// and stops the components that are built in components/. "layers" in package.json lists the order in which directories
// may import each other.

import { randomBytes } from 'node:crypto';
import type { AuditDirectoryOwner } from '@xylem/audit';
import { CloserStack, errorMessage, isProxyId } from '@xylem/base';
import type { ProxyRegistrationInfo, RegistryLinkStatus, RootStatus } from '@xylem/discovery';
import { formatHostPort, parseHostPort } from '@xylem/net';
import { OperatingError, EVENT, serveOps } from '@xylem/service';
import type { RunningService, OpsServer, Telemetry } from '@xylem/service';
import { setMemoryLimit } from '@xylem/connection';
import { SOFTWARE } from './config.ts';
import type { ProxyConfig } from './config.ts';
import { registerProxyGauges } from './gauges.ts';
import type { DialRouter } from './routing/router.ts';
import { RegistryUpdateHandler } from './registry-updates.ts';
import { openContext, openTelemetry } from './components/context.ts';
import type { BuildContext, ProxyTuning } from './components/context.ts';
import { buildTunnelCore } from './components/tunnel-core.ts';
import type { TunnelCore } from './components/tunnel-core.ts';
import { buildServices } from './components/services.ts';
import type { ProxyServices } from './components/services.ts';
import { buildListeners } from './components/listeners.ts';
import type { Listeners } from './components/listeners.ts';
import { drainAndStop } from './drain.ts';
import { ProxyReadiness } from './components/readiness.ts';
import { AdvertisedAddress, findOwnAddress } from './site-proxy/advertised-address.ts';
import { closeWhenCutOff } from './site-proxy/cut-off.ts';

/** Dependencies and limits that tests and `xylem server` can override. */
export interface ProxyOverrides extends ProxyTuning {
  readonly telemetry?: Telemetry;
  readonly auditOwner?: AuditDirectoryOwner | undefined;
}

export interface RunningProxy extends RunningService {
  /** The ports that were actually bound. */
  readonly ports: {
    readonly public: number;
    /** 0 for a site proxy, which has no peers. */
    readonly peer: number;
    readonly ops: number;
    /** Set only if `http.listen` is configured. */
    readonly http?: number;
  };
  status(): ProxyStatus;
  /** Stops immediately without notifying the registry, as a crash would. */
  kill(): Promise<void>;
}

export interface ProxyStatus {
  readonly root: RootStatus;
  readonly registry: RegistryLinkStatus;
  readonly dials: ReturnType<DialRouter['status']>;
  /** Names of the other live root proxies. */
  readonly peers: readonly string[];
  /** Number of connections that are being relayed to peers. */
  readonly relays: number;
  /** The active policy version: 0 if no policy was ever set, undefined until a registry has sent one. */
  readonly policyVersion: number | undefined;
  /** Whether this is a restored copy that waits for its original to stop. */
  readonly isOnHold: boolean;
}

interface ProxyComponents extends TunnelCore, ProxyServices, Listeners {
  readonly registryUpdates: RegistryUpdateHandler;
  readonly readiness: ProxyReadiness;
}

/**
 * Starts a root proxy. Rejects with a one-line error if it cannot run. Unreachable registries are not an error: the
 * proxy starts serving and registers once one is reachable.
 */
export async function start(config: ProxyConfig, overrides: ProxyOverrides = {}): Promise<RunningProxy> {
  const { id } = config;
  if (!isProxyId(id)) throw new OperatingError(`id: invalid root proxy name ${JSON.stringify(id)}`);
  const telemetry = overrides.telemetry ?? (await openTelemetry(config));
  setMemoryLimit(config.memoryLimitMb);
  const closers = new CloserStack();
  const opening = openProxy(
    { proxy: id, config, tuning: overrides, telemetry, auditOwner: overrides.auditOwner },
    closers,
  );
  const { components, ports } = await opening.catch(async (error: unknown) => {
    await closers.close();
    throw error;
  });
  const advertised =
    config.siteProxy && new AdvertisedAddress(() => findOwnAddress(config, ports.public), components.link);
  closers.push(() => advertised?.close());
  const instanceNonce = randomBytes(16).toString('hex');
  const self = { proxy: id, instanceNonce, software: SOFTWARE };
  components.runner.register(
    () => ({ ...self, ...describeAddresses(config, ports, advertised) }),
    components.registryUpdates,
  );
  telemetry.log.info(EVENT.serviceStarted, { proxy: id, ...ports, tunnel: ports.public });
  return {
    ports,
    status: () => readStatus(components),
    async stop() {
      telemetry.log.info(EVENT.serviceStopping);
      await drainAndStop(components, config, telemetry);
      await closers.close();
      telemetry.log.info(EVENT.serviceStopped);
      await telemetry.shutdown();
    },
    kill: () => closers.close(),
  };
}

/** Opens the audit log, the credentials, the components and the listeners, and registers each with `closers`. */
async function openProxy(
  context: Parameters<typeof openContext>[0],
  closers: CloserStack,
): Promise<{ readonly components: ProxyComponents; readonly ports: RunningProxy['ports'] }> {
  const { config, telemetry } = context;
  // The ops server closes last even though it opens last, so that health probes get a response throughout the shutdown.
  let listeners: OpenListeners | undefined = undefined;
  closers.push(() => listeners?.ops.close());
  const opened = await openContext(context, closers);
  const components = buildComponents(opened);
  pushComponentClosers(components, closers);
  if (components.link.isSiteProxy) closers.push(closeWhenCutOff({ ...opened, ...components }));
  registerProxyGauges(telemetry.metrics, components);
  listeners = await openListeners(components, config, telemetry).catch((error: unknown) => {
    throw error instanceof Error ? new OperatingError(error.message, { cause: error }) : error;
  });
  return { components, ports: listeners.ports };
}

/** Constructs and wires all components without listening or connecting. */
function buildComponents(context: BuildContext): ProxyComponents {
  const core = buildTunnelCore(context);
  const services = buildServices(context, core);
  const listeners = buildListeners(context, core, services);
  const registryUpdates = new RegistryUpdateHandler({
    ...context,
    ...core,
    ...listeners,
    calls: services.calls,
    peerMethods: services.peerMethods,
    domain: context.config.domain,
    isReplica: context.config.replicas?.isReplica === true,
  });
  return { ...core, ...services, ...listeners, registryUpdates, readiness: new ProxyReadiness(context, core) };
}

interface OpenListeners {
  readonly ops: OpsServer;
  readonly ports: RunningProxy['ports'];
}

async function openListeners(
  components: ProxyComponents,
  config: ProxyConfig,
  telemetry: Telemetry,
): Promise<OpenListeners> {
  for (const server of [...Object.values(components.servers), components.frontDoor])
    server.reportReadiness(() => components.readiness.problems().length === 0);
  const { http } = config;
  const ports = {
    peer: config.siteProxy ? 0 : await components.ports.peer.listen(config.peer.listen),
    public: await components.ports.public.listen(config.listen),
    ...(http.listen !== undefined && { http: await components.ports.public.listenForHttp(http.listen) }),
  };
  if (http.redirect !== undefined) await components.ports.public.listenForRedirects(http.redirect);
  // `extraListen` typically lists former public ports. If one cannot be bound, log the error and start anyway.
  for (const address of config.extraListen)
    await components.ports.public
      .listen(address, 'extraListen')
      .catch((error: unknown) => telemetry.log.error(EVENT.extraListenFailed, { detail: errorMessage(error) }));
  const ops = await serveOps({
    listen: config.ops.listen,
    ready: () => components.readiness.problems(),
    metrics: () => telemetry.metrics.render(),
  });
  return { ops, ports: { ...ports, ops: ops.port } };
}

function readStatus({ link, tunnelServer, dials, security, peers, relays }: ProxyComponents): ProxyStatus {
  return {
    root: tunnelServer.status(),
    registry: link.status(),
    dials: dials.status(),
    peers: peers.names(),
    relays: relays.size,
    policyVersion: security.authorizer.version,
    isOnHold: security.isOnHold,
  };
}

/**
 * Registers the components' closers, which run in reverse order. Listeners close first so that nothing new arrives.
 * Connections are aborted before their transports close, so that clients receive `shutdown` as the reason.
 */
function pushComponentClosers(components: ProxyComponents, closers: CloserStack): void {
  for (const feature of components.features) closers.push(() => feature.close?.());
  closers.push(() => components.readiness.close());
  closers.push(() => components.machines.close());
  closers.push(() => components.dials.stop());
  closers.push(() => components.acceptor.close());
  closers.push(() => components.peers.close());
  closers.push(() => components.registryMonitor.close());
  closers.push(() => components.enrolments.abortAll());
  closers.push(() => components.relays.abortAll());
  closers.push(() => components.uplink?.close());
  closers.push(() => components.dials.abortAll('shutdown', 'the root proxy is shutting down'));
  closers.push(() => components.tunnelServer.stop());
  closers.push(() => components.published.close());
  closers.push(() => components.security.sessions.close());
  closers.push(() => components.runner.stop());
  closers.push(() => components.gateway?.close());
  closers.push(() => components.catalog.close());
  closers.push(() => components.frontDoor.close());
  closers.push(() => components.ports.peer.close());
  closers.push(() => components.ports.public.close());
}

/** Returns the addresses for the registration, as seen by other root proxies. Peers dial only the peer port. */
function describeAddresses(
  { peer, zone }: ProxyConfig,
  ports: RunningProxy['ports'],
  advertised: AdvertisedAddress | undefined,
): Omit<ProxyRegistrationInfo, 'proxy' | 'instanceNonce' | 'software'> {
  if (advertised !== undefined) {
    const address = advertised.announce();
    return { peerAddress: address, tunnelAddress: address, isSiteProxy: true };
  }
  const peerAddress = peer.advertise ?? withPort(peer.listen, ports.peer);
  const tunnelAddress = withPort(peerAddress, ports.public);
  return { peerAddress, tunnelAddress, zone, locatesSites: true, readsSiteLists: true };
}

function withPort(address: string, port: number): string {
  const host = parseHostPort(address)?.host ?? '127.0.0.1';
  return formatHostPort({ host, port });
}
