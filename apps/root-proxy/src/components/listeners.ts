/** Builds the listeners and protocol servers that accept client connections. No port is bound here. */
import { formatTarget, PreAuthLimiter } from '@xylem/base';
import { parseIdentity } from '@xylem/pki';
import { EVENT } from '@xylem/service';
import { GrpcServer } from '@xylem/grpc';
import type { ServerFault } from '@xylem/grpc';
import type { StreamPeer } from '@xylem/connection';
import { MAX_ANSWER_BYTES } from '@xylem/wire';
import type { DialRouter } from '../routing/router.ts';
import { MtlsAcceptor } from '../listener/mtls-acceptor.ts';
import type { PortName } from '../listener/mtls-acceptor.ts';
import { ConnectHandler } from '../http/connect/handler.ts';
import { createRedirector } from '../http/redirect.ts';
import { ProxyHttpServer } from '../http/server.ts';
import { ProxyLaneServer } from '../rpc/lane-server.ts';
import { PublicPortDemux } from '../listener/demux.ts';
import type { PublicPortDemuxDeps } from '../listener/demux.ts';
import { PublishedPorts } from '../published/ports.ts';
import { EnrolmentRelay } from '../peers/enrolment-relay.ts';
import { HandshakeLimiter } from '../net/handshake-limiter.ts';
import { PeerRelays } from '../peers/relays.ts';
import type { ProxyAuthState } from '../auth/auth-state.ts';
import { ForwardedForResolver } from '../net/forwarded-for.ts';
import { extractHost } from '@xylem/proxy/net/clients';
import { TcpListener } from '../net/tcp-listener.ts';
import type { BuildContext } from './context.ts';
import type { TunnelCore } from './tunnel-core.ts';
import type { ProxyServices } from './services.ts';
import type { Gateway } from '@xylem/proxy/feature';
import { Uplink } from '../site-proxy/uplink.ts';

export interface Listeners {
  readonly ports: { readonly public: PublicPortDemux; readonly peer: TcpListener };
  readonly acceptor: MtlsAcceptor;
  readonly servers: Readonly<Record<PortName, GrpcServer>>;
  readonly lanes: ProxyLaneServer;
  readonly frontDoor: ProxyHttpServer;
  readonly gateway: Gateway | undefined;
  readonly relays: PeerRelays;
  readonly uplink: Uplink | undefined;
  readonly enrolments: EnrolmentRelay;
  readonly published: PublishedPorts;
}

/** Twice the size limit for a user's request, because a root proxy may add fields when it forwards a request. */
const MAX_PEER_REQUEST_BYTES = 256 * 1_024;
/** Maximum number of unauthenticated connections. Each uses a file descriptor. */
const MAX_UNAUTHENTICATED = 4_096;

export function buildListeners(context: BuildContext, core: TunnelCore, services: ProxyServices): Listeners {
  const { config, recorder, tls } = context;
  const { attachTimeoutMs, lifetime } = context.tuning;
  const { security, peers, lanePool, dials, tunnelServer } = core;
  const { clientTimeoutMs } = config.limits;
  const servers = makeServers(context, services.methods, security);
  const { guard, features } = services;
  const lanes = new ProxyLaneServer({
    guard,
    dials,
    lanePool,
    peers,
    revoked: security.revoked,
    lifetime,
    clientTimeoutMs,
  });
  const frontDoor = makeHttpServer(context, core, services);
  const handshakes = new HandshakeLimiter(config.limits.handshakesPerSecond);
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
    handshakes,
    findSite: config.siteProxy && (() => core.link.site),
  });
  const relays = new PeerRelays(peers, recorder);
  const enrolments = new EnrolmentRelay(recorder);
  const uplink = config.siteProxy && new Uplink(config.siteProxy.root, recorder, context.transport?.locator);
  const [gateway] = uplink === undefined ? features.flatMap((feature) => feature.gateway ?? []) : [];
  const behindPorts = {
    acceptor,
    frontDoor,
    gateway,
    relays,
    uplink,
    enrolments,
    published: makePublished(context, dials, security),
  };
  const redirect = createRedirector({
    publicAddress: () => security.browsers.page,
    keyAuthorizations: () => security.certificate.keyAuthorizations,
  });
  const ports = makePorts(context, { ...behindPorts, handshakes, redirect }, core);
  return { ...behindPorts, ports, servers, lanes };
}

