import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { isSea } from 'node:sea';
import { setTimeout as delay } from 'node:timers/promises';
import { messageOf, isProxyId, addressOf, Gate } from '@xylem/base';
import type { ProxyId } from '@xylem/base';
import { openAudit } from '@xylem/trust/audit';
import type { AuditLog } from '@xylem/trust/audit';
import { openCredentials, openFileCredentials, parseIdentity } from '@xylem/trust/pki';
import type { ServiceCredentials } from '@xylem/trust/pki';
import { defaultRootConfig, ProxyRunner, RegistryLink, RootDiscovery } from '@xylem/control';
import type { Introduction, RegistryLinkStatus, RootStatus, LivenessConfig } from '@xylem/control';
import { parseHostPort, formatHostPort } from '@xylem/net';
import {
  OperatingError,
  auditHooks,
  EVENT,
  serveOps,
  startTelemetry,
  credentialHooks,
  observeFileCredentials,
  SYSTEM_CLOCK,
  SYSTEM_RANDOM,
  ATTRIBUTE,
  SPAN,
} from '@xylem/service';
import type { RunningService, OpsServer, Telemetry } from '@xylem/service';
import { VERSION } from '@xylem/service/version';
import { GrpcServer } from '@xylem/grpc';
import type { LifetimeOptions, ServerFault } from '@xylem/grpc';
import { socketsDelivered } from '@xylem/connection';
import type { StreamPeer } from '@xylem/connection';
import { MAX_ANSWER_BYTES, RenewalService } from '@xylem/wire';
import { RegistryService } from '@xylem/wire/registry';
import { SOFTWARE } from './config.ts';
import type { ProxyConfig } from './config.ts';
import { observeState } from './gauges.ts';
import { EnrolmentAddresses } from './registry/enrolment-addresses.ts';
import { Dials } from './routing/router.ts';
import type { DialParts } from './routing/router.ts';
import { AuditTrail } from './rpc/audit-search.ts';
import { Apps } from './http/apps/apps.ts';
import { DialQuotas } from './routing/quotas.ts';
import { Entrance } from './listener/mtls-acceptor.ts';
import type { PortName } from './listener/mtls-acceptor.ts';
import { FrontDoor } from './http/connect/handler.ts';
import { FrontDoorServer } from './http/server.ts';
import { peerServices, publicServices } from './rpc/services.ts';
import type { ServicePorts } from './rpc/services.ts';
import { Journal } from './telemetry/recorder.ts';
import { Lanes } from './rpc/lane-server.ts';
import { LiveConnections } from './rpc/live-connections.ts';
import { Overview } from './rpc/overview.ts';
import { Peers } from './peers/peers.ts';
import { PublicPort } from './listener/demux.ts';
import type { PublicPortParts } from './listener/demux.ts';
import { PublishedPorts } from './published/ports.ts';
import { Link } from './registry/link.ts';
import { RegistryNews } from './registry-updates.ts';
import { Enrolments } from './peers/enrolment-relay.ts';
import { DEFAULT_HANDSHAKES_PER_SECOND, Handshakes, loopLoad } from './net/handshake-limiter.ts';
import { Relays } from './peers/relays.ts';
import { Recordings } from './recordings/recordings.ts';
import { Security } from './auth/auth-state.ts';
import { SshGateway } from './ssh/gateway.ts';
import { NodeSsh } from './ssh/node-ssh.ts';
import { hostOf } from './net/listen.ts';
import { Port } from './net/tcp-listener.ts';
import { Calls } from './http/ui/rpc-bridge.ts';
import { Elsewhere } from './http/ui/peer-forwarder.ts';
import { FileLogins } from './http/ui/files/sftp-pool.ts';
import { FilesPage } from './http/ui/files/files-api.ts';
import { Program } from './http/ui/binary-download.ts';
import { RecordingsPage } from './http/ui/recordings-api.ts';
import { SignIn } from './auth/sign-in.ts';
import { Site } from './http/ui/web-ui.ts';
import { Terminals } from './http/ui/terminals/terminals.ts';
import { TunnelPlane } from './tunnels/tunnel-server.ts';
import { AgentLanes } from './tunnels/lane-pool.ts';
import type { Tunnel } from './tunnels/tunnel.ts';
import type { Denied } from './telemetry/events.ts';
import { isAgent } from './auth/roles.ts';

