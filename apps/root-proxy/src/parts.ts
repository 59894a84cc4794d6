import { join } from 'node:path';
import { isSea } from 'node:sea';
import type { Duplex } from 'node:stream';
import { defaultRootConfig, ProxyRunner, RegistryLink, RootDiscovery } from '@xylem/control';
import type { AuditLog, IdentityKeeper } from '@xylem/trust';
import type { ProxyId } from '@xylem/base';
import type { LivenessConfig } from '@xylem/control';
import { GrpcServer } from '@xylem/grpc';
import type { LifetimeOptions, ServerFault, StreamPeer } from '@xylem/grpc';
import { parseIdentity } from '@xylem/trust';
import { EVENT, SYSTEM_CLOCK, SYSTEM_RANDOM } from '@xylem/service';
import type { Telemetry } from '@xylem/service';
import { MAX_ANSWER_BYTES } from '@xylem/wire';
import { Gate } from '@xylem/base';
import { RenewalService } from '@xylem/wire';
import { RegistryService } from '@xylem/wire/registry';
import { AuditTrail } from './audit-trail.ts';
import { SOFTWARE } from './config.ts';
import type { ProxyConfig } from './config.ts';
import { Apps } from './apps/apps.ts';
import { Dials } from './dials/dials.ts';
import type { DialParts } from './dials/dials.ts';
import { DialQuotas } from './dials/quotas.ts';
import { FrontDoor } from './front-door/door.ts';
import { PageCertificate } from './front-door/page-certificate.ts';
import { FrontDoorServer } from './front-door/server.ts';
import { isAgent } from './handlers/authority.ts';
import type { Denied } from './handlers/authority.ts';
import { peerServices, publicServices } from './handlers/services.ts';
import type { ServicePorts } from './handlers/services.ts';
import { Journal } from './journal.ts';
import { Lanes } from './lanes.ts';
import { LiveConnections } from './live-connections.ts';
import { Overview } from './overview.ts';
import { Peers } from './peers/peers.ts';
import { PublicPort } from './public-port.ts';
import type { PublicPortParts } from './public-port.ts';
import { Link } from './registry/link.ts';
import type { EnrolmentAddresses } from './registry/enrolment-addresses.ts';
import { TunnelConnections } from './relay/connections.ts';
import { Enrolments } from './relay/enrolments.ts';
import { DEFAULT_HANDSHAKES_PER_SECOND, Handshakes, loopLoad } from './relay/handshakes.ts';
import { RelayedAgents } from './relay/inbound.ts';
import { Relays } from './relay/relays.ts';
import { Recordings } from './recordings/recordings.ts';
import { Revoked } from './security/revoked.ts';
import { Security } from './security/security.ts';
import { SshGateway } from './ssh/gateway.ts';
import { NodeSsh } from './ssh/node-ssh.ts';
import { Port } from './sockets/port.ts';
import { Calls } from './web/calls.ts';
import { Elsewhere } from './web/elsewhere.ts';
import { FileLogins } from './web/files/file-logins.ts';
import { FilesPage } from './web/files/files-page.ts';
import { Program } from './web/program.ts';
import { RecordingsPage } from './web/recordings-page.ts';
import { SignIn } from './web/sign-in.ts';
import { Site } from './web/site.ts';
import { Terminals } from './web/terminals/terminals.ts';
import { TunnelPlane } from './tunnels/plane.ts';
import { AgentLanes } from './tunnels/agent-lanes.ts';
import type { Tunnel } from './tunnels/tunnel.ts';

/** What tests set, and a configuration does not. */
export interface Tuning {
  readonly liveness?: LivenessConfig;
  /** Default 10_000. */
  readonly dialTimeoutMs?: number;
  /** Default 20_000: about 170 KB each. */
  readonly maxTunnels?: number;
  /** Default 20_000: each may hold some 3 MiB in queues and windows when both its ends stop reading. */
  readonly maxOpen?: number;
  /** Accept to attach. Default 15_000: TLS handshake, HTTP/2 settings and hello have 5 to 10 s each of their own. */
  readonly attachTimeoutMs?: number;
  /** Of connections, beyond the certificates they were made with. */
  readonly lifetime?: LifetimeOptions;
}

