import { setMaxListeners } from 'node:events';
import { connect, isIP, isIPv6, BlockList, isIPv4 } from 'node:net';
import type { Socket, SocketConnectOpts } from 'node:net';
import type { DatagramEndpoint, DialOutcome } from '@xylem/connection';
import { containsSubnet, errorCode, parseSubnet } from '@xylem/base';
import {
  explainDescriptorError,
  explainLookupShortage,
  formatProxyHeader,
  ipFromBytes,
  ipToBytes,
  raceConnections,
} from '@xylem/net';
import type { ProxiedAddresses } from '@xylem/net';
import { systemResolver } from '@xylem/net/resolve';
import type { Resolver } from '@xylem/net/resolve';
import type { NodeAddress } from './list.ts';
import { connectUdpNode } from './udp-node.ts';

export interface NodeDialFailure {
  readonly kind: 'failed';
  readonly outcome: Exclude<DialOutcome, 'connected'>;
  /** One-line message for the user. It never contains an internal address of the leaf cluster. */
  readonly detail: string;
}

export type NodeConnectResult = { readonly kind: 'connected'; readonly socket: Socket } | NodeDialFailure;

export interface NodeConnectOptions {
  readonly address: NodeAddress;
  /** The client's addresses for the PROXY header, if the node expects one. */
  readonly client?: ProxiedAddresses | undefined;
  /** Timeout for DNS resolution and connecting combined. */
  readonly timeoutMs: number;
  /** Aborts the attempt, which then resolves with `timed-out`. */
  readonly signal: AbortSignal;
  /** DNS resolver. Defaults to the system's hosts file and name servers. */
  readonly resolve?: Resolver | undefined;
}

/** Delay before the next address of a name is tried in parallel, as RFC 8305 recommends. */
const NEXT_ADDRESS_MS = 250;
export const MAX_ADDRESSES = 16;
/** A shared abort reason. Without one, every dial would create an exception and capture its stack trace. */
const ATTEMPT_ENDED = new Error('the attempt to connect to the node has ended');

/**
 * Opens a stream connection to the first address of a node that answers. To prevent DNS rebinding, it resolves the name
 * at most once, and connects only to the addresses that pass the check. Never rejects. The socket allows half-close.
 */
export function connectNode(options: NodeConnectOptions): Promise<NodeConnectResult> {
  return withTimeout(options, async (signal) => {
    const { address, client, resolve = systemResolver } = options;
    const hosts = 'path' in address ? [] : await resolveChecked(address, resolve, signal);
    if ('kind' in hosts) return hosts;
    const targets: SocketConnectOpts[] =
      'path' in address ? [{ path: address.path }] : hosts.map((host) => ({ host, port: address.port }));
    try {
      // Prefer reporting a refused connection. It proves that the node was reached, so it is more informative than a
      // routing error for the other address family.
      const rank = (error: unknown): number => Number(errorCode(error) === 'ECONNREFUSED');
      const socket = await raceConnections(targets, NEXT_ADDRESS_MS, (to) => connectOnce(to, signal), rank);
      if (address.proxyProtocol !== undefined) socket.write(formatProxyHeader(address.proxyProtocol, client));
      return { kind: 'connected', socket };
    } catch (error) {
      return classifySocketError(error);
    }
  });
}

/** Connects like `connectNode` and closes the socket at once. The time leaves out the DNS lookup. */
export async function timeNodeHandshake(
  options: NodeConnectOptions,
): Promise<{ readonly kind: 'connected'; readonly nodeMs: number } | NodeDialFailure> {
  let startedAt = performance.now();
  const resolve: Resolver = (...lookup) =>
    (options.resolve ?? systemResolver)(...lookup).finally(() => (startedAt = performance.now()));
  const result = await connectNode({ ...options, resolve });
  if (result.kind === 'failed') return result;
  const nodeMs = performance.now() - startedAt;
  result.socket.resume().destroySoon();
  return { kind: 'connected', nodeMs };
}

/**
 * Opens a UDP flow to a node, resolving its address like `connectNode`. Success does not mean that a service is
 * listening on the port.
 */