/** What tests replace. */
export interface ProxyOverrides extends Tuning {
  readonly telemetry?: Telemetry;
}

export interface RunningProxy extends RunningService {
  /** The real ports. */
  readonly ports: {
    readonly public: number;
    readonly peer: number;
    readonly ops: number;
    /** Only with `access.listen`. */
    readonly access?: number;
    /** Only with `frontDoor.listen`. */
    readonly frontDoor?: number;
  };
  status(): ProxyStatus;
  /** Ends at once, as a crash would: the registry is told nothing. */
  kill(): Promise<void>;
}

export interface ProxyStatus {
  readonly root: RootStatus;
  readonly registry: RegistryLinkStatus;
  readonly dials: ReturnType<Dials['status']>;
  /** Names of the other live members. */
  readonly peers: readonly string[];
  /** Connections that are relayed to peers. */
  readonly relays: number;
  /** 0 when none was ever set, undefined before the first word of a registry. */
  readonly policyVersion: number | undefined;
}

/** What tests set, and a configuration does not. */
interface Tuning {
  readonly liveness?: LivenessConfig;
  /** Default 10_000. */
  readonly dialTimeoutMs?: number;
  /** Default 20_000: about 130 KB each. */
  readonly maxTunnels?: number;
  /** Default 20_000: each may hold some 3 MiB when both its ends stop reading. */
  readonly maxOpen?: number;
  /** For an agent's TLS handshake, and again for its Attach. Default 10_000. */
  readonly attachTimeoutMs?: number;
  /** Of connections, beyond the certificates they were made with. */
  readonly lifetime?: LifetimeOptions;
}

/** Everything that runs in a root proxy, wired. */
interface Parts {
  readonly runner: ProxyRunner;
  readonly link: Link;
  readonly plane: TunnelPlane;
  readonly dials: Dials;
  readonly lanes: Lanes;
  readonly security: Security;
  readonly recordings: Recordings;
  readonly peers: Peers;
  readonly relays: Relays;
  readonly enrolments: Enrolments;
  readonly entrance: Entrance;
  readonly published: PublishedPorts;
  readonly news: RegistryNews;
  readonly ports: { readonly public: PublicPort; readonly peer: Port };
  readonly frontDoor: FrontDoorServer;
  readonly ssh: SshGateway;
  readonly servers: { readonly public: GrpcServer; readonly peer: GrpcServer };
}

interface Context {
  readonly proxy: ProxyId;
  readonly config: ProxyConfig;
  readonly tuning: Tuning;
  readonly telemetry: Telemetry;
  readonly audit: AuditLog;
  readonly journal: Journal;
  readonly tls: ServiceCredentials;
  readonly enrolment: EnrolmentAddresses;
}

/** PING interval and patience, stated in every welcome. */
const LIVENESS: LivenessConfig = { intervalMs: 5_000, deadAfterMs: 10_000 };
const ATTACH_TIMEOUT_MS = 10_000;
const MAX_TUNNELS = 20_000;
const MAX_OPEN = 20_000;
/** Connections without a proven identity. Each takes a descriptor. */
const MAX_WAITING = 4_096;
/** Handshakes of HTTP for each one of gRPC. They check no certificate, and no attach follows them. */
const HTTP_HANDSHAKES = 2;
/** The same for lanes. A user waits for each of them, and the quotas of dials bound them. */
const LANE_HANDSHAKES = 4;
/** How long the registry may take to remove our records, and the last messages to leave. */
const LEAVE_MS = 2_000;
const LOOK_MS = 200;
/** Agents whose tunnels are relayed here open others within a second. What the relayed lanes carry goes on over other lanes. */
const RELAYS_MS = 3_000;

