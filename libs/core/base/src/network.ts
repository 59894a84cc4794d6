/**
 * Networks that an agent offers, and the hosts in them.
 *
 * A network pattern is a subnet (`10.1.0.0/16`), a DNS suffix (`*.monitoring`) or one DNS name (`grafana.monitoring`).
 * A network host takes the place of the node name in a target. It is a DNS name, or an IP address that is written as one
 * DNS label (`10-1-0-5`, `fd00--5`).
 */
import { foldCase, isName, foldHostName, isDnsLabel } from './ids.ts';

/** An IP subnet. A single address is a subnet whose prefix is as long as the address. */
export interface Subnet {
  readonly bits: 32 | 128;
  readonly value: bigint;
  readonly prefix: number;
}

export type NetworkPatternResult =
  | { readonly ok: true; readonly pattern: string }
  /** `problem` states the cause and the remedy. It does not repeat the invalid text. */
  | { readonly ok: false; readonly reason: 'host-bits' | 'syntax'; readonly problem: string };

/** Maximum length of a DNS name in a target. Targets are part of file names, which are limited to 255 bytes. */
export const MAX_NETWORK_HOST_LENGTH = 150;

const OCTET = /^(?:0|[1-9][0-9]{0,2})$/;
/** An IPv6 label starts with a full group, `0` or NAT64's `64`, so that a node name such as `db--1` is not an address. */
const IPV6_LABEL = /^(?:[0-9a-f]{4}|0|64)-[0-9a-f-]+$/;
/** Resolvers and URL parsers read a name whose last label is a number as an IPv4 address, such as `0x7f.1`. */
const NUMERIC_LAST_LABEL = /(?:^|\.)(?:[0-9]+|0x[0-9a-f]*)$/;
const IPV4_MAPPED = 0xff_ffn;
/** Emptied when it is full, because `BoundedMap` would add 6 KB to the first screen of the web UI. */
const parsedSubnets = new Map<string, Subnet>();
const MAX_PARSED_SUBNETS = 16_384;

/**
 * Parses an IP address or CIDR. IPv4-mapped IPv6 becomes IPv4, so that each address has one representation. Returns
 * undefined for anything else, including zone IDs and octets with leading zeros.
 */
export function parseSubnet(text: string): Subnet | undefined {
  const [address = '', length, ...more] = text.split('/');
  const bits = address.includes(':') ? 128 : 32;
  const value = bits === 32 ? parseIpv4(address) : parseIpv6(address);
  const prefix = length === undefined ? bits : OCTET.test(length) ? Number(length) : Infinity;
  if (value === undefined || prefix > bits || more.length > 0) return undefined;
  if (bits === 128 && prefix >= 96 && value >> 32n === IPV4_MAPPED)
    return { bits: 32, value: BigInt.asUintN(32, value), prefix: prefix - 96 };
  return { bits, value, prefix };
}

function parseIpv4(text: string): bigint | undefined {
  const octets = text.split('.');
  if (octets.length !== 4 || !octets.every((octet) => OCTET.test(octet) && Number(octet) < 256)) return undefined;
  return octets.reduce((value, octet) => (value << 8n) | BigInt(octet), 0n);
}

function parseIpv6(text: string): bigint | undefined {
  // The last 32 bits may be written as an IPv4 address.
  const tailStart = text.lastIndexOf(':') + 1;
  const ipv4 = parseIpv4(text.slice(tailStart));
  const hex = ipv4 === undefined ? text : `${text.slice(0, tailStart)}0:0`;
  const [head = [], tail, ...more] = hex.split('::').map((half) => (half === '' ? [] : half.split(':')));
  const omitted = 8 - head.length - (tail?.length ?? 0);
  if (more.length > 0 || (tail === undefined ? omitted !== 0 : omitted < 1)) return undefined;
  const groups = [...head, ...Array.from({ length: omitted }, () => '0'), ...(tail ?? [])];
  if (!groups.every((group) => /^[0-9a-f]{1,4}$/i.test(group))) return undefined;
  return BigInt(`0x${groups.map((group) => group.padStart(4, '0')).join('')}`) | (ipv4 ?? 0n);
}

/**
 * Formats the first address of a subnet. IPv6 follows RFC 5952: the longest run of zero groups becomes `::`, and the
 * first run wins a tie.
 */
export function formatSubnetAddress({ bits, value }: Subnet): string {
  if (bits === 32) return [24n, 16n, 8n, 0n].map((shift) => (value >> shift) & 0xffn).join('.');
  const groups = Array.from({ length: 8 }, (_, index) => BigInt.asUintN(16, value >> BigInt(112 - 16 * index)));
  const text = groups.map((group) => group.toString(16)).join(':');
  const [run] = [...text.matchAll(/\b0(?::0\b)+/g)].sort((a, b) => b[0].length - a[0].length);
  if (run === undefined) return text;
  return `${text.slice(0, Math.max(0, run.index - 1))}::${text.slice(run.index + run[0].length + 1)}`;
}

export function containsSubnet(outer: Subnet, inner: Subnet): boolean {
  const hostBits = BigInt(outer.bits - outer.prefix);
  return (
    outer.bits === inner.bits && outer.prefix <= inner.prefix && outer.value >> hostBits === inner.value >> hostBits
  );
}

