// The root proxy accepts tunnels from leaf agents and routes users' connections through them, directly or via a peer.
// It also serves the web UI, the HTTP CONNECT proxy, the SSH gateway and published ports. This file starts, wires and
// stops the components. "layers" in package.json lists the order in which the directories may import each other.

import { randomBytes } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import { CloserStack, errorMessage, isProxyId, formatTarget, PreAuthLimiter } from '@xylem/base';
import type { ProxyId } from '@xylem/base';
import { openAudit } from '@xylem/audit';
import type { AuditLog } from '@xylem/audit';
import { openCredentials, openFileCredentials } from '@xylem/api';
import { parseIdentity } from '@xylem/pki';
import type { ServiceCredentials } from '@xylem/api';
import { defaultRootConfig, ProxyRunner, RegistryLink, RootDiscovery } from '@xylem/discovery';
import type { ProxyRegistrationInfo, RegistryLinkStatus, RootStatus, LivenessConfig } from '@xylem/discovery';
import { formatHostPort, parseHostPort, withDeadline } from '@xylem/net';
import { SYSTEM_CLOCK, SYSTEM_RANDOM } from '@xylem/platform';
import {
  OperatingError,
  auditHooks,
  EVENT,
  observeWebCertificate,
  openBucketStorage,
  serveOps,
  startTelemetry,
  credentialHooks,
  observeFileCredentials,
  ATTRIBUTE,
  SPAN,
  METRIC,
} from '@xylem/service';
import type { BucketStorage, RunningService, OpsServer, Telemetry } from '@xylem/service';
import { VERSION } from '@xylem/service/version';
import { GrpcServer } from '@xylem/grpc';
import type { SessionLifetimeOptions, ServerFault } from '@xylem/grpc';
import { waitForSocketDelivery } from '@xylem/connection';
import type { StreamPeer } from '@xylem/connection';
import { MAX_ANSWER_BYTES, RenewalService } from '@xylem/wire';
import { RegistryService } from '@xylem/wire/registry';
import { SOFTWARE } from './config.ts';
import type { ProxyConfig } from './config.ts';
import { registerProxyGauges } from './gauges.ts';
import { EnrolmentAddresses } from './registry/enrolment-addresses.ts';
import { DialRouter } from './routing/router.ts';
import type { DialRouterDeps } from './routing/deps.ts';
import { ClusterAuditSearch } from './rpc/audit-search.ts';
import { WebAppProxy } from './http/apps/apps.ts';
import { DialQuotas } from './routing/quotas.ts';
import { MtlsAcceptor } from './listener/mtls-acceptor.ts';
import type { PortName } from './listener/mtls-acceptor.ts';
import { ConnectHandler } from './http/connect/handler.ts';
import { ProxyHttpServer } from './http/server.ts';
import { bindMethods } from '@xylem/proxy/operations/operation';
import { OPERATIONS } from './operation-table.ts';
import { createRenewalQuota } from './rpc/agent-operations.ts';
import { createAgentEventQuota } from './rpc/agent-events.ts';
import type { MethodBinding } from '@xylem/grpc';
import { ProxyRecorder } from './telemetry/recorder.ts';
import { ProxyLaneServer } from './rpc/lane-server.ts';
import { LiveConnections } from './rpc/live-connections.ts';
import { MachineDirectory } from './rpc/machines.ts';
import { MachineHistory } from './tunnels/machine-history.ts';
import { DeploymentOverview } from './rpc/overview.ts';
import { PeerPool } from './peers/peers.ts';
import { PublicPortDemux } from './listener/demux.ts';
import type { PublicPortDemuxDeps } from './listener/demux.ts';
import { PublishedPorts } from './published/ports.ts';
import { RegistryChannel } from './registry/link.ts';
import { RegistryUpdateHandler } from './registry-updates.ts';
import { EnrolmentRelay } from './peers/enrolment-relay.ts';
import { DEFAULT_HANDSHAKES_PER_SECOND, HandshakeLimiter, createLoopLoadMeter } from './net/handshake-limiter.ts';
import { PeerRelays } from './peers/relays.ts';
import { openPlayback } from './recordings/open-playback.ts';
import type { Playback, PlaybackDeps } from './recordings/open-playback.ts';
import { RecordingIntake } from './recordings/intake.ts';
import { openRecordings } from './recordings/open-recordings.ts';
import type { RecordingStore } from './recordings/recordings.ts';
import { ProxyAuthState } from './auth/auth-state.ts';
import { SshGateway } from './ssh/gateway.ts';
import { NodeSshClient } from './ssh/node-ssh.ts';
import type { NodeSshClientDeps } from './ssh/node-ssh.ts';
import { ForwardedForResolver } from './net/forwarded-for.ts';
import { extractHost } from '@xylem/proxy/net/clients';
import { TcpListener } from './net/tcp-listener.ts';
import { BrowserRpcBridge } from './http/ui/rpc-bridge.ts';
import { PeerHttpForwarder } from './http/ui/peer-forwarder.ts';
import { SftpSessionPool } from './http/ui/files/sftp-pool.ts';
import { FilesApi } from './http/ui/files/files-api.ts';
import { BinaryDownload, openDownloadCatalog } from './http/ui/binary-download.ts';
import { RecordingsApi } from './http/ui/recordings-api.ts';
import { WebSignIn } from './auth/sign-in.ts';
import { ScimEndpoint } from './http/scim.ts';
import { WebUiServer } from './http/ui/web-ui.ts';
import { Terminals } from './http/ui/terminals/terminals.ts';
import { TunnelServer } from './tunnels/tunnel-server.ts';
import { AgentLanePool } from './tunnels/lane-pool.ts';
import type { Tunnel } from './tunnels/tunnel.ts';
import type { DeniedRequest } from '@xylem/proxy/operations/callers';
import { isAgent } from '@xylem/proxy/operations/callers';