/**
 * Starts one root proxy. Rejects with one clear line when it cannot run at all; registries that are away are no such
 * reason: it serves, and registers when one is there.
 */
export async function start(config: ProxyConfig, overrides: ProxyOverrides = {}): Promise<RunningProxy> {
  const { id } = config;
  if (!isProxyId(id)) throw new OperatingError(`id: ${JSON.stringify(id)} cannot name a root proxy`);
  const telemetry = overrides.telemetry ?? (await openTelemetry(config));
  const audit = await openOwnAudit(config, telemetry);
  const enrolment = new EnrolmentAddresses(config.registries, config.identity.enrol);
  const tls = await openOwnCredentials(config, enrolment, telemetry);
  const journal = new Journal(telemetry, audit);
  const parts = assemble({ proxy: id, config, tuning: overrides, telemetry, audit, journal, tls, enrolment });
  observeState(telemetry.metrics, parts);
  const release = async (ops?: OpsServer): Promise<void> => {
    closeNow(parts);
    await parts.recordings.close();
    tls.close();
    await audit.close();
    await ops?.close();
  };
  const { ops, ports } = await open(parts, config, telemetry).catch(async (error: unknown) => {
    await release();
    throw error instanceof Error ? new OperatingError(error.message, { cause: error }) : error;
  });
  parts.runner.register(introduction(config, ports), parts.news);
  telemetry.log.info(EVENT.serviceStarted, { proxy: id, ...ports, tunnel: ports.public });
  return {
    ports,
    status: () => statusOf(parts),
    async stop() {
      telemetry.log.info(EVENT.serviceStopping);
      await drainAndStop(parts, config, telemetry);
      await release(ops);
      telemetry.log.info(EVENT.serviceStopped);
      await telemetry.shutdown();
    },
    kill: () => release(ops),
  };
}

function openTelemetry(config: ProxyConfig): Promise<Telemetry> {
  return startTelemetry({
    service: 'root-proxy',
    instance: config.id,
    version: VERSION,
    logLevel: config.log.level,
    logFormat: config.log.format,
    otlpEndpoint: config.telemetry.otlpEndpoint,
  });
}

async function openOwnAudit({ id, audit }: ProxyConfig, telemetry: Telemetry): Promise<AuditLog> {
  return openAudit({ file: audit.file, service: 'root-proxy', instance: id, ...auditHooks(telemetry) }).catch(
    named('audit.file'),
  );
}

interface Opened {
  readonly ops: OpsServer;
  readonly ports: RunningProxy['ports'];
}

async function open(parts: Parts, config: ProxyConfig, telemetry: Telemetry): Promise<Opened> {
  for (const server of Object.values(parts.servers)) server.reportReadiness(() => notReady(parts).length === 0);
  const { access, frontDoor } = config;
  const ports = {
    peer: await parts.ports.peer.listen(config.peer.listen),
    public: await parts.ports.public.listen(config.listen),
    ...(access && { access: await parts.ports.public.listen(access.listen, 'access.listen') }),
    ...(frontDoor && { frontDoor: await parts.ports.public.listen(frontDoor.listen, 'frontDoor.listen') }),
  };
  const ops = await serveOps({
    listen: config.ops.listen,
    ready: () => notReady(parts),
    metrics: () => telemetry.metrics.render(),
  });
  return { ops, ports: { ...ports, ops: ops.port } };
}

/** A proxy that no registry ever knew cannot be found by agents, and denies every dial; one that lost its registries serves on. */
function notReady({ link, plane, security }: Parts): string[] {
  const { incarnation, problem } = link.status();
  if (plane.status().draining) return ['draining'];
  if (incarnation === 0n) return [problem ?? 'no registry has registered this root proxy yet'];
  return security.gate.version === undefined ? ['no registry has told the policy yet'] : [];
}