/** Everything that runs in a root proxy, wired. */
export interface Parts {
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
  readonly connections: TunnelConnections;
  readonly ports: { readonly public: PublicPort; readonly peer: Port };
  readonly frontDoor: FrontDoorServer;
  readonly ssh: SshGateway;
  readonly servers: { readonly public: GrpcServer; readonly peer: GrpcServer };
}

/** Where a root proxy says what happens. */
export interface Reporting {
  readonly telemetry: Telemetry;
  readonly audit: AuditLog;
  readonly enrolment: EnrolmentAddresses;
}

interface Context {
  readonly proxy: ProxyId;
  readonly config: ProxyConfig;
  readonly tuning: Tuning;
  readonly telemetry: Telemetry;
  readonly audit: AuditLog;
  readonly journal: Journal;
  readonly tls: IdentityKeeper;
  readonly enrolment: EnrolmentAddresses;
}

/** PING interval and patience, stated in every welcome. */
const LIVENESS: LivenessConfig = { intervalMs: 5_000, deadAfterMs: 10_000 };
const ATTACH_TIMEOUT_MS = 15_000;
const MAX_TUNNELS = 20_000;
const MAX_OPEN = 20_000;
/** Connections without a proven identity. Each takes a descriptor. */
const MAX_WAITING = 4_096;
/** For each handshake of gRPC. Two thirds of the work, and no attach behind it. */
const HTTP_HANDSHAKES = 2;
/** A user waits for each of them, and quotas of dials bound them. */
const LANE_HANDSHAKES = 4;