/** Parses an address that is written as a DNS label: `10-1-0-5` for 10.1.0.5, or `fd00--5` for fd00::5. */
export function parseAddressLabel(label: string): Subnet | undefined {
  if (/^[0-9]+(?:-[0-9]+){3}$/.test(label)) return parseSubnet(label.replaceAll('-', '.'));
  return IPV6_LABEL.test(label) ? parseSubnet(label.replaceAll('-', ':')) : undefined;
}

/** Writes an address as a DNS label. A label cannot start or end with a hyphen, so ::1 becomes `0--1`. */
export function formatAddressLabel(address: Subnet): string {
  return formatSubnetAddress(address)
    .replaceAll(/[.:]/g, '-')
    .replace(/^(?=-)/, '0')
    .replace(/(?<=-)$/, '0')
    .replace(/^(?!(?:0|64)-)[0-9a-f]{1,3}(?=-)/, (group) => (address.bits === 128 ? group.padStart(4, '0') : group));
}

/** Reports whether the text is a lower-case DNS name that has at least two labels and cannot be read as an address. */
export function isNetworkDnsName(text: string): boolean {
  return (
    text.includes('.') &&
    text.length <= MAX_NETWORK_HOST_LENGTH &&
    text.split('.').every(isDnsLabel) &&
    !NUMERIC_LAST_LABEL.test(text)
  );
}

/** Reports whether the text is a valid host part of a target: a node name or a network host. */
export function isTargetHost(text: string): boolean {
  return isName(text) || isNetworkDnsName(text);
}

/** Reports whether a valid target host can be a network host. An address label is also a valid node name. */
export function isNetworkHost(host: string): boolean {
  return host.includes('.') || parseAddressLabel(host) !== undefined;
}

/** Whether a canonical pattern selects a network rather than node names. */
export function isNetworkPattern(pattern: string): boolean {
  return pattern.includes('.') || pattern.includes('/');
}

/** Whether a component without the capability `extended-names` rejects this canonical pattern. */
export function isExtendedNetworkPattern(pattern: string): boolean {
  return pattern.includes('_');
}

/** Validates a network pattern and returns its canonical form, in which a single address has a prefix length too. */
export function parseNetworkPattern(written: string): NetworkPatternResult {
  const text = foldCase(written);
  const subnet = parseSubnet(text);
  if (subnet !== undefined) {
    const hostBits = BigInt(subnet.bits - subnet.prefix);
    const first = { ...subnet, value: (subnet.value >> hostBits) << hostBits };
    const pattern = `${formatSubnetAddress(first)}/${subnet.prefix}`;
    if (first.value === subnet.value) return { ok: true, pattern };
    const problem = `it has host bits set; write ${pattern} for the subnet, or ${formatSubnetAddress(subnet)} for one address`;
    return { ok: false, reason: 'host-bits', problem };
  }
  const name = foldHostName(text);
  if (isNetworkDnsName(name.replace(/^\*\./, 'x.'))) return { ok: true, pattern: name };
  const problem = 'write a subnet such as 10.1.0.0/16 or fd00::/64, or DNS names such as *.monitoring';
  return { ok: false, reason: 'syntax', problem };
}

/** Returns the canonical pattern that matches only this network host. */
export function networkPatternOfHost(host: string): string {
  const address = parseAddressLabel(host);
  return address === undefined ? host : `${formatSubnetAddress(address)}/${address.bits}`;
}

/** Reports whether a network host matches a canonical pattern. A subnet matches only addresses, never DNS names. */
export function matchesNetworkPattern(pattern: string, host: string): boolean {
  if (!pattern.includes('/')) return containsNetworkPattern(pattern, host);
  const [subnet, address] = [getSubnet(pattern), parseAddressLabel(host)];
  return subnet !== undefined && address !== undefined && containsSubnet(subnet, address);
}

/** Reports whether `outer` matches every host that `inner` matches. Both patterns must be canonical. */
export function containsNetworkPattern(outer: string, inner: string): boolean {
  if (!outer.includes('/')) return outer.startsWith('*.') ? inner.endsWith(outer.slice(1)) : outer === inner;
  const [large, small] = [getSubnet(outer), getSubnet(inner)];
  return large !== undefined && small !== undefined && containsSubnet(large, small);
}

function getSubnet(pattern: string): Subnet | undefined {
  const known = parsedSubnets.get(pattern);
  if (known !== undefined) return known;
  const subnet = parseSubnet(pattern);
  if (parsedSubnets.size >= MAX_PARSED_SUBNETS) parsedSubnets.clear();
  if (subnet !== undefined) parsedSubnets.set(pattern, subnet);
  return subnet;
}

/** Returns an example of a host in the network, such as `10-1-0-1` or `NAME.monitoring`. */
export function exampleNetworkHost(pattern: string): string {
  const subnet = getSubnet(pattern);
  if (subnet === undefined) return pattern.replace('*', 'NAME');
  return formatAddressLabel({ ...subnet, value: subnet.value + (subnet.bits - subnet.prefix > 1 ? 1n : 0n) });
}