function statusOf({ link, plane, dials, security, peers, relays }: Parts): ProxyStatus {
  return {
    root: plane.status(),
    registry: link.status(),
    dials: dials.status(),
    peers: peers.names(),
    relays: relays.size,
    policyVersion: security.gate.version,
  };
}

/** Lets go of everything at once. Idempotent. */
function closeNow(parts: Parts): void {
  const { runner, plane, dials, security, peers, relays, enrolments, entrance, ports, frontDoor, ssh, published } =
    parts;
  for (const port of Object.values(ports)) port.close();
  frontDoor.close();
  ssh.close();
  runner.stop();
  security.sessions.close();
  published.close();
  plane.stop();
  dials.abortAll('shutdown', 'the root proxy stops');
  relays.abortAll();
  enrolments.abortAll();
  peers.close();
  entrance.close();
  dials.stop();
}

/** Has host:port of each port as other root proxies reach it. They dial the peer port alone. */
function introduction({ id, peer }: ProxyConfig, ports: RunningProxy['ports']): Introduction {
  const peerAddress = peer.advertise ?? withPort(peer.listen, ports.peer);
  const tunnelAddress = withPort(peerAddress, ports.public);
  return { proxy: id, instanceNonce: randomBytes(16).toString('hex'), software: SOFTWARE, peerAddress, tunnelAddress };
}

function withPort(address: string, port: number): string {
  const host = parseHostPort(address)?.host ?? '127.0.0.1';
  return formatHostPort({ host, port });
}

function named(key: string): (error: unknown) => never {
  return (error) => {
    throw new OperatingError(`${key}: ${messageOf(error)}`, { cause: error });
  };
}

/** Opens the configured credentials, joins first where that is due, and keeps them current. */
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
    onNews: hooks.onNews,
  });
  hooks.observe(credentials);
  return credentials;
}

/** Makes every part; nothing listens or connects yet. */
function assemble(context: Context): Parts {
  const { proxy, config, tuning, telemetry, audit, journal, tls, enrolment } = context;
  const { domain } = config;
  const { liveness = LIVENESS, maxTunnels = MAX_TUNNELS, attachTimeoutMs = ATTACH_TIMEOUT_MS, lifetime = {} } = tuning;
  const runner = makeRunner(context);
  const link = new Link(runner);
  const renew: ServicePorts['renew'] = (request) => link.unary(RenewalService.renew, request);
  tls.renewThrough((body) => renew({ body, address: '' }));
  const security = new Security(config, link, tls, audit, telemetry.log);
  const { gate, sessions, revoked } = security;

  const peers = new Peers({ self: proxy, domain, tls, revoked, journal });
  const leaves = new Map<string, Set<Tunnel>>();
  const agentLanes = new AgentLanes();
  const dials = makeDials(context, { gate, sessions, tunnels: leaves, runner, peers, agentLanes });
  const plane = new TunnelPlane(
    { proxy, software: SOFTWARE, liveness, maxTunnels, attachTimeoutMs },
    { runner, agentLanes, leaves, journal, link },
  );
  plane.on('opened', (tunnel) => dials.leavesKnown([tunnel.hello.leaf]));
  plane.on('closed', (tunnel, end) => dials.tunnelClosed(tunnel, end));
  runner.serve(plane);

  const overview = new Overview({ audit, proxy, plane, dials, link, peers, tls });
  const live = new LiveConnections(proxy, dials, peers);
  const trail = new AuditTrail({ proxy, file: config.audit.file, link, peers });
  const guard = { domain, denied: (denied: Denied) => journal.requestDenied(denied) };
  const services = { guard, dials, plane, overview, live, trail, gate, sessions, renew };
  const servers = makeServers(context, services, security);
  const lanes = new Lanes({
    guard,
    dials,
    agentLanes,
    revoked,
    lifetime,
    clientTimeoutMs: config.limits.clientTimeoutMs,
  });
  const recordings = makeRecordings(context);
  const { ssh, site } = makeDoors(context, services, { link, peers, recordings, security });
  const frontDoor = makeFrontDoor(context, dials, security, site);
  const published = makePublished(context, dials, security);

  const { handshakes, laneHandshakes } = handshakeLines(config);
  const entrance = new Entrance({
    domain,
    tls,
    handshakeTimeoutMs: attachTimeoutMs,
    journal,
    servers,
    lanes,
    plane,
    peers,
    frontDoor,
    handshakes,
    laneHandshakes,
  });
  const relays = new Relays(peers, journal);
  const enrolments = new Enrolments(journal);
  const ports = makePorts(context, { entrance, frontDoor, ssh, relays, handshakes, laneHandshakes, enrolments, link });
  const news = new RegistryNews({
    proxy,
    domain,
    tls,
    audit,
    journal,
    enrolment,
    runner,
    link,
    plane,
    dials,
    peers,
    security,
    entrance,
    published,
  });
  return {
    runner,
    link,
    plane,
    dials,
    lanes,
    security,
    recordings,
    peers,
    relays,
    enrolments,
    entrance,
    published,
    news,
    ports,
    frontDoor,
    ssh,
    servers,
  };
}

