import { readFileSync } from 'node:fs';
import { isIP } from 'node:net';
import {
  canonicalIp,
  HttpProxy,
  ipFromBytes,
  ipToBytes,
  isWildcardHost,
  listInterfaceAddresses,
  parseHostPort,
  proxyUrlForAddress,
} from '@xylem/net';

/** IFA_F_TEMPORARY and IFA_F_DEPRECATED of rtnetlink(7). */
const TEMPORARY_OR_DEPRECATED = 0x01 | 0x20;
/** The bridges that Docker, Podman, Kubernetes, libvirt and LXC create. Other machines cannot reach their addresses. */
const GUEST_BRIDGE = /^(?:(?:docker|podman|cni|cni-podman|virbr|lx[cd]br|incusbr)\d+|docker_gwbridge|br-[0-9a-f]{12})$/;
const NAT64_PREFIX = ipToBytes('64:ff9b::').subarray(0, 12);

/** Converts an IPv4-mapped address such as `::ffff:10.0.0.1` to IPv4, and spells IPv6 canonically. */
export function unmapIpv4Address(address: string): string {
  return canonicalIp(address);
}

/**
 * Returns the rate limit key of an address: the IPv4 address, or the IPv6 /56 that ISPs often assign to one customer.
 */
export function addressLimitKey(address: string): string {
  const plain = unmapIpv4Address(address);
  if (isIP(plain) !== 6) return plain;
  const bytes = ipToBytes(plain);
  // A NAT64 gateway presents every IPv4 client in one /96 (RFC 6052), and those clients must not share a limit.
  if (bytes.subarray(0, 12).equals(NAT64_PREFIX)) return ipFromBytes(bytes.subarray(12));
  return `${ipFromBytes(bytes.fill(0, 7))}/56`;
}

/**
 * Returns the host to advertise for `listen` (host:port). A wildcard becomes the first non-loopback local address.
 *
 * @param preferred The interface whose addresses come first.
 */
export function reachableHost(listen: string, preferred?: string): string {
  const host = parseHostPort(listen)?.host ?? '0.0.0.0';
  return isWildcardHost(host) ? selectOwnAddress(listInterfaceAddresses(), preferred) : host;
}

/**
 * Returns the interface of the IPv4 default route. Only Linux reports it. The tables that VPNs add for policy routing
 * do not count.
 */
export function findDefaultInterface(readRoutes = () => readFileSync('/proc/net/route', 'utf8')): string | undefined {
  try {
    // The columns are the interface, the destination, five others and the mask. The lowest metric comes first.
    return /^(\S+)\s+0{8}\s+(?:\S+\s+){5}0{8}\s/m.exec(readRoutes())?.[1];
  } catch {
    return undefined;
  }
}

/** Returns a local address. It prefers IPv4, and falls back to a bridge for containers, and then to loopback. */
export function selectOwnAddress(addresses: ReturnType<typeof listInterfaceAddresses>, preferred?: string): string {
  // Skip `xylem0`, the interface of `xylem names`, which accepts no traffic from other machines.
  const all = (addresses ?? []).filter(({ name }) => name !== 'xylem0');
  all.sort((a, b) => Number(b.name === preferred) - Number(a.name === preferred));
  const usable = all.filter(({ internal, address }) => !internal && !address.startsWith('fe80:'));
  const outside = usable.filter(({ name }) => name === preferred || !GUEST_BRIDGE.test(name));
  const transient = transientIpv6Addresses();
  const found =
    outside.find(({ family }) => family === 'IPv4') ??
    outside.find(({ address }) => !transient.has(address)) ??
    outside[0] ??
    usable[0];
  return found?.address ?? '127.0.0.1';
}

/** Returns the temporary (privacy) and deprecated IPv6 addresses, which will soon disappear. Only Linux reports them. */
function transientIpv6Addresses(): ReadonlySet<string> {
  try {
    const rows = readFileSync('/proc/net/if_inet6', 'utf8')
      .trim()
      .split('\n')
      .map((line) => line.split(/\s+/));
    const transient = rows.filter(
      ([, , , , flags = '']) => (Number.parseInt(flags, 16) & TEMPORARY_OR_DEPRECATED) !== 0,
    );
    return new Set(transient.map(([hex = '']) => ipFromBytes(Buffer.from(hex, 'hex'))));
  } catch {
    return new Set();
  }
}

/**
 * Returns the HTTP proxy that HTTPS_PROXY and NO_PROXY select for an address (host:port), or undefined if there is
 * none. Throws if the proxy URL is invalid; the message contains no credentials.
 */
export function httpProxyFor(address: string): HttpProxy | undefined {
  const url = httpProxyUrlFor(address);
  return url === '' ? undefined : new HttpProxy(url);
}

/** Returns the URL of the HTTP proxy for an address, including any password, or an empty string if there is none. */
export function httpProxyUrlFor(address: string): string {
  return proxyUrlForAddress(address);
}