function makeServers(
  { config, tls, tuning, recorder }: BuildContext,
  methods: ProxyServices['methods'],
  { revoked }: ProxyAuthState,
): Listeners['servers'] {
  const base = (port: PortName) => ({
    tls,
    lifetime: tuning.lifetime,
    admit: (peer: StreamPeer) => revoked.refusal(peer),
    onError: (fault: ServerFault): void => recorder.fault(port, fault),
  });
  const publicServer = new GrpcServer({
    ...base('public'),
    endsWithCertificate: (certificate) => 'user' in parseIdentity(certificate.uris, config.domain),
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

function makePorts(
  { proxy, config, recorder, enrolment }: BuildContext,
  components: Pick<
    Listeners,
    'acceptor' | 'frontDoor' | 'gateway' | 'relays' | 'uplink' | 'enrolments' | 'published'
  > & {
    readonly handshakes: HandshakeLimiter;
    readonly redirect: PublicPortDemuxDeps['redirect'];
  },
  { link, security }: TunnelCore,
): Listeners['ports'] {
  const { frontDoor, ...behind } = components;
  const limiter = new PreAuthLimiter(MAX_UNAUTHENTICATED);
  const refused: PublicPortDemuxDeps['refused'] = (source, cause, detail) =>
    recorder.connectionRejected(source, cause, detail);
  const publicPort = new PublicPortDemux({
    clientTimeoutMs: config.limits.clientTimeoutMs,
    limiter,
    balancers: config.balancers,
    ...behind,
    http: frontDoor,
    enrolmentAddresses: () => enrolment.list(),
    proxy,
    domain: config.domain,
    isMember: (peer) => link.view()?.member(peer) !== undefined,
    isOnHold: () => security.isOnHold,
    firstUpdate: security.firstUpdate.promise,
    refused,
  });
  const peer = new TcpListener({
    key: 'peer.listen',
    limiter,
    balancers: [],
    onArrival: (arrival) => void behind.acceptor.accept(arrival, 'peer'),
    refused: (source, cause, detail) => recorder.connectionRejected(source, cause, detail, 'peer'),
  });
  return { public: publicPort, peer };
}

function makeHttpServer(
  { config, tuning, recorder, tls, telemetry }: BuildContext,
  { dials, runner, security }: TunnelCore,
  { site, apps }: ProxyServices,
): ProxyHttpServer {
  const { sessions, certificate, authorizer } = security;
  const connectHandler = new ConnectHandler({ dials, sessions, recorder });
  const { graceMs } = tuning.lifetime;
  return new ProxyHttpServer({
    tls,
    ...(graceMs === undefined ? {} : { graceMs }),
    onConnect: (request) => void (config.siteProxy ? request.socket.destroy() : connectHandler.serve(request)),
    onRefused: (source, cause, detail) => recorder.httpRejected(source, cause, detail),
    forwardedFor: new ForwardedForResolver(config.http.balancers, (source, detail) =>
      telemetry.log.warn(EVENT.forwardedForIgnored, { source, detail }),
    ),
    site,
    apps,
    hasSiteProxy: (host) => {
      const target = authorizer.served.findApp(host)?.app ?? authorizer.served.published.get(host);
      return target !== undefined && (runner.siteLists.get(target.leaf)?.proxies.length ?? 0) > 0;
    },
    certificate,
  });
}

function makePublished(
  { config, telemetry: { log } }: BuildContext,
  dials: DialRouter,
  { sessions }: ProxyAuthState,
): PublishedPorts {
  return new PublishedPorts({
    opensNoPorts: config.drill === true || config.siteProxy !== undefined,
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