/** Where arrivals wait for their handshakes. */
interface HandshakeLines {
  readonly handshakes: Handshakes;
  readonly laneHandshakes: Handshakes;
}

function handshakeLines({ limits }: ProxyConfig): HandshakeLines {
  const { handshakesPerSecond = DEFAULT_HANDSHAKES_PER_SECOND } = limits;
  const load = (): ReturnType<typeof loopLoad> | undefined =>
    limits.handshakesPerSecond === undefined ? loopLoad() : undefined;
  return {
    handshakes: new Handshakes(handshakesPerSecond, load()),
    laneHandshakes: new Handshakes(LANE_HANDSHAKES * handshakesPerSecond, load()),
  };
}

function makeDials({ proxy, config, tuning, telemetry, audit, journal }: Context, parts: DialParts): Dials {
  const { maxOpen = MAX_OPEN, dialTimeoutMs = 10_000 } = tuning;
  const quotas = new DialQuotas(config.limits);
  const bounds = {
    defaultTimeoutMs: dialTimeoutMs,
    quotas,
    maxOpen,
    requiredAudit: config.audit.required ? audit : undefined,
  };
  return new Dials(proxy, bounds, parts, telemetry.tracing, journal);
}

function makeRunner({ proxy, config }: Context): ProxyRunner {
  const now = SYSTEM_CLOCK.now();
  const claims = new RootDiscovery(defaultRootConfig(proxy), SYSTEM_RANDOM, now);
  return new ProxyRunner(claims, new RegistryLink(config.registries, SYSTEM_RANDOM, now), SYSTEM_CLOCK);
}

function makeServers(
  { config, tls, tuning, journal }: Context,
  ports: ServicePorts,
  { revoked }: Security,
): Parts['servers'] {
  const base = (port: PortName) => ({
    tls,
    ...(tuning.lifetime === undefined ? {} : { lifetime: tuning.lifetime }),
    admit: (peer: StreamPeer) => revoked.refusal(peer),
    onError: (fault: ServerFault): void => journal.fault(port, fault),
  });
  const publicServer = new GrpcServer({
    ...base('public'),
    endsWithCertificate: (shown) => parseIdentity(shown.uris, config.domain).kind === 'user',
    maxAnswerBytes: MAX_ANSWER_BYTES,
    takesPayload: true,
    services: publicServices(ports),
  });
  const peer = new GrpcServer({
    ...base('peer'),
    maxMessageBytes: MAX_ANSWER_BYTES,
    services: peerServices(ports),
  });
  return { public: publicServer, peer };
}