/** Dependencies and limits that tests can override. */
export interface ProxyOverrides extends ProxyTuning {
  readonly telemetry?: Telemetry;
}

export interface RunningProxy extends RunningService {
  /** The ports that were actually bound. */
  readonly ports: {
    readonly public: number;
    readonly peer: number;
    readonly ops: number;
    /** Set only if `access.listen` is configured. */
    readonly access?: number;
    /** Set only if `frontDoor.listen` is configured. */
    readonly frontDoor?: number;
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
  /** Names of the other live members. */
  readonly peers: readonly string[];
  /** Number of connections that are being relayed to peers. */
  readonly relays: number;
  /** The active policy version: 0 if no policy was ever set, undefined until a registry has sent one. */
  readonly policyVersion: number | undefined;
}

/** Limits that tests can set but the configuration does not expose. */
interface ProxyTuning {
  readonly liveness?: LivenessConfig;
  /** Default 10_000. */
  readonly dialTimeoutMs?: number;
  /** Defaults to 20,000. Each tunnel uses about 130 KB. */
  readonly maxTunnels?: number;
  /** Defaults to 20,000. A connection can buffer about 3 MiB if both ends stop reading. */
  readonly maxOpen?: number;
  /** Timeout for an agent's TLS handshake and, separately, for its Attach call. Defaults to 10,000. */
  readonly attachTimeoutMs?: number;
  /** Controls how long a connection may outlive the certificate that authenticated it. */
  readonly lifetime?: SessionLifetimeOptions;
}

/** The components of a running root proxy. */
interface ProxyComponents {
  readonly runner: ProxyRunner;
  readonly link: RegistryChannel;
  readonly tunnelServer: TunnelServer;
  readonly dials: DialRouter;
  readonly machines: MachineDirectory;
  readonly lanes: ProxyLaneServer;
  readonly catalog: ReturnType<typeof openDownloadCatalog>;
  readonly security: ProxyAuthState;
  readonly recordings: RecordingStore;
  readonly intake: RecordingIntake;
  readonly peers: PeerPool;
  readonly relays: PeerRelays;
  readonly enrolments: EnrolmentRelay;
  readonly acceptor: MtlsAcceptor;
  readonly published: PublishedPorts;
  readonly registryUpdates: RegistryUpdateHandler;
  readonly ports: { readonly public: PublicPortDemux; readonly peer: TcpListener };
  readonly frontDoor: ProxyHttpServer;
  readonly ssh: SshGateway;
  readonly servers: { readonly public: GrpcServer; readonly peer: GrpcServer };
}

interface BuildContext {
  readonly proxy: ProxyId;
  readonly config: ProxyConfig;
  readonly tuning: ProxyTuning;
  readonly telemetry: Telemetry;
  readonly audit: AuditLog;
  readonly storage: BucketStorage | undefined;
  readonly recorder: ProxyRecorder;
  readonly tls: ServiceCredentials;
  readonly enrolment: EnrolmentAddresses;
}

/** The PING interval and timeout that agents receive in the welcome message. */
const LIVENESS: LivenessConfig = { intervalMs: 5_000, deadAfterMs: 10_000 };
const ATTACH_TIMEOUT_MS = 10_000;
const MAX_TUNNELS = 20_000;
/** Twice the limit of a user's request, which a root proxy may pass on with additions. */
const MAX_PEER_REQUEST_BYTES = 256 * 1_024;
const MAX_OPEN = 20_000;
/** Maximum number of unauthenticated connections. Each uses a file descriptor. */
const MAX_UNAUTHENTICATED = 4_096;
/** HTTP handshake rate as a multiple of the gRPC rate. HTTP is cheaper: it has no certificate check or Attach call. */
const HTTP_HANDSHAKES = 2;
/** Lane handshake rate as a multiple of the gRPC rate. Dials wait for new lanes, and dial quotas already limit them. */
const LANE_HANDSHAKES = 4;
/** Time allowed for the registry to remove this proxy's records and for final messages to be sent. */
const LEAVE_MS = 2_000;
const PEER_POLL_MS = 200;
/**
 * Time allowed for relays to finish. Agents replace relayed tunnels within a second, and relayed connections resume on
 * other lanes.
 */
const RELAY_DRAIN_MS = 3_000;

/**
 * Starts a root proxy. Rejects with a one-line error if it cannot run. Unreachable registries are not an error: the
 * proxy starts serving and registers once one is reachable.
 */
export async function start(config: ProxyConfig, overrides: ProxyOverrides = {}): Promise<RunningProxy> {
  const { id } = config;
  if (!isProxyId(id)) throw new OperatingError(`id: invalid root proxy name ${JSON.stringify(id)}`);
  const telemetry = overrides.telemetry ?? (await openTelemetry(config));
  const closers = new CloserStack();
  const opening = openProxy({ proxy: id, config, tuning: overrides, telemetry }, closers);
  const { components, ports } = await opening.catch(async (error: unknown) => {
    await closers.close();
    throw error;
  });
  components.runner.register(buildIntroduction(config, ports), components.registryUpdates);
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
  context: Pick<BuildContext, 'proxy' | 'config' | 'tuning' | 'telemetry'>,
  closers: CloserStack,
): Promise<{ readonly components: ProxyComponents; readonly ports: RunningProxy['ports'] }> {
  const { config, telemetry } = context;
  // The ops server opens last but also closes last, so that probes get a response throughout the shutdown.
  let listeners: OpenListeners | undefined = undefined;
  closers.push(() => listeners?.ops.close());
  const storage = openBucketStorage('root-proxy', config, telemetry);
  closers.push(() => storage?.close());
  const audit = await openOwnAudit(config, telemetry, storage);
  closers.push(() => audit.close());
  const enrolment = new EnrolmentAddresses(config.registries, config.identity.enrol);
  const tls = await openOwnCredentials(config, enrolment, telemetry);
  closers.push(() => tls.close());
  const recorder = new ProxyRecorder(telemetry, audit);
  const components = buildComponents({ ...context, audit, storage, recorder, tls, enrolment });
  pushComponentClosers(components, closers);
  registerProxyGauges(telemetry.metrics, components);
  listeners = await openListeners(components, config, telemetry).catch((error: unknown) => {
    throw error instanceof Error ? new OperatingError(error.message, { cause: error }) : error;
  });
  return { components, ports: listeners.ports };
}

function openTelemetry(config: ProxyConfig): Promise<Telemetry> {
  return startTelemetry({
    service: 'root-proxy',
    instance: config.id,
    version: VERSION,
    logLevel: config.log.level,
    logFormat: config.log.format,
    otlpEndpoint: config.telemetry.otlpEndpoint,
    descriptorDemand: {
      count: MAX_TUNNELS + 2 * MAX_OPEN,
      cause: `${MAX_TUNNELS} tunnels and ${MAX_OPEN} connections`,
    },
  });
}

async function openOwnAudit(
  { id, audit }: ProxyConfig,
  telemetry: Telemetry,
  storage?: BucketStorage,
): Promise<AuditLog> {
  const hooks = { ...auditHooks(telemetry), onOpened: storage?.uploadAudit };
  return openAudit({ file: audit.file, service: 'root-proxy', instance: id, ...hooks }).catch(
    rethrowForKey('audit.file'),
  );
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
    server.reportReadiness(() => readinessProblems(components).length === 0);
  const { access, frontDoor, http } = config;
  const ports = {
    peer: await components.ports.peer.listen(config.peer.listen),
    public: await components.ports.public.listen(config.listen),
    ...(access && { access: await components.ports.public.listen(access.listen, 'access.listen') }),
    ...(frontDoor && { frontDoor: await components.ports.public.listen(frontDoor.listen, 'frontDoor.listen') }),
    ...(http.listen !== undefined && { http: await components.ports.public.listenForHttp(http.listen) }),
  };
  const ops = await serveOps({
    listen: config.ops.listen,
    ready: () => readinessProblems(components),
    metrics: () => telemetry.metrics.render(),
  });
  return { ops, ports: { ...ports, ops: ops.port } };
}

/**
 * Returns the reasons why the proxy is not ready. A proxy that has never registered is not ready, because agents
 * cannot discover it and it denies every dial. A proxy that loses its registries later stays ready.
 */
function readinessProblems({ link, tunnelServer, security }: ProxyComponents): string[] {
  const { incarnation, problem } = link.status();
  if (tunnelServer.status().draining) return ['draining'];
  if (incarnation === 0n) return [problem ?? 'no registry has registered this root proxy yet'];
  return security.authorizer.version === undefined ? ['no policy has been received from a registry yet'] : [];
}

function readStatus({ link, tunnelServer, dials, security, peers, relays }: ProxyComponents): ProxyStatus {
  return {
    root: tunnelServer.status(),
    registry: link.status(),
    dials: dials.status(),
    peers: peers.names(),
    relays: relays.size,
    policyVersion: security.authorizer.version,
  };
}

/**
 * Registers the components' closers, which run in reverse order. Listeners close first so that nothing new arrives.
 * Connections are aborted before their transports close, so that clients receive `shutdown` as the reason.
 */
function pushComponentClosers(components: ProxyComponents, closers: CloserStack): void {
  closers.push(() => components.intake.close().then(() => components.recordings.close()));
  closers.push(() => components.machines.close());
  closers.push(() => components.dials.stop());
  closers.push(() => components.acceptor.close());
  closers.push(() => components.peers.close());
  closers.push(() => components.enrolments.abortAll());
  closers.push(() => components.relays.abortAll());
  closers.push(() => components.dials.abortAll('shutdown', 'the root proxy is shutting down'));
  closers.push(() => components.tunnelServer.stop());
  closers.push(() => components.published.close());
  closers.push(() => components.security.sessions.close());
  closers.push(() => components.runner.stop());
  closers.push(() => components.ssh.close());
  closers.push(() => components.catalog.close());
  closers.push(() => components.frontDoor.close());
  closers.push(() => components.ports.peer.close());
  closers.push(() => components.ports.public.close());
}

/** Builds the registration message, with addresses as seen by other root proxies. Peers dial only the peer port. */
function buildIntroduction({ id, peer, zone }: ProxyConfig, ports: RunningProxy['ports']): ProxyRegistrationInfo {
  const peerAddress = peer.advertise ?? withPort(peer.listen, ports.peer);
  const tunnelAddress = withPort(peerAddress, ports.public);
  const instanceNonce = randomBytes(16).toString('hex');
  return { proxy: id, instanceNonce, software: SOFTWARE, peerAddress, tunnelAddress, zone, locatesSites: true };
}

function withPort(address: string, port: number): string {
  const host = parseHostPort(address)?.host ?? '127.0.0.1';
  return formatHostPort({ host, port });
}

function rethrowForKey(key: string): (error: unknown) => never {
  return (error) => {
    throw new OperatingError(`${key}: ${errorMessage(error)}`, { cause: error });
  };
}

/** Opens the configured credentials, enrolling first if necessary, and keeps them renewed. */
async function openOwnCredentials(
  config: ProxyConfig,
  enrolment: EnrolmentAddresses,
  telemetry: Telemetry,
): Promise<ServiceCredentials> {
  const { domain, id, identity } = config;
  if (config.tls !== undefined) {
    const options = { files: config.tls, domain, identity: { kind: 'proxy', proxy: id } } as const;
    return observeFileCredentials(telemetry, (onEvent) => openFileCredentials({ ...options, onEvent }));
  }
  const hooks = credentialHooks(telemetry);
  const credentials = await openCredentials({
    domain,
    identity: { kind: 'proxy', proxy: id },
    folder: {
      directory: identity.dir,
      tokenFile: identity.tokenFile,
      addresses: () => enrolment.list().flatMap((address) => parseHostPort(address) ?? []),
      joinCommand: `xylem join --name ${id} --dir ${identity.dir}`,
    },
    onEvent: hooks.onEvent,
  });
  hooks.observe(credentials);
  return credentials;
}

/** Constructs the components that route connections: the registry channel, peers, the tunnel server and the router. */
function buildCore(context: BuildContext, recordings: RecordingStore) {
  const { proxy, config, tuning, telemetry, audit, recorder, tls } = context;
  const { domain } = config;
  const { liveness = LIVENESS, maxTunnels = MAX_TUNNELS, attachTimeoutMs = ATTACH_TIMEOUT_MS } = tuning;
  const runner = makeRunner(context);
  const link = new RegistryChannel(runner, config.registries);
  tls.renewThrough((body) => link.unary(RenewalService.renew, { body, address: '' }));
  const security = new ProxyAuthState({ config, link, tls, audit, log: telemetry.log });
  const { authorizer, sessions, revoked } = security;
  recorder.dialContext = authorizer;
  const peers = new PeerPool({ self: proxy, domain, tls, revoked, recorder });
  const leaves = new Map<string, Set<Tunnel>>();
  const lanePool = new AgentLanePool();
  const history = new MachineHistory();
  const onTraffic = history.addTraffic.bind(history);
  const dials = makeRouter(context, { authorizer, sessions, tunnels: leaves, runner, peers, lanePool, onTraffic });
  const tunnelServer = new TunnelServer(
    { proxy, software: SOFTWARE, liveness, maxTunnels, attachTimeoutMs },
    { runner, lanePool, leaves, recorder, link, revoked: security.revoked },
  );
  authorizer.findIsCluster = (leaf) => tunnelServer.findIsCluster(leaf);
  authorizer.findIsDatabase = (leaf, node) => tunnelServer.findIsDatabase(leaf, node);
  tunnelServer.on('opened', (tunnel) => dials.rememberLeaves([tunnel.hello.leaf]));
  tunnelServer.on('closed', (tunnel, end) => dials.tunnelClosed(tunnel, end));
  tunnelServer.on('closed', (tunnel) => history.observe(tunnel));
  telemetry.metrics.observe(METRIC.databasesUnconfirmed, () => tunnelServer.countUnconfirmedRevocations());
  runner.serve(tunnelServer);
  const webValidity = () => security.certificate.fileValidity();
  observeWebCertificate(telemetry.metrics, webValidity);
  const overview = new DeploymentOverview({
    webValidity,
    audit,
    storage: context.storage,
    recordings,
    proxy,
    tunnelServer,
    dials,
    link,
    peers,
    tls,
  });
  const machines = new MachineDirectory({ proxy, overview, leaves, history, dials, peers, authorizer });
  const catalog = openDownloadCatalog(config.downloads.dir, telemetry.log);
  return { runner, link, security, peers, lanePool, dials, tunnelServer, overview, machines, leaves, catalog };
}

/** Constructs and wires all components without listening or connecting. */
function buildComponents(context: BuildContext): ProxyComponents {
  const { proxy, config, tuning, audit, storage, recorder, tls, enrolment } = context;
  const { attachTimeoutMs = ATTACH_TIMEOUT_MS, lifetime = {} } = tuning;
  const recordings = openRecordings(config, storage, recorder, context.telemetry);
  const { lanePool, ...core } = buildCore(context, recordings);
  const { link, security, peers, dials, tunnelServer } = core;
  const { authorizer, sessions, revoked } = security;

  const live = new LiveConnections({ proxy, dials, peers });
  const trail = new ClusterAuditSearch({ proxy, file: config.audit.file, bucket: storage?.bucket, link, peers });
  const guard = {
    domain: config.domain,
    roles: authorizer,
    denied: (denied: DeniedRequest) => recorder.requestDenied(denied),
  };
  const onLost = (detail: string): void => context.telemetry.log.error(EVENT.recordingFailed, { detail });
  const intake = new RecordingIntake({
    store: recordings,
    own: () => tls.current(),
    onLost,
    findIsDatabase: authorizer.findIsDatabase,
  });
  const playback = buildPlayback(context, { recordings, authorizer, link, peers });
  const findMethod = (wanted: string): MethodBinding | undefined => methods.public.find(({ path }) => path === wanted);
  const { ssh, web } = makeUserGateways(context, core, { intake, playback, findMethod });
  const quotas = { renewals: createRenewalQuota(), agentEvents: createAgentEventQuota() };
  const services = { ...core, ...web, ...quotas, audit, recorder, live, trail, authorizer, sessions };
  const methods = {
    public: bindMethods(OPERATIONS, 'public', services, guard),
    peer: bindMethods(OPERATIONS, 'peer', services, guard),
  };
  const servers = makeServers(context, methods, security);
  const { clientTimeoutMs } = config.limits;
  const lanes = new ProxyLaneServer({ guard, dials, lanePool, revoked, lifetime, clientTimeoutMs });
  const frontDoor = makeHttpServer(context, dials, security, {
    site: new WebUiServer(OPERATIONS, services),
    apps: web.apps,
  });
  const published = makePublished(context, dials, security);

  const limiters = makeHandshakeLimiters(config);
  const acceptor = new MtlsAcceptor({
    domain: config.domain,
    tls,
    handshakeTimeoutMs: attachTimeoutMs,
    recorder,
    servers,
    lanes,
    tickets: dials.sealed.tickets,
    tunnelServer,
    peers,
    frontDoor,
    ...limiters,
  });
  const relays = new PeerRelays(peers, recorder);
  const enrolments = new EnrolmentRelay(recorder);
  const ports = makeListeners(context, { acceptor, frontDoor, ssh, relays, ...limiters, enrolments, link });
  const registryUpdates = new RegistryUpdateHandler({
    ...core,
    proxy,
    domain: config.domain,
    tls,
    audit,
    recorder,
    enrolment,
    acceptor,
    published,
  });
  return {
    ...core,
    lanes,
    intake,
    recordings,
    relays,
    enrolments,
    acceptor,
    published,
    registryUpdates,
    ports,
    frontDoor,
    ssh,
    servers,
  };
}

/** The rate limiters that incoming connections pass before their TLS handshake. */
interface HandshakeLimiters {
  readonly handshakes: HandshakeLimiter;
  readonly laneHandshakes: HandshakeLimiter;
  readonly httpHandshakes: HandshakeLimiter;
}

function makeHandshakeLimiters({ limits }: ProxyConfig): HandshakeLimiters {
  const { handshakesPerSecond = DEFAULT_HANDSHAKES_PER_SECOND } = limits;
  const load = (): ReturnType<typeof createLoopLoadMeter> | undefined =>
    limits.handshakesPerSecond === undefined ? createLoopLoadMeter() : undefined;
  return {
    handshakes: new HandshakeLimiter(handshakesPerSecond, load()),
    laneHandshakes: new HandshakeLimiter(LANE_HANDSHAKES * handshakesPerSecond, load()),
    httpHandshakes: new HandshakeLimiter(HTTP_HANDSHAKES * handshakesPerSecond, load()),
  };
}

function buildPlayback(
  { proxy, config, storage, tls, recorder }: BuildContext,
  deps: Pick<PlaybackDeps, 'recordings' | 'authorizer' | 'link' | 'peers'>,
): Playback {
  return openPlayback({
    ...deps,
    proxy,
    domain: config.domain,
    bucket: storage?.bucket,
    ownTrust: () => tls.current().ca,
    onOpened: (...who) => recorder.recordingOpened(...who),
  });
}

function makeRouter(
  { proxy, config, tuning, telemetry, audit, recorder }: BuildContext,
  deps: DialRouterDeps,
): DialRouter {
  const { maxOpen = MAX_OPEN, dialTimeoutMs = 10_000 } = tuning;
  const quotas = new DialQuotas(config.limits);
  const limits = {
    defaultTimeoutMs: dialTimeoutMs,
    quotas,
    maxOpen,
    requiredAudit: config.audit.required ? audit : undefined,
  };
  return new DialRouter({ self: proxy, limits, deps, tracing: telemetry.tracing, recorder });
}

function makeRunner({ proxy, config }: BuildContext): ProxyRunner {
  const now = SYSTEM_CLOCK.now();
  const claims = new RootDiscovery(defaultRootConfig(proxy), SYSTEM_RANDOM, now);
  return new ProxyRunner(claims, new RegistryLink(config.registries, SYSTEM_RANDOM, now), SYSTEM_CLOCK);
}

function makeServers(
  { config, tls, tuning, recorder }: BuildContext,
  methods: Readonly<Record<PortName, readonly MethodBinding[]>>,
  { revoked }: ProxyAuthState,
): ProxyComponents['servers'] {
  const base = (port: PortName) => ({
    tls,
    ...(tuning.lifetime === undefined ? {} : { lifetime: tuning.lifetime }),
    admit: (peer: StreamPeer) => revoked.refusal(peer),
    onError: (fault: ServerFault): void => recorder.fault(port, fault),
  });
  const publicServer = new GrpcServer({
    ...base('public'),
    endsWithCertificate: (certificate) => parseIdentity(certificate.uris, config.domain).kind === 'user',
    maxAnswerBytes: MAX_ANSWER_BYTES,
    takesPayload: true,
    services: methods.public,
  });
  const peer = new GrpcServer({
    ...base('peer'),
    maxMessageBytes: MAX_ANSWER_BYTES,
    maxRequestBytes: MAX_PEER_REQUEST_BYTES,
    services: methods.peer,
  });
  return { public: publicServer, peer };
}

function makeListeners(
  { proxy, config, recorder, enrolment }: BuildContext,
  components: Pick<ProxyComponents, 'acceptor' | 'frontDoor' | 'ssh' | 'relays' | 'enrolments' | 'link'> &
    HandshakeLimiters,
): ProxyComponents['ports'] {
  const { acceptor, frontDoor, ssh, relays, handshakes, laneHandshakes, httpHandshakes, enrolments, link } = components;
  const limiter = new PreAuthLimiter(MAX_UNAUTHENTICATED);
  const refused: PublicPortDemuxDeps['refused'] = (source, cause, detail) =>
    recorder.connectionRejected(source, cause, detail);
  const publicPort = new PublicPortDemux({
    clientTimeoutMs: config.limits.clientTimeoutMs,
    limiter,
    balancers: config.balancers,
    acceptor,
    http: frontDoor,
    ssh,
    relays,
    handshakes,
    laneHandshakes,
    httpHandshakes,
    enrolments,
    enrolmentAddresses: () => enrolment.list(),
    proxy,
    domain: config.domain,
    isMember: (peer) => link.view()?.member(peer) !== undefined,
    refused,
  });
  const peer = new TcpListener({
    key: 'peer.listen',
    gate: limiter,
    balancers: [],
    onArrival: (arrival) => void acceptor.accept(arrival, 'peer'),
    refused: (source, cause, detail) => recorder.connectionRejected(source, cause, detail, 'peer'),
  });
  return { public: publicPort, peer };
}

function makeHttpServer(
  { config, tuning, recorder, tls, telemetry }: BuildContext,
  dials: DialRouter,
  { sessions, certificate }: ProxyAuthState,
  { site, apps }: { readonly site: Pick<WebUiServer, 'serve' | 'upgrade' | 'close'>; readonly apps: WebAppProxy },
): ProxyHttpServer {
  const connectHandler = new ConnectHandler({ dials, sessions, recorder });
  const { graceMs } = tuning.lifetime ?? {};
  return new ProxyHttpServer({
    tls,
    ...(graceMs === undefined ? {} : { graceMs }),
    onConnect: (request) => void connectHandler.serve(request),
    onRefused: (source, cause, detail) => recorder.httpRejected(source, cause, detail),
    forwardedFor: new ForwardedForResolver(config.http.balancers, (source, detail) =>
      telemetry.log.warn(EVENT.forwardedForIgnored, { source, detail }),
    ),
    site,
    apps,
    certificate,
  });
}

function makePublished(
  { config, telemetry: { log } }: BuildContext,
  dials: DialRouter,
  { sessions }: ProxyAuthState,
): PublishedPorts {
  return new PublishedPorts({
    host: extractHost(config.listen),
    clientTimeoutMs: config.limits.clientTimeoutMs,
    balancers: config.balancers,
    dials,
    sessions,
    refused: (source, cause, detail) => log.debug(EVENT.handshakeFailed, { source, cause, detail }),
    opened: ({ at, user, ...to }) => log.info(EVENT.publishOpened, { at, user, to: formatTarget(to) }),
    failed: ({ at }, detail) => log.error(EVENT.publishFailed, { at, detail }),
  });
}

/** Builds the web UI server and the SSH gateway, which both log in to nodes on behalf of users. */
function makeUserGateways(
  { telemetry, proxy, config, recorder, audit }: BuildContext,
  { dials, link, peers, security, catalog }: Omit<ReturnType<typeof buildCore>, 'lanePool'>,
  {
    intake,
    playback,
    findMethod,
  }: {
    readonly intake: RecordingIntake;
    readonly playback: Playback;
    readonly findMethod: (path: string) => MethodBinding | undefined;
  },
) {
  const { sessions, authorizer, ssh: logins, browsers } = security;
  const signIn = new WebSignIn({ proxy, logIn: (...call) => link.unary(RegistryService.logIn, ...call) });
  const onRelayRefused: NodeSshClientDeps['onRelayRefused'] = (fields) =>
    telemetry.log.warn(EVENT.relayRefused, fields);
  const nodes = new NodeSshClient({
    onRelayRefused,
    dials,
    logins,
    gate: authorizer,
    recordings: intake,
    audit,
    isAuditRequired: config.audit.required,
  });
  const refused: PublicPortDemuxDeps['refused'] = (...why) => recorder.connectionRejected(...why);
  const { clientTimeoutMs } = config.limits;
  const ssh = new SshGateway({ proxy, link, sessions, signIn, nodes, audit, refused, onRelayRefused, clientTimeoutMs });
  const onFault = (where: string, cause: unknown): void => recorder.fault('public', { kind: 'handler', where, cause });
  const apps = new WebAppProxy({
    browsers,
    dials,
    sessions,
    authorizer,
    onFault,
    pinCertificate: (pin) => link.unary(RegistryService.pinAppCertificate, pin),
    onFailure: (fields) => telemetry.log.warn(EVENT.appRequestFailed, fields),
  });
  const web = {
    apps,
    browsers,
    proxy,
    signIn,
    calls: new BrowserRpcBridge({
      domain: config.domain,
      findMethod,
      administer: (request) => link.unary(RegistryService.administer, request),
    }),
    elsewhere: new PeerHttpForwarder(peers),
    scim: new ScimEndpoint((...call) => link.unary(RegistryService.scim, ...call)),
    ssh: {
      terminals: new Terminals(proxy, nodes, authorizer),
      files: new FilesApi({
        logins: new SftpSessionPool(nodes, authorizer),
        onMove: (...move) => recorder.fileTransferred(...move),
      }),
    },
    program: new BinaryDownload(catalog, (...credential) => security.revoked.refusalOf(...credential)),
    recordings: { intake, playback, api: new RecordingsApi(playback) },
    onFault,
  };
  return { ssh, web };
}

/**
 * Shuts down gracefully:
 *
 * 1. Stop accepting users and agents.
 * 2. Redirect resumable connections to other root proxies.
 * 3. Announce the drain to the registry and to agents, which then claim replacements.
 * 4. Wait, until the deadline, for connections that terminate here.
 * 5. Send GOODBYE and remove this proxy's records from the registry.
 */
async function drainAndStop(
  components: ProxyComponents,
  { id, domain, drain }: Pick<ProxyConfig, 'id' | 'domain' | 'drain'>,
  telemetry: Telemetry,
): Promise<void> {
  const { link, registryUpdates, tunnelServer, dials, lanes, relays, ports, published, frontDoor, servers } =
    components;
  const openConnections = dials.openConnections;
  const span = telemetry.tracing.startSpan(SPAN.drain, {
    attributes: { [ATTRIBUTE.openConnections]: openConnections },
  });
  telemetry.log.info(EVENT.drainStarted, { ...drain, tunnels: tunnelServer.size, openConnections });
  ports.public.close();
  published.close();
  frontDoor.close();
  servers.public.retire((peer) => !isAgent(peer, domain), 'the root proxy is draining; connect to another one');
  lanes.leave();
  const deadline = performance.now() + drain.deadlineMs;
  const stopped = new AbortController();
  const left = Promise.race([
    tunnelServer.drain(drain.spreadMs, drain.deadlineMs),
    waitUntilNoPeerIsReady(id, link, stopped.signal),
  ]);
  const relayed = withDeadline(relays.idle(), Math.min(RELAY_DRAIN_MS, drain.deadlineMs)).then(() => relays.abortAll());
  const delivered = dials.idle().then(() => waitForSocketDelivery(deadline - performance.now()));
  await withDeadline(Promise.all([left, delivered, relayed]), drain.deadlineMs);
  stopped.abort();
  const cut = dials.openConnections;
  dials.abortAll('drain-deadline', 'the root proxy is shutting down and its drain deadline has passed');
  tunnelServer.stop();
  await withDeadline(Promise.all([dials.idle(), registryUpdates.leave(LEAVE_MS)]), LEAVE_MS);
  telemetry.log.info(EVENT.drainFinished, { cutConnections: cut });
  span.end();
}

/** Resolves when no other root proxy is ready. Agents then have no replacement, so the drain need not wait for them. */
async function waitUntilNoPeerIsReady(self: string, link: ProxyComponents['link'], signal: AbortSignal): Promise<void> {
  const others = (): boolean =>
    link
      .view()
      ?.members()
      .some(({ record }) => record.id !== self && record.state === 'ready') !== false;
  while (!signal.aborted && others()) await delay(PEER_POLL_MS, undefined, { signal }).catch(() => undefined);
}
