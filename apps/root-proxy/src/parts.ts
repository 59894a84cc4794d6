import { join } from 'node:path';
import { isSea } from 'node:sea';
import { defaultRootConfig, ProxyRunner, RegistryLink, RootDiscovery } from '@xylem/control';
import type { LivenessConfig } from '@xylem/control';
import type { AuditLog } from '@xylem/trust/audit';
import { parseIdentity } from '@xylem/trust/pki';
import type { ServiceCredentials } from '@xylem/trust/pki';
import { addressOf, Gate } from '@xylem/base';
import type { ProxyId } from '@xylem/base';
import { GrpcServer } from '@xylem/grpc';
import type { LifetimeOptions, ServerFault } from '@xylem/grpc';
import type { StreamPeer } from '@xylem/connection';
import { EVENT, SYSTEM_CLOCK, SYSTEM_RANDOM } from '@xylem/service';
import type { Telemetry } from '@xylem/service';
import { MAX_ANSWER_BYTES, RenewalService } from '@xylem/wire';
import { RegistryService } from '@xylem/wire/registry';
import { AuditTrail } from './audit-trail.ts';
import { SOFTWARE } from './config.ts';
import type { ProxyConfig } from './config.ts';
import { Apps } from './apps/apps.ts';
import { Dials } from './dials/dials.ts';
import type { DialParts } from './dials/dials.ts';
import { DialQuotas } from './dials/quotas.ts';
import { Entrance } from './entrance.ts';
import type { PortName } from './entrance.ts';
import { FrontDoor } from './front-door/door.ts';
import { FrontDoorServer } from './front-door/server.ts';
import type { Denied } from './handlers/roles.ts';
import { peerServices, publicServices } from './handlers/services.ts';
import type { ServicePorts } from './handlers/services.ts';
import { Journal } from './journal.ts';
import { Lanes } from './lanes.ts';
import { LiveConnections } from './live-connections.ts';
import { Overview } from './overview.ts';
import { Peers } from './peers/peers.ts';
import { PublicPort } from './public-port.ts';
import type { PublicPortParts } from './public-port.ts';
import { PublishedPorts } from './published/ports.ts';
import { Link } from './registry/link.ts';
import { RegistryNews } from './registry/news.ts';
import type { EnrolmentAddresses } from './registry/enrolment-addresses.ts';
import { Enrolments } from './relay/enrolments.ts';
import { DEFAULT_HANDSHAKES_PER_SECOND, Handshakes, loopLoad } from './relay/handshakes.ts';
import { Relays } from './relay/relays.ts';
import { Recordings } from './recordings/recordings.ts';
import { Security } from './security/security.ts';
import { SshGateway } from './ssh/gateway.ts';
import { NodeSsh } from './ssh/node-ssh.ts';
import { hostOf } from './sockets/listen.ts';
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
  readonly entrance: Entrance;
  readonly published: PublishedPorts;
  readonly news: RegistryNews;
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

/** Makes every part; nothing listens or connects yet. */
export function assemble(
  proxy: ProxyId,
  config: ProxyConfig,
  tuning: Tuning,
  { telemetry, audit, enrolment }: Reporting,
  tls: ServiceCredentials,
): Parts {
  const journal = new Journal(telemetry, audit);
  const context: Context = { proxy, config, tuning, telemetry, audit, journal, tls, enrolment };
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
    { runner, dials, agentLanes, leaves, journal, link },
  );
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

  const lines = handshakeLines(config);
  const serving = { servers, lanes, plane, peers, frontDoor };
  const entrance = new Entrance({ domain, tls, handshakeTimeoutMs: attachTimeoutMs, journal, ...serving, ...lines });
  const relays = new Relays(peers, journal);
  const enrolments = new Enrolments(journal);
  const ports = makePorts(context, { entrance, frontDoor, ssh, relays, ...lines, enrolments, link });
  const hearing = { runner, link, plane, dials, peers, security, entrance, published };
  const news = new RegistryNews({ ...context, domain, ...hearing });
  return { ...hearing, ...serving, news, relays, enrolments, ports, ssh, recordings };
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