function makePorts(
  { proxy, config, journal, enrolment }: Context,
  parts: Pick<Parts, 'entrance' | 'frontDoor' | 'ssh' | 'relays' | 'enrolments' | 'link'> & HandshakeLines,
): Parts['ports'] {
  const { entrance, frontDoor, ssh, relays, handshakes, laneHandshakes, enrolments, link } = parts;
  const gate = new Gate(MAX_WAITING);
  const refused: PublicPortParts['refused'] = (source, cause, detail) => journal.arrivalRefused(source, cause, detail);
  const { handshakesPerSecond = DEFAULT_HANDSHAKES_PER_SECOND } = config.limits;
  const publicPort = new PublicPort({
    clientTimeoutMs: config.limits.clientTimeoutMs,
    gate,
    balancers: config.balancers,
    entrance,
    http: frontDoor,
    ssh,
    relays,
    handshakes,
    laneHandshakes,
    httpHandshakes: new Handshakes(HTTP_HANDSHAKES * handshakesPerSecond),
    enrolments,
    enrolmentAddresses: () => enrolment.list(),
    proxy,
    domain: config.domain,
    isMember: (peer) => link.view()?.member(peer) !== undefined,
    refused,
  });
  const peer = new Port({
    key: 'peer.listen',
    gate,
    balancers: [],
    onArrival: (arrival) => void entrance.enter(arrival, 'peer'),
    refused: (source, cause, detail) => journal.arrivalRefused(source, cause, detail, 'peer'),
  });
  return { public: publicPort, peer };
}

function makeFrontDoor(
  { tuning, journal, tls }: Context,
  dials: Dials,
  { sessions, certificate }: Security,
  site: Site,
): FrontDoorServer {
  const door = new FrontDoor({ dials, sessions, journal });
  const { graceMs } = tuning.lifetime ?? {};
  return new FrontDoorServer({
    tls,
    ...(graceMs === undefined ? {} : { graceMs }),
    onConnect: (request) => void door.serve(request),
    onRefused: (source, cause, detail) => journal.turnedAway(source, cause, detail),
    site,
    certificate,
  });
}

function makePublished({ config, telemetry: { log } }: Context, dials: Dials, { sessions }: Security): PublishedPorts {
  return new PublishedPorts({
    host: hostOf(config.listen),
    clientTimeoutMs: config.limits.clientTimeoutMs,
    balancers: config.balancers,
    dials,
    sessions,
    refused: (source, cause, detail) => log.debug(EVENT.handshakeFailed, { source, cause, detail }),
    opened: ({ at, user, ...to }) => log.info(EVENT.publishOpened, { at, user, to: addressOf(to) }),
    failed: ({ at }, detail) => log.error(EVENT.publishFailed, { at, detail }),
  });
}

function makeRecordings({ proxy, config, telemetry, journal }: Context): Recordings {
  const { identity, recordings } = config;
  const folder = recordings.dir ?? join(identity.dir, 'recordings');
  const onProblem = (detail: string): void => telemetry.log.error(EVENT.recordingFailed, { detail });
  const onRemoved = journal.recordingRemoved.bind(journal, proxy);
  return new Recordings({ folder, maxBytes: recordings.maxBytes, onProblem, onRemoved });
}

