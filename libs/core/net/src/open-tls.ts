import { lookup } from 'node:dns/promises';
import { connect, isIP } from 'node:net';
import type { Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { errorMessage } from '@xylem/base';
import {
  toConnectError,
  ConnectError,
  connectTimeoutError,
  lateHelloError,
  serverClosedError,
} from './connect-error.ts';
import type { ConnectReason } from './connect-error.ts';
import { systemResolver } from './dns/resolve.ts';
import { hedge } from './hedge.ts';
import type { HedgePlan } from './hedge.ts';
import { KnownAddresses } from './known-addresses.ts';
import { packetLossError, PathProbes, probePacketLoss } from './path-mtu.ts';
import type { PathDial } from './path-mtu.ts';
import type { Preconnector } from './preconnector.ts';
import { raceConnections } from './race-connections.ts';
import { SilentEndpoints } from './silent-endpoints.ts';
import { formatHostPort, readHostPort } from './host-port.ts';
import type { HostPort } from './host-port.ts';
import { ProxyRefusedError } from './http-proxy.ts';
import type { HttpProxy, ProxyEndpoint } from './http-proxy.ts';
import { WebSocketConnectError } from './transport-selector.ts';
import type { TransportDial, TransportSelector } from './transport-selector.ts';
import { installTrustedCas } from './trusted-cas.ts';
import { dialWebSocket } from './websocket/dial.ts';
import { WebSocketBlockedError } from './websocket/upgrade.ts';
import { DialProgress } from './dial-progress.ts';

export interface TlsDialOptions {
  /**
   * One or more addresses (host:port), tried in order. An unresponsive address does not block the next one. Later dials
   * in this process try unresponsive addresses last.
   */
  readonly address: string | readonly string[];
  /** HTTP proxy to connect through. The proxy then resolves the host names. */
  readonly proxy?: HttpProxy | undefined;
  /** Chooses between direct TLS and a WebSocket, which only root proxies accept. Without it, the dial is direct. */
  readonly transport?: TransportSelector | undefined;
  /** Set if the handshake presents a single-use ticket. The first attempt to reach the server consumes the ticket. */
  readonly isSingleUse?: boolean;
  /**
   * Resolves a host name to addresses, in the order to try them. Defaults to getaddrinfo for a single address, and for
   * several to `systemResolver`, with which one name cannot stall the next.
   */
  readonly resolve?: (host: string, signal: AbortSignal) => Promise<readonly string[]>;
  /** Set for a further connection to a server that is already connected. See `KnownAddresses`. */
  readonly usesKnownAddress?: boolean;
  /** Overall timeout for DNS, TCP and TLS across all addresses. Default 5 s. */
  readonly timeoutMs?: number | undefined;
  /** Delay before the next address is tried in parallel, in case the server is frozen. Default 1 s. */
  readonly silentMs?: number | undefined;
  /** Repeats a slow attempt at the same address, in case a load balancer has sent it to another region. */
  readonly hedge?: HedgePlan | undefined;
  /** Called with each address (host:port) whose handshake succeeded, and the duration of the successful attempt. */
  readonly onConnected?: (address: string, handshakeMs: number) => void;
  /**
   * Records the address at which this dial succeeds. A single-use dial also uses a TCP connection that the preconnector
   * opened in advance.
   */
  readonly preconnector?: Preconnector | undefined;
  /**
   * How long to wait, beyond `timeoutMs`, for the path MTU probes that diagnose a stalled handshake. A result that
   * arrives later is used for the next failed dial. By default, the dial waits for the probes, which take about 2 s.
   */
  readonly probeWaitMs?: number;
  readonly signal?: AbortSignal;
}

/** Starts TLS on a connected socket. `host` is the configured host name, not the resolved address. */
export type StartTls<Started extends Socket> = (tcp: Socket, host: string) => Started;

/** TCP keepalive settings that detect a dead peer host after about 70 s, whatever the application protocol. */
export const TCP_KEEPALIVE = { keepAlive: true, keepAliveInitialDelay: 60_000 } as const;

const TIMEOUT_MS = 5_000;
const SILENT_MS = 1_000;
/**
 * A non-TLS response after this long is reported as a timeout, because a root proxy sends an SSH banner if no
 * ClientHello arrives within 3 s.
 */
const LATE_HELLO_MS = 2_500;
/** System error codes that mean that no server was reached. */
const NOT_REACHED: ReadonlySet<unknown> = new Set([
  'ECONNREFUSED',
  'EHOSTUNREACH',
  'ENETUNREACH',
  'EADDRNOTAVAIL',
  'EAFNOSUPPORT',
]);
/**
 * The failures that occur when the ClientHello never reaches the server. `not-tls` is included because a root proxy
 * sends an SSH banner to a silent client.
 */
const STALLED: ReadonlySet<ConnectReason> = new Set(['timeout', 'server-closed', 'not-tls']);
const LOOPBACK = /^(?:127\.|::1$)/;

/** How long it took to open each socket, from the start of its own attempt. */
const handshakeDurations = new WeakMap<Socket, number>();
const pathProbes = new PathProbes();
const knownAddresses = new KnownAddresses();
const silentAddresses = new SilentEndpoints<HostPort>(formatHostPort);
/** Remembers unresponsive IP addresses, so that a host name's other addresses are tried first. */
const silentRoutes = new SilentEndpoints<Route>(({ at }) => formatHostPort(at));

/**
 * Opens one TLS connection to the first address that answers. Rejects with a ConnectError.
 *
 * @param verify Checks a server that TLS itself does not verify. If it throws, the attempt counts as a failed handshake.
 */
export async function openTls<Started extends Socket>(
  options: TlsDialOptions,
  startTls: StartTls<Started>,
  verify?: (socket: Started) => void,
): Promise<Started> {
  const given = [options.address].flat();
  const redirect = options.transport?.redirect(given);
  const { proxy, timeoutMs = TIMEOUT_MS, silentMs = SILENT_MS } = { ...options, ...redirect };
  const addresses = (redirect?.address ?? given).map(readHostPort);
  const locator = proxy === undefined ? options.transport?.locator : undefined;
  let answered: string | undefined;
  const done = new AbortController();
  const deadline = setTimeout(() => done.abort(), timeoutMs);
  const signal = options.signal === undefined ? done.signal : AbortSignal.any([done.signal, options.signal]);
  // The endpoints of an HTTP proxy keep their order, because the later ones are less secure.
  const routeMemory = proxy === undefined ? silentRoutes : undefined;
  const { preconnector } = options;
  const preconnected = options.isSingleUse === true ? preconnector : undefined;
  const reached: Route[] = [];
  const dialProgress = new DialProgress(silentMs);
  const { graceMs } = dialProgress;
  try {
    const dialAddress = async (named: HostPort): Promise<Started> => {
      const { resolve: lookUp = addresses.length > 1 ? systemResolver : getaddrinfo } = options;
      const locate = locator?.wrap(lookUp, named.port) ?? lookUp;
      const resolve = options.usesKnownAddress === true ? knownAddresses.wrap(locate) : locate;
      const hosts = await resolveHost(proxy ?? named, resolve, signal);
      const routes = (proxy?.endpoints ?? [undefined]).flatMap((endpoint) =>
        (preconnected?.order(hosts) ?? hosts).map((host): Route => {
          const via = proxy && endpoint && { proxy, endpoint, authenticate: !endpoint.fallback };
          return { at: { host, port: (endpoint ?? named).port }, named, via };
        }),
      );
      const open: TransportDial<Started> = (transport, onUpgraded) => {
        const handshake = {
          startTls,
          verify,
          preconnected,
          dialProgress,
          onReached: (route: Route) => void reached.push(route),
          websocket: transport === 'websocket' ? { onUpgraded } : undefined,
        };
        const attempt = async (route: Route): Promise<Started> => {
          const started = await hedge(options.hedge, (until) => dialRoute(route, handshake, until), signal);
          pathProbes.markWorking(formatHostPort(route.at));
          knownAddresses.remember((proxy ?? named).host, route.at.host);
          locator?.remember(named, route.at.host);
          preconnector?.remember({ at: route.at, connect: connectTcp.bind(undefined, route.at) });
          return started;
        };
        return raceConnections(routes, silentMs, attempt, progress, routeMemory, graceMs);
      };
      const name = formatHostPort(named);
      const socket = await (options.transport?.open(name, open, options.isSingleUse, graceMs) ??
        open('direct', () => undefined));
      answered ??= name;
      options.onConnected?.(name, handshakeDurations.get(socket) ?? 0);
      return socket;
    };
    return await raceConnections(addresses, silentMs, dialAddress, undefined, silentAddresses, graceMs);
  } catch (error) {
    throw await explainStall(error, reached, options);
  } finally {
    clearTimeout(deadline);
    done.abort();
    if (options.signal?.aborted !== true) redirect?.onSettled(answered);
  }
}

/**
 * Probes the path of a stalled dial. Returns an MTU error if the path drops large packets, and otherwise `error`.
 *
 * @param reached The routes on which a handshake was started.
 */
async function explainStall(error: unknown, reached: readonly Route[], options: TlsDialOptions): Promise<unknown> {
  const { signal, isSingleUse, probeWaitMs } = options;
  if (!(error instanceof ConnectError) || !STALLED.has(error.reason)) return error;
  // Do not probe for a single-use dial, whose caller has alternatives to try immediately.
  if (isSingleUse === true || signal?.aborted === true) return error;
  const route = reached.find(({ at, named, via }) => formatHostPort(via ? named : at) === error.address);
  if (route === undefined || LOOPBACK.test(route.at.host)) return error;
  const dialPath: PathDial = (startTls, until) => dialRoute(route, { startTls }, until);
  const probe = () =>
    probePacketLoss(dialPath, tlsServerIdentity(route.named.host), probeWaitMs === undefined ? signal : undefined);
  const direction = await pathProbes.explainStall(formatHostPort(route.at), probe, probeWaitMs);
  return direction === undefined ? error : packetLossError(error, direction);
}

/**
 * Ranks a failure by how far the attempt got. For example, a certificate error over IPv4 is more informative than a
 * refused connection over IPv6.
 */
function progress(failure: unknown): number {
  if (!(failure instanceof ConnectError)) return 0;
  if (failure.stage === 'tls') return 3;
  const { cause } = failure;
  if (cause instanceof ProxyRefusedError) return cause.status === 400 ? 0 : 2;
  return cause instanceof Error && 'code' in cause && NOT_REACHED.has(cause.code) ? 0 : 1;
}

/** Resolves a host to at least one address. Rejects with a ConnectError on failure or when the signal is aborted. */
async function resolveHost(
  at: HostPort,
  resolve: NonNullable<TlsDialOptions['resolve']>,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const { host } = at;
  if (isIP(host) !== 0) return [host];
  const late = Promise.withResolvers<never>();
  const onAbort = (): void =>
    late.reject(new ConnectError('deadline', host, 'the DNS lookup timed out', { reason: 'timeout' }));
  if (signal.aborted) onAbort();
  signal.addEventListener('abort', onAbort, { once: true });
  try {
    const found = await Promise.race([late.promise, resolve(host, signal)]);
    if (found.length > 0) return found;
    throw new ConnectError('resolve', formatHostPort(at), 'the host name has no address', { reason: 'unknown-host' });
  } catch (error) {
    throw toConnectError('tcp', formatHostPort(at), error);
  } finally {
    signal.removeEventListener('abort', onAbort);
  }
}

async function getaddrinfo(host: string): Promise<readonly string[]> {
  return (await lookup(host, { all: true })).map(({ address }) => address);
}

interface Route {
  /** Resolved address of the server or of the HTTP proxy. */
  readonly at: HostPort;
  /** Server address as configured. */
  readonly named: HostPort;
  readonly via: ProxyHop | undefined;
}

interface ProxyHop {
  readonly proxy: HttpProxy;
  readonly endpoint: ProxyEndpoint;
  /** Whether CONNECT carries the proxy's credentials. */
  readonly authenticate: boolean;
}

/** The steps that follow once a route is connected. */
interface Handshake<Started extends Socket> {
  readonly startTls: StartTls<Started>;
  readonly verify?: ((socket: Started) => void) | undefined;
  readonly preconnected?: Preconnector | undefined;
  readonly dialProgress?: DialProgress;
  /** Called when the server has accepted the connection. */
  readonly onReached?: (route: Route) => void;
  /** Set if TLS runs inside a WebSocket. */
  readonly websocket?: { readonly onUpgraded: () => void } | undefined;
}

/**
 * Dials a route. If the proxy's credentials were withheld and the proxy responds with 407, dials again with the
 * credentials, provided that `allowPlainCredentials` is set.
 */
async function dialRoute<Started extends Socket>(
  route: Route,
  handshake: Handshake<Started>,
  signal: AbortSignal,
): Promise<Started> {
  try {
    return await dial(route, handshake, signal);
  } catch (error) {
    const cause = error instanceof ConnectError ? error.cause : undefined;
    const challenged = cause instanceof ProxyRefusedError && cause.status === 407;
    if (!challenged || route.via?.authenticate !== false || !route.via.proxy.allowPlainCredentials) throw error;
    return dial({ ...route, via: { ...route.via, authenticate: true } }, handshake, signal);
  }
}

/** Connects over one route and completes the TLS handshake. Rejects with a ConnectError. */
function dial<Started extends Socket>(
  { at, named, via }: Route,
  { startTls, verify, preconnected, dialProgress, onReached, websocket }: Handshake<Started>,
  signal: AbortSignal,
): Promise<Started> {
  const target = formatHostPort(named);
  return new Promise((resolve, reject) => {
    const tcp = preconnected?.take(at) ?? connectTcp(at);
    dialProgress?.watch(tcp);
    const startedAt = performance.now();
    let stage: 'tcp' | 'tls' = 'tcp';
    let socket: Started | undefined;
    // Until the connection to the HTTP proxy is established, errors name that proxy as well as the target.
    let address = via === undefined ? formatHostPort(at) : `${target} through ${via.proxy.name}`;
    const settle = (error?: Error): void => {
      signal.removeEventListener('abort', late);
      if (error === undefined && socket !== undefined) {
        handshakeDurations.set(socket, performance.now() - startedAt);
        return resolve(socket);
      }
      tcp.destroy();
      const failure = toConnectError(stage, address, error ?? new Error('closed'));
      reject(
        failure.reason === 'not-tls' && performance.now() - startedAt > LATE_HELLO_MS
          ? lateHelloError(address)
          : failure,
      );
    };
    const late = (): void => settle(connectTimeoutError(address, stage));
    const fail = (error: Error): void => settle(error);
    // This listener is never removed, because the proxy may close an abandoned connection later.
    tcp.on('error', fail);
    if (signal.aborted) return late();
    signal.addEventListener('abort', late, { once: true });
    const handshake = (transport: Socket): void => {
      const started = startTls(transport, named.host);
      socket = started;
      // This listener is never removed, because an unhandled error would crash the process.
      socket.on('error', fail);
      socket.once('close', () => settle(serverClosedError()));
      socket.once('secureConnect', () => settle(verify && rejectionOf(() => verify(started))));
    };
    const secure = (transport: Socket): void => {
      stage = 'tls';
      onReached?.({ at, named, via });
      if (websocket === undefined) return handshake(transport);
      openWebSocket(transport, named, address, websocket.onUpgraded).then(handshake).catch(fail);
    };
    const connected = (): void => {
      if (via === undefined) return secure(tcp);
      const tunnel = (transport: Socket): void => {
        address = target;
        via.proxy
          .connect(transport, target, via.endpoint, via.authenticate)
          .then(() => secure(transport))
          .catch(fail);
      };
      if (!via.endpoint.tls) return tunnel(tcp);
      installTrustedCas();
      const outer = connectTls({ socket: tcp, ...tlsServerIdentity(via.proxy.host) }, () => tunnel(outer));
      outer.on('error', fail);
    };
    if (tcp.connecting) tcp.once('connect', connected);
    else connected();
  });
}

function connectTcp(at: HostPort): Socket {
  return connect({ ...at, noDelay: true, ...TCP_KEEPALIVE });
}

/** Runs a check and returns the error that it throws, if any. */
function rejectionOf(check: () => void): Error | undefined {
  try {
    check();
    return undefined;
  } catch (error) {
    return error instanceof Error ? error : new Error(errorMessage(error));
  }
}

/** Opens the WebSocket that carries a TLS session. */
async function openWebSocket(tcp: Socket, server: HostPort, address: string, onUpgraded: () => void): Promise<Socket> {
  const socket = await dialWebSocket(tcp, server).catch((cause: unknown) => {
    const isBlocked = cause instanceof WebSocketBlockedError;
    throw isBlocked ? new WebSocketConnectError('tls', address, cause.message, { cause }) : cause;
  });
  onUpgraded();
  return socket;
}

/** Returns the TLS options that verify a server as `host`. SNI cannot carry an IP address. */
export function tlsServerIdentity(host: string): { readonly host: string; readonly servername?: string } {
  return isIP(host) === 0 ? { host, servername: host } : { host };
}
