import { DatagramSide, udpSocket } from '@xylem/connection';
import type { DialOutcome } from '@xylem/connection';
import type { ServiceAddress } from '@xylem/service';
import { once } from 'node:events';
import { connect, isIP, isIPv6, BlockList, isIPv4 } from 'node:net';
import type { Socket, SocketConnectOpts } from 'node:net';
import { systemResolver } from './resolve.ts';
import type { Resolver } from './resolve.ts';

export interface NodeRefusal {
  readonly kind: 'failed';
  readonly outcome: Exclude<DialOutcome, 'connected'>;
  /** One-line message for the user. It never contains an internal address of the leaf cluster. */
  readonly detail: string;
}

export type NodeConnection = { readonly kind: 'connected'; readonly socket: Socket } | NodeRefusal;

export interface ConnectOptions {
  readonly address: ServiceAddress;
  /** Timeout for DNS resolution and connecting combined. */
  readonly timeoutMs: number;
  /** Aborts the attempt, which then resolves with `timed-out`. */
  readonly signal: AbortSignal;
  /** DNS resolver. Defaults to the system's hosts file and name servers. */
  readonly resolve?: Resolver;
}

/**
 * Opens a stream connection to a node. To prevent DNS rebinding, it resolves the name at most once, checks every
 * returned address, and makes one connect() call to a checked address. Never rejects. The socket allows half-close.
 */
export function connectNode(options: ConnectOptions): Promise<NodeConnection> {
  const { address } = options;
  return 'path' in address
    ? within(options, (signal) => connectOnce(address, signal))
    : within(options, async (signal) => {
        const host = await resolveChecked(address.host, options.resolve ?? systemResolver, signal);
        return typeof host === 'string' ? connectOnce({ host, port: address.port }, signal) : host;
      });
}

/** Opens a UDP flow to a node, resolving its address like `connectNode`. Success does not imply a listener. */
export function openFlow(
  options: ConnectOptions,
): Promise<{ readonly kind: 'connected'; readonly side: DatagramSide } | NodeRefusal> {
  return within(options, async (signal) => {
    const { address } = options;
    if ('path' in address) return refused('invalid', 'the agent lists a socket file for a UDP port');
    const host = await resolveChecked(address.host, options.resolve ?? systemResolver, signal);
    if (typeof host !== 'string') return host;
    const socket = udpSocket(host);
    const side = new DatagramSide({
      send: (datagram) => socket.send(datagram, () => undefined),
      closed: () => socket.close(),
    });
    socket.on('message', (datagram) => side.receive(datagram));
    socket.on('error', (error) => side.fail(failureOf(codeOf(error)).detail));
    socket.connect(address.port, host);
    // `send` throws until the socket is connected.
    return once(socket, 'connect').then(
      () => ({ kind: 'connected', side }) as const,
      (error: unknown) => failureOf(codeOf(error)),
    );
  });
}

/** Runs `attempt` with a signal that aborts on timeout or when the caller's signal aborts. */
async function within<Result>(
  { timeoutMs, signal }: ConnectOptions,
  attempt: (signal: AbortSignal) => Promise<Result>,
): Promise<Result> {
  const giveUp = new AbortController();
  const onAbort = (): void => giveUp.abort();
  const timer = setTimeout(onAbort, timeoutMs);
  signal.addEventListener('abort', onAbort);
  if (signal.aborted) onAbort();
  try {
    return await attempt(giveUp.signal);
  } finally {
    clearTimeout(timer);
    signal.removeEventListener('abort', onAbort);
  }
}

async function resolveChecked(host: string, resolve: Resolver, deadline: AbortSignal): Promise<string | NodeRefusal> {
  if (isIP(host) !== 0) return host;
  // `localhost` always means this machine, regardless of what DNS returns.
  if (host === 'localhost') return '127.0.0.1';
  let addresses: readonly string[];
  try {
    addresses = await Promise.race([resolve(host, deadline), aborted(deadline)]);
  } catch (error) {
    if (deadline.aborted) return refused('timed-out', "the node's name was not resolved in time");
    const code = codeOf(error);
    return refused('unreachable', `the node's name cannot be resolved${code === '' ? '' : ` (${code})`}`);
  }
  const [first] = addresses;
  if (first === undefined) return refused('unreachable', "the node's name has no address");
  if (addresses.some(isSpecialAddress)) {
    return refused(
      'denied',
      "the node's name leads to a loopback, link-local or otherwise special address; the agent must list such an address itself",
    );
  }
  return first;
}