export function openUdpFlow(
  options: NodeConnectOptions,
): Promise<{ readonly kind: 'connected'; readonly side: DatagramEndpoint } | NodeDialFailure> {
  return withTimeout(options, async (signal) => {
    const { address } = options;
    if ('path' in address) return nodeDialFailure('invalid', 'a UDP port cannot be forwarded to a Unix socket');
    const hosts = await resolveChecked(address, options.resolve ?? systemResolver, signal);
    if ('kind' in hosts) return hosts;
    const classify = (error: unknown): NodeDialFailure => classifySocketError(error);
    return connectUdpNode(hosts, address.port, (error) => classify(error).detail).then(
      (side) => ({ kind: 'connected', side }) as const,
      classify,
    );
  });
}

/** Runs `attempt` with a signal that aborts on timeout, when the caller's signal aborts, or when the attempt ends. */
async function withTimeout<Result>(
  { timeoutMs, signal }: NodeConnectOptions,
  attempt: (signal: AbortSignal) => Promise<Result>,
): Promise<Result> {
  const abort = new AbortController();
  const onAbort = (): void => abort.abort(ATTEMPT_ENDED);
  setMaxListeners(MAX_ADDRESSES + 2, abort.signal);
  const timer = setTimeout(onAbort, timeoutMs);
  signal.addEventListener('abort', onAbort);
  if (signal.aborted) onAbort();
  try {
    return await attempt(abort.signal);
  } finally {
    clearTimeout(timer);
    signal.removeEventListener('abort', onAbort);
    onAbort();
  }
}

type NamedHost = Pick<NodeAddress, 'resolved'> & { readonly host: string };

/** Returns the IP addresses to try, in order. If the host is a name, addresses in the `SPECIAL` ranges are omitted. */
export async function resolveChecked(
  address: NamedHost,
  resolve: Resolver,
  deadline: AbortSignal,
): Promise<readonly string[] | NodeDialFailure> {
  const all = await resolveUnchecked(address, resolve, deadline);
  if ('kind' in all || address.resolved !== undefined || isIP(address.host) !== 0 || address.host === 'localhost')
    return all;
  const allowed = all.filter((each) => !isSpecialAddress(each));
  if (allowed.length > 0) return orderAddresses(allowed);
  return nodeDialFailure(
    'denied',
    "the node's host name resolves to a loopback, link-local or other special address; to allow it, list the IP address in the agent's configuration",
  );
}

/** Returns every address of a host. The caller must decide which of them may be dialled. */
export async function resolveUnchecked(
  { host, resolved }: NamedHost,
  resolve: Resolver,
  deadline: AbortSignal,
): Promise<readonly string[] | NodeDialFailure> {
  if (resolved !== undefined) return resolved;
  if (isIP(host) !== 0) return [host];
  // `localhost` always means this machine, regardless of what DNS returns.
  if (host === 'localhost') return ['127.0.0.1', '::1'];
  let addresses: readonly string[];
  try {
    addresses = await Promise.race([resolve(host, deadline), aborted(deadline)]);
  } catch (error) {
    if (deadline.aborted) return nodeDialFailure('timed-out', "DNS lookup of the node's address timed out");
    const shortage = explainLookupShortage(error);
    if (shortage !== undefined) return outOfDescriptors(shortage);
    const code = errorCode(error) ?? '';
    return nodeDialFailure('unreachable', `DNS lookup of the node's address failed${code === '' ? '' : ` (${code})`}`);
  }
  if (addresses.length === 0)
    return nodeDialFailure('unreachable', "DNS lookup of the node's address returned no results");
  return addresses;
}

/** Limits the addresses, and alternates IPv4 and IPv6 so that a broken family does not delay the other (RFC 8305). */
export function orderAddresses(addresses: readonly string[]): readonly string[] {
  const families = [...Map.groupBy(addresses, isIP).values()];
  return addresses.flatMap((_, index) => families.flatMap((family) => family[index] ?? [])).slice(0, MAX_ADDRESSES);
}

/** Connects to one address. Rejects with the system error, or with ETIMEDOUT when the deadline aborts. */
function connectOnce(to: SocketConnectOpts, deadline: AbortSignal): Promise<Socket> {
  const timedOut = (): Error => Object.assign(new Error('timed out'), { code: 'ETIMEDOUT' });
  if (deadline.aborted) return Promise.reject(timedOut());
  return new Promise((resolve, reject) => {
    const socket = connect({
      ...to,
      allowHalfOpen: true,
      autoSelectFamily: false,
      noDelay: true,
      keepAlive: true,
      keepAliveInitialDelay: 60_000,
    });
    const onAbort = (): void => void socket.destroy(timedOut());
    // This listener stays, so that an error before the caller takes over the socket cannot crash the process.
    socket.on('error', reject);
    socket.once('connect', () => {
      deadline.removeEventListener('abort', onAbort);
      resolve(socket);
    });
    deadline.addEventListener('abort', onAbort);
  });
}

