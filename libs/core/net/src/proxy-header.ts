import { isIP } from 'node:net';
import { formatHostPort, parseHostPort } from './host-port.ts';
import type { HostPort } from './host-port.ts';
import { canonicalIp, ipFromBytes, ipToBytes } from './ip-address.ts';
import type { PeekStep } from './peek.ts';

/**
 * A PROXY protocol header, version 1 or 2 (HAProxy, doc/proxy-protocol.txt), in which a load balancer reports the
 * client address.
 */
export interface ProxyHeader {
  /** Length of the header in bytes. */
  readonly length: number;
  /** Client address as host:port, or undefined for the load balancer's own connections, such as health checks. */
  readonly source: string | undefined;
  /** The address that the client connected to, as host:port. It is undefined whenever `source` is. */
  readonly destination: string | undefined;
}

/** Maximum header size. The addresses take at most 52 bytes, and the remaining fields are skipped. */
export const MAX_PROXY_HEADER_BYTES = 4_096;

const SIGNATURE_1 = Buffer.from('PROXY ');
const SIGNATURE_2 = Buffer.from('\r\n\r\n\0\r\nQUIT\n', 'latin1');
const MAX_LINE_BYTES = 107;
const LINE = /^PROXY TCP[46] (\S+) (\S+) (\d{1,5}) (\d{1,5})$/;
const FIXED_BYTES = 16;
/** The version and command byte: the high four bits hold version 2, and the low four bits hold the command. */
const LOCAL = 0x20;
const PROXIED = 0x21;
const UNSPECIFIED = 0x00;
const TCP_4 = 0x11;
const TCP_6 = 0x21;
const UNIX_STREAM = 0x31;

/** Reports whether the bytes received so far could be the start of a header of either version. */
export function startsLikeProxyHeader(bytes: Buffer): boolean {
  return [SIGNATURE_1, SIGNATURE_2].some((signature) => startsWith(bytes, signature));
}

/** Parses the PROXY header from the bytes received so far. */
export function readProxyHeader(bytes: Buffer): PeekStep<ProxyHeader> {
  if (!startsLikeProxyHeader(bytes)) return malformed('no PROXY header');
  return bytes[0] === SIGNATURE_1[0] ? readLine(bytes) : readBinary(bytes);
}

function readLine(bytes: Buffer): PeekStep<ProxyHeader> {
  const end = bytes.subarray(0, MAX_LINE_BYTES).indexOf('\r\n');
  if (end === -1) return bytes.length < MAX_LINE_BYTES ? { kind: 'more' } : malformed('unterminated PROXY header');
  const line = bytes.toString('latin1', 0, end);
  const length = end + 2;
  if (line.startsWith('PROXY UNKNOWN')) return seen(length);
  const [, from = '', to = '', fromPort, toPort] = LINE.exec(line) ?? [];
  const source = { host: canonicalIp(from), port: Number(fromPort) };
  const destination = { host: canonicalIp(to), port: Number(toPort) };
  const isValid = [source, destination].every(({ host, port }) => isIP(host) !== 0 && port <= 65_535);
  return isValid ? seen(length, source, destination) : malformed('PROXY v1 header has an invalid address');
}

function readBinary(bytes: Buffer): PeekStep<ProxyHeader> {
  if (bytes.length < FIXED_BYTES) return { kind: 'more' };
  const [command, family] = [bytes[12], bytes[13]];
  const length = FIXED_BYTES + bytes.readUInt16BE(14);
  if (length > MAX_PROXY_HEADER_BYTES) return malformed('PROXY header is too long');
  if (bytes.length < length) return { kind: 'more' };
  if (command === LOCAL || (command === PROXIED && (family === UNSPECIFIED || family === UNIX_STREAM)))
    return seen(length);
  // The source and destination addresses are followed by the source and destination ports.
  const body = bytes.subarray(FIXED_BYTES, length);
  const size = family === TCP_4 ? 4 : 16;
  if (command !== PROXIED || (family !== TCP_4 && family !== TCP_6) || body.length < 2 * size + 4)
    return malformed('PROXY v2 header has no source address');
  const addressAt = (index: number): HostPort => ({
    host: ipFromBytes(body.subarray(index * size, (index + 1) * size)),
    port: body.readUInt16BE(2 * size + 2 * index),
  });
  return seen(length, addressAt(0), addressAt(1));
}

function seen(length: number, source?: HostPort, destination?: HostPort): PeekStep<ProxyHeader> {
  return {
    kind: 'seen',
    value: {
      length,
      source: source && formatHostPort(source),
      destination: destination && formatHostPort(destination),
    },
  };
}

export type ProxyProtocolVersion = 'v1' | 'v2';

/** The two ends of a client's connection, each as ip:port. */
export interface ProxiedAddresses {
  readonly source: string;
  readonly destination: string;
}

/**
 * Builds a PROXY header. Unless both IP addresses are valid, the header instructs the receiver to use the addresses of
 * the TCP connection itself.
 */
export function formatProxyHeader(version: ProxyProtocolVersion, addresses?: ProxiedAddresses): Buffer {
  const [source, destination] = [readIpAndPort(addresses?.source), readIpAndPort(addresses?.destination)];
  if (source === undefined || destination === undefined) {
    return version === 'v1'
      ? Buffer.from('PROXY UNKNOWN\r\n')
      : Buffer.from([...SIGNATURE_2, LOCAL, UNSPECIFIED, 0, 0]);
  }
  // Both addresses must be of one family, so in a mixed pair the IPv4 address is mapped to IPv6.
  const isV4 = isIP(source.host) === 4 && isIP(destination.host) === 4;
  const hosts = [source, destination].map(({ host }) => (isV4 || isIP(host) === 6 ? host : `::ffff:${host}`));
  const ports = [source.port, destination.port];
  if (version === 'v1') return Buffer.from(`PROXY TCP${isV4 ? 4 : 6} ${[...hosts, ...ports].join(' ')}\r\n`);
  const body = Buffer.concat([...hosts.map(ipToBytes), ...ports.map((port) => Buffer.of(port >> 8, port & 0xff))]);
  return Buffer.concat([SIGNATURE_2, Buffer.of(PROXIED, isV4 ? TCP_4 : TCP_6, 0, body.length), body]);
}

function readIpAndPort(text = ''): HostPort | undefined {
  const { host = '', port = 0 } = parseHostPort(text) ?? {};
  // Drop the IPv6 zone, which has no meaning on another machine and no field in the header.
  return isIP(host) === 0 ? undefined : { host: canonicalIp(host.replace(/%.*/, '')), port };
}

function startsWith(bytes: Buffer, signature: Buffer): boolean {
  const length = Math.min(bytes.length, signature.length);
  return bytes.subarray(0, length).equals(signature.subarray(0, length));
}

function malformed(detail: string): PeekStep<never> {
  return { kind: 'malformed', detail };
}