function connectOnce(to: SocketConnectOpts, deadline: AbortSignal): Promise<NodeConnection> {
  if (deadline.aborted) return Promise.resolve(refused('timed-out', 'the node did not answer in time'));
  return new Promise((settle) => {
    const socket = connect({
      ...to,
      allowHalfOpen: true,
      autoSelectFamily: false,
      noDelay: true,
      keepAlive: true,
      keepAliveInitialDelay: 60_000,
    });
    const finish = (result: NodeConnection): void => {
      deadline.removeEventListener('abort', onAbort);
      socket.removeListener('error', onError);
      socket.removeListener('connect', onConnect);
      if (result.kind === 'failed') socket.on('error', () => {}).destroy();
      settle(result);
    };
    const onConnect = (): void => finish({ kind: 'connected', socket });
    const onError = (error: Error): void => finish(failureOf(codeOf(error)));
    const onAbort = (): void => finish(refused('timed-out', 'the node did not answer in time'));
    socket.once('connect', onConnect);
    socket.once('error', onError);
    deadline.addEventListener('abort', onAbort);
  });
}

function failureOf(code: string): NodeRefusal {
  switch (code) {
    case 'ENOENT':
      return refused('refused', 'no program has opened the socket file of the node');
    case 'ECONNREFUSED':
    case 'ECONNRESET':
      return refused('refused', 'no program listens on this port of the node');
    case 'ETIMEDOUT':
      return refused('timed-out', 'the node did not answer in time');
    case 'EACCES':
    case 'EPERM':
      return refused(
        'denied',
        "the agent's host does not permit this connection; a socket file is open to its owner and group alone",
      );
    case 'EMFILE':
    case 'ENFILE':
    case 'ENOBUFS':
    case 'EADDRNOTAVAIL':
      return refused('overloaded', `the agent's host has no room for another connection (${code})`);
    default:
      return refused('unreachable', `the agent cannot reach the node's host${code === '' ? '' : ` (${code})`}`);
  }
}

/** Builds a failed dial result. `detail` is a one-line message for the user. */
export function refused(outcome: NodeRefusal['outcome'], detail: string): NodeRefusal {
  return { kind: 'failed', outcome, detail };
}

function aborted(signal: AbortSignal): Promise<never> {
  return new Promise((_, reject) => {
    const fail = (): void => reject(new Error('given up'));
    if (signal.aborted) fail();
    else signal.addEventListener('abort', fail, { once: true });
  });
}

function codeOf(error: unknown): string {
  return error instanceof Error && 'code' in error && typeof error.code === 'string' ? error.code : '';
}

/**
 * Networks to which a host name must not resolve, as a defence against SSRF: loopback, link-local, multicast,
 * unspecified, IPv6 forms that embed an IPv4 address (RFC 6890, 6052, 3056, 4380, 4291 2.5.5), and cloud metadata
 * endpoints. An operator can still list such an address as an IP literal. Private and shared address ranges are
 * allowed, because that is where nodes usually are.
 */
const SPECIAL: readonly (readonly [network: string, prefix: number])[] = [
  ['0.0.0.0', 8],
  ['127.0.0.0', 8],
  // Cloud metadata: most clouds; Alibaba; Oracle and protocol assignments; Azure's host.
  ['169.254.0.0', 16],
  ['100.100.100.200', 32],
  ['192.0.0.0', 24],
  ['168.63.129.16', 32],
  ['224.0.0.0', 4],
  ['240.0.0.0', 4],
  ['::', 96],
  ['::ffff:0:0', 96],
  ['::ffff:0:0:0', 96],
  ['64:ff9b::', 96],
  ['64:ff9b:1::', 48],
  ['2001::', 32],
  ['2002::', 16],
  ['fe80::', 10],
  ['fec0::', 10],
  ['ff00::', 8],
  // Cloud metadata over IPv6: AWS, Google.
  ['fd00:ec2::', 32],
  ['fd20:ce::254', 128],
];

const v4 = new BlockList();
const v6 = new BlockList();
for (const [network, prefix] of SPECIAL) {
  if (isIPv6(network)) v6.addSubnet(network, prefix, 'ipv6');
  else v4.addSubnet(network, prefix, 'ipv4');
}

/** Reports whether host names are forbidden to resolve to this address. Also returns true for an invalid address. */
export function isSpecialAddress(address: string): boolean {
  const [plain = ''] = address.split('%');
  if (isIPv4(plain)) return v4.check(plain, 'ipv4');
  return !isIPv6(plain) || v6.check(plain, 'ipv6');
}
