import { isIP } from 'node:net';
import { networkInterfaces } from 'node:os';
import { HttpProxy, parseHostPort } from '@xylem/net';
import { getProxyForUrl } from 'proxy-from-env';

/** An IPv4 address as such, also where a dual-stack socket writes `::ffff:10.0.0.1`. */
export function plainAddress(address: string): string {
  const [, mapped] = /^::ffff:([0-9.]+)$/i.exec(address) ?? [];
  return mapped ?? address;
}

/** What limits are counted by: an IPv4 address, or the /56 that many lines have to themselves with IPv6. It holds 256 networks. */
export function addressGroup(address: string): string {
  const plain = plainAddress(address);
  if (isIP(plain) !== 6) return plain;
  const [head = '', tail = ''] = plain.split('%')[0]?.split('::') ?? [];
  const left = head === '' ? [] : head.split(':');
  const right = tail === '' ? [] : tail.split(':');
  const zeros = Array.from({ length: Math.max(0, 8 - left.length - right.length) }, () => '0');
  const [a, b, c, d = '0'] = [...left, ...zeros, ...right];
  return `${a}:${b}:${c}:${(Number.parseInt(d, 16) & 0xff00).toString(16)}::/56`;
}

const WILDCARDS: ReadonlySet<string> = new Set(['0.0.0.0', '::']);

/** Where others reach what listens at `listen` (host:port): its host, or for a wildcard the first address of this machine that is not loopback. */
export function reachableHost(listen: string): string {
  const host = parseHostPort(listen)?.host ?? '0.0.0.0';
  return WILDCARDS.has(host) ? ownAddress() : host;
}

/** IPv4 first; loopback where the machine has no other address. */
function ownAddress(): string {
  const all = Object.values(networkInterfaces()).flatMap((entries) => entries ?? []);
  const outside = all.filter(({ internal, address }) => !internal && !address.startsWith('fe80:'));
  const found = outside.find(({ family }) => family === 'IPv4') ?? outside[0];
  return found?.address ?? '127.0.0.1';
}

/**
 * The HTTP proxy on the way to an address (host:port), as HTTPS_PROXY and NO_PROXY of this process say; undefined: there is none. Throws an
 * Error of one line without secrets when it cannot be read.
 */
export function httpProxyFor(address: string): HttpProxy | undefined {
  const url = httpProxyUrlFor(address);
  return url === '' ? undefined : new HttpProxy(url);
}

/** The same as it is written there, password included; empty: there is none. */
export function httpProxyUrlFor(address: string): string {
  return getProxyForUrl(`https://${address}`);
}