function classifySocketError(error: unknown): NodeDialFailure {
  const shortage = explainDescriptorError(error);
  if (shortage !== undefined) return outOfDescriptors(shortage);
  const code = errorCode(error) ?? '';
  switch (code) {
    case 'ENOENT':
      return nodeDialFailure('refused', "nothing is listening on the node's Unix socket");
    case 'ECONNREFUSED':
    case 'ECONNRESET':
      return nodeDialFailure('refused', 'nothing is listening on this port of the node');
    case 'ETIMEDOUT':
      return nodeDialFailure('timed-out', 'connection to the node timed out');
    case 'EACCES':
    case 'EPERM':
      return nodeDialFailure(
        'denied',
        "permission denied on the agent's host; for a Unix socket, the agent must run as the socket's owner or be in the socket's group (SupplementaryGroups= under systemd)",
      );
    case 'ENOBUFS':
    case 'EADDRNOTAVAIL':
      return nodeDialFailure('overloaded', `the agent's host is out of sockets (${code})`);
    default:
      return nodeDialFailure('unreachable', `the agent cannot reach the node's host${code === '' ? '' : ` (${code})`}`);
  }
}

function outOfDescriptors(shortage: string): NodeDialFailure {
  return nodeDialFailure('overloaded', `the agent ${shortage}`);
}

/** Builds a failed dial result. `detail` is a one-line message for the user. */
export function nodeDialFailure(outcome: NodeDialFailure['outcome'], detail: string): NodeDialFailure {
  return { kind: 'failed', outcome, detail };
}

function aborted(signal: AbortSignal): Promise<never> {
  return new Promise((_, reject) => {
    const fail = (): void => reject(new Error('aborted'));
    if (signal.aborted) fail();
    else signal.addEventListener('abort', fail, { once: true });
  });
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
  // Cloud metadata endpoints: the common link-local address, Alibaba, Oracle (in the IETF protocol assignments block)
  // and Azure.
  ['169.254.0.0', 16],
  ['100.100.100.200', 32],
  ['192.0.0.0', 24],
  ['168.63.129.16', 32],
  ['224.0.0.0', 4],
  ['240.0.0.0', 4],
  ['::', 96],
  ['::ffff:0:0', 96],
  ['::ffff:0:0:0', 96],
  ['64:ff9b:1::', 48],
  ['2001::', 32],
  ['2002::', 16],
  ['fe80::', 10],
  ['fec0::', 10],
  ['ff00::', 8],
  // IPv6 cloud metadata endpoints of AWS and Google Cloud.
  ['fd00:ec2::', 32],
  ['fd20:ce::254', 128],
];

const nat64 = new BlockList();
nat64.addSubnet('64:ff9b::', 96, 'ipv6');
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
  if (!isIPv6(plain)) return true;
  // On an IPv6-only network, DNS64 returns a NAT64 address for every IPv4 host, so check the embedded IPv4 address.
  if (nat64.check(plain, 'ipv6')) return isSpecialAddress(ipFromBytes(ipToBytes(plain).subarray(12)));
  return v6.check(plain, 'ipv6');
}

/** Returns the prefix length of the special range that contains an address, or undefined if it is not special. */
export function findSpecialPrefix(address: string): number | undefined {
  const parsed = parseSubnet(address);
  if (!isSpecialAddress(address)) return undefined;
  if (parsed === undefined) return Infinity;
  const ranges = SPECIAL.flatMap(([network, prefix]) => parseSubnet(`${network}/${prefix}`) ?? []);
  // Take the longest match, because the IPv4-mapped range is parsed as 0.0.0.0/0 and so matches every IPv4 address.
  const prefixes = ranges.filter((range) => containsSubnet(range, parsed)).map(({ prefix }) => prefix);
  // A NAT64 address is special because of the IPv4 address in it, and must be listed on its own.
  return prefixes.length === 0 ? parsed.bits : Math.max(...prefixes);
}