/** Makes every part; nothing listens or connects yet. */
export function assemble(
  proxy: ProxyId,
  config: ProxyConfig,
  tuning: Tuning,
  { telemetry, audit, enrolment }: Reporting,
  tls: IdentityKeeper,
): Parts {
  const context: Context = {
    proxy,
    config,
    tuning,
    telemetry,
    audit,
    journal: new Journal(telemetry, audit),
    tls,
    enrolment,
  };
  const revoked = new Revoked(proxy, config.domain, audit, {
    cutSessions: (matches, detail) =>
      Object.values(servers).reduce((total, server) => total + server.cut(matches, detail), 0),
    cutDials: (of, name, detail) => dials.cutAll(of, name, detail),
    cutPeer: (name, detail) => peers.cut(name, detail),
  });
  const { domain, listen, balancers } = config;
  const { journal } = context;
  const peers: Peers = new Peers({ self: proxy, domain, tls, revoked, journal });
  const late = { link: () => link, dials: () => dials, plane: () => plane };
  const certificate = makeCertificate(context);
  const security = new Security({ proxy, domain, listen, balancers, tls, telemetry, revoked, certificate, ...late });
  const { gate, sessions, leafPolicies } = security;
  const leaves = new Map<string, Set<Tunnel>>();
  const agentLanes = new AgentLanes();
  const runner = makeRunner(context);
  const dials: Dials = makeDials(context, { gate, sessions, tunnels: leaves, runner, peers, agentLanes });
  const { liveness = LIVENESS, maxTunnels = MAX_TUNNELS } = tuning;
  const plane: TunnelPlane = new TunnelPlane(
    { proxy, software: SOFTWARE, liveness, maxTunnels },
    { runner, dials, agentLanes, leaves, leafPolicies, journal, registry: late.link },
  );
  runner.serve(plane);
  const link: Link = new Link({ domain, tls, runner, plane, dials, peers, security, enrolment, journal });
  const connections = new TunnelConnections(tuning.attachTimeoutMs ?? ATTACH_TIMEOUT_MS, journal);
  const relays = new Relays(peers, journal);
  const enrolments = new Enrolments(journal);
  const overview = new Overview({ proxy, plane, dials, link, peers, tls, security });
  const lines = handshakeLines(config);
  const live = new LiveConnections(proxy, dials, peers);
  const trail = new AuditTrail({ proxy, file: config.audit.file, link, peers });
  const relayed = new RelayedAgents({ server: () => servers.public, connections, ...lines, journal });
  const guard = { domain, denied: (denied: Denied) => journal.requestDenied(denied) };
  tls.renewThrough((body) => link.unary(RenewalService.renew, { body, address: '' }));
  const renew: ServicePorts['renew'] = (request) => link.unary(RenewalService.renew, request);
  const services = { guard, dials, plane, connections, overview, live, trail, gate, sessions, renew };
  const browser = (stream: Duplex, source: string): void => frontDoor.take(stream, source);
  const lanes = new Lanes({ guard, dials, agentLanes, connections, relayed, browser });
  const servers = makeServers(context, services, lanes, revoked);
  const recordings = makeRecordings(context);
  const { ssh, site } = makeDoors(context, services, { link, peers, recordings, security });
  const frontDoor: FrontDoorServer = makeFrontDoor(context, dials, security, { site, certificate });
  const ports = makePorts(context, { servers, frontDoor, ssh, connections, relays, ...lines, enrolments, link });
  const carrying = { dials, lanes, peers, relays, connections, recordings };
  return { runner, link, plane, security, enrolments, ports, frontDoor, ssh, servers, ...carrying };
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
  lanes: Lanes,
  revoked: Revoked,
): Parts['servers'] {
  const { connections } = ports;
  const base = (plane: keyof Parts['servers']) => ({
    tls,
    ...(tuning.lifetime === undefined ? {} : { lifetime: tuning.lifetime }),
    admit: (peer: StreamPeer) => {
      if (!isAgent(peer, config.domain)) connections.notAnAgent(peer.address);
      return revoked.refusal(peer);
    },
    onError: (fault: ServerFault): void => journal.fault(plane, fault),
    onLane: lanes.serve,
  });
  const publicServer = new GrpcServer({
    ...base('public'),
    endsWithCertificate: (shown) => parseIdentity(shown.uris, config.domain).kind === 'user',
    maxAnswerBytes: MAX_ANSWER_BYTES,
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
  parts: Pick<Parts, 'servers' | 'frontDoor' | 'ssh' | 'connections' | 'relays' | 'enrolments' | 'link'> &
    HandshakeLines,
): Parts['ports'] {
  const { servers, frontDoor, ssh, connections, relays, handshakes, laneHandshakes, enrolments, link } = parts;
  const gate = new Gate(MAX_WAITING);
  const refused: PublicPortParts['refused'] = (source, cause, detail) => journal.arrivalRefused(source, cause, detail);
  const { handshakesPerSecond = DEFAULT_HANDSHAKES_PER_SECOND } = config.limits;
  const publicPort = new PublicPort({
    gate,
    balancers: config.balancers,
    grpc: servers.public,
    connections,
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
    onArrival: ({ socket, source, leave }) =>
      servers.peer.inject(socket, connections.addDirect(socket, source, leave).label),
    refused,
  });
  return { public: publicPort, peer };
}

function makeFrontDoor(
  { tuning, journal, tls }: Context,
  dials: Dials,
  { sessions }: Security,
  parts: { readonly site: Site; readonly certificate: PageCertificate },
): FrontDoorServer {
  const door = new FrontDoor({ dials, sessions, journal });
  const { graceMs } = tuning.lifetime ?? {};
  return new FrontDoorServer({
    tls,
    ...(graceMs === undefined ? {} : { graceMs }),
    onConnect: (request) => void door.serve(request),
    onRefused: (source, cause, detail) => journal.turnedAway(source, cause, detail),
    ...parts,
  });
}

function makeCertificate({ config: { domain, web }, telemetry: { log } }: Context): PageCertificate {
  const { cert, key } = web;
  const files = cert === undefined || key === undefined ? undefined : { cert, key };
  const onProblem = (detail: string): void => log.error(EVENT.pageCertificateFailed, { detail });
  return new PageCertificate({ files, domain, onProblem });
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
  { proxy, config, journal }: Context,
  services: ServicePorts,
  parts: Pick<Parts, 'link' | 'peers' | 'recordings' | 'security'>,
): { readonly ssh: SshGateway; readonly site: Site } {
  const { dials, sessions, gate } = services;
  const { link, peers, recordings } = parts;
  const { ssh: logins, browsers } = parts.security;
  const signIn = new SignIn({ proxy, logIn: (request) => link.unary(RegistryService.logIn, request) });
  const nodes = new NodeSsh({ dials, logins, gate, recordings });
  const refused: PublicPortParts['refused'] = (...why) => journal.arrivalRefused(...why);
  const ssh = new SshGateway({ proxy, link, sessions, signIn, nodes, refused });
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