/** For browsers and for plain SSH clients: both have this root proxy log in at nodes. */
function makeDoors(
  { proxy, config, journal, audit }: Context,
  services: ServicePorts,
  parts: Pick<Parts, 'link' | 'peers' | 'recordings' | 'security'>,
): { readonly ssh: SshGateway; readonly site: Site } {
  const { dials, sessions, gate } = services;
  const { link, peers, recordings } = parts;
  const { ssh: logins, browsers } = parts.security;
  const signIn = new SignIn({ proxy, logIn: (request) => link.unary(RegistryService.logIn, request) });
  const nodes = new NodeSsh({ dials, logins, gate, recordings, audit });
  const refused: PublicPortParts['refused'] = (...why) => journal.arrivalRefused(...why);
  const { clientTimeoutMs } = config.limits;
  const ssh = new SshGateway({ proxy, link, sessions, signIn, nodes, audit, refused, clientTimeoutMs });
  const onFault = (where: string, cause: unknown): void => journal.fault('public', { kind: 'handler', where, cause });
  const site = new Site({
    apps: new Apps({ browsers, dials, sessions, gate, onFault }),
    browsers,
    proxy,
    sessions,
    isAdmin: (user) => gate.isAdmin(user),
    signIn,
    calls: new Calls({
      domain: config.domain,
      methods: publicServices(services),
      administer: (request) => link.unary(RegistryService.administer, request),
    }),
    elsewhere: new Elsewhere(peers),
    terminals: new Terminals(proxy, nodes, gate),
    files: new FilesPage({ logins: new FileLogins(nodes), onMove: (...move) => journal.fileMoved(...move) }),
    // The file that runs, also after another one has taken its place.
    program: new Program(isSea() ? '/proc/self/exe' : undefined),
    recordings: new RecordingsPage({ recordings, gate, onOpened: (...who) => journal.recordingOpened(...who) }),
    onFault,
  });
  return { ssh, site };
}

/**
 * Leaves in order: announced first, closed last.
 *
 * 1. No new users, no new agents. 2. Connections that can go on elsewhere do. 3. The registry marks us
 * draining, agents are told and claim their replacements. 4. Connections of users whose end is here finish, until the
 * deadline. 5. GOODBYE, and our records are removed.
 */
async function drainAndStop(
  parts: Parts,
  { id, domain, drain }: Pick<ProxyConfig, 'id' | 'domain' | 'drain'>,
  telemetry: Telemetry,
): Promise<void> {
  const { link, news, plane, dials, lanes, relays, ports, published, frontDoor, servers } = parts;
  const openConnections = dials.openConnections;
  const span = telemetry.tracing.startSpan(SPAN.drain, {
    attributes: { [ATTRIBUTE.openConnections]: openConnections },
  });
  telemetry.log.info(EVENT.drainStarted, { ...drain, tunnels: plane.size, openConnections });
  ports.public.close();
  published.close();
  frontDoor.close();
  servers.public.retire((peer) => !isAgent(peer, domain), 'the root proxy is leaving; dial another one');
  lanes.leave();
  const deadline = performance.now() + drain.deadlineMs;
  const stopped = new AbortController();
  const left = Promise.race([plane.drain(drain.spreadMs, drain.deadlineMs), noneIsLeft(id, link, stopped.signal)]);
  const relayed = withDeadline(relays.idle(), Math.min(RELAYS_MS, drain.deadlineMs)).then(() => relays.abortAll());
  const delivered = dials.idle().then(() => socketsDelivered(deadline - performance.now()));
  await withDeadline(Promise.all([left, delivered, relayed]), drain.deadlineMs);
  stopped.abort();
  const cut = dials.openConnections;
  dials.abortAll('drain-deadline', 'the root proxy stops and the time to finish is over');
  plane.stop();
  await withDeadline(Promise.all([dials.idle(), news.leave(LEAVE_MS)]), LEAVE_MS);
  telemetry.log.info(EVENT.drainFinished, { cutConnections: cut });
  span.end();
}

/** Resolves when every root proxy stops, so that agents have none to go to and are not waited for. */
async function noneIsLeft(self: string, link: Parts['link'], signal: AbortSignal): Promise<void> {
  const others = (): boolean =>
    link
      .view()
      ?.members()
      .some(({ record }) => record.id !== self && record.state === 'ready') !== false;
  while (!signal.aborted && others()) await delay(LOOK_MS, undefined, { signal }).catch(() => undefined);
}

async function withDeadline(work: Promise<unknown>, deadlineMs: number): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>();
  const timer = setTimeout(resolve, deadlineMs);
  await Promise.race([work, promise]);
  clearTimeout(timer);
}
