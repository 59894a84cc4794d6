import { isIP } from 'node:net';
import { formatHostPort } from '@xylem/net';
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
}

/** Maximum header size. The addresses take at most 52 bytes, and the remaining fields are skipped. */
export const MAX_PROXY_HEADER_BYTES = 4_096;

const SIGNATURE_1 = Buffer.from('PROXY ');
const SIGNATURE_2 = Buffer.from('\r\n\r\n\0\r\nQUIT\n', 'latin1');
const MAX_LINE_BYTES = 107;
const LINE = /^PROXY TCP[46] (\S+) \S+ (\d{1,5}) \d{1,5}$/;
const FIXED_BYTES = 16;
/** Version 2 in the upper half of the byte, the command in the lower one. */
const LOCAL = 0x20;
const PROXIED = 0x21;
const TCP_4 = 0x11;
const TCP_6 = 0x21;

/** Whether a connection begins with a header of either version; a few bytes are enough to tell. */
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
  if (line.startsWith('PROXY UNKNOWN')) return { kind: 'seen', value: { length, source: undefined } };
  const [, host = '', port = ''] = LINE.exec(line) ?? [];
  if (isIP(host) === 0 || Number(port) > 65_535) return malformed('PROXY v1 header has no source address');
  return { kind: 'seen', value: { length, source: formatHostPort({ host, port: Number(port) }) } };
}

function readBinary(bytes: Buffer): PeekStep<ProxyHeader> {
  if (bytes.length < FIXED_BYTES) return { kind: 'more' };
  const [command, family] = [bytes[12], bytes[13]];
  const length = FIXED_BYTES + bytes.readUInt16BE(14);
  if (length > MAX_PROXY_HEADER_BYTES) return malformed('PROXY header is too long');
  if (bytes.length < length) return { kind: 'more' };
  if (command === LOCAL) return { kind: 'seen', value: { length, source: undefined } };
  const source = command === PROXIED ? readSource(family, bytes.subarray(FIXED_BYTES, length)) : undefined;
  return source === undefined
    ? malformed('PROXY v2 header has no source address')
    : { kind: 'seen', value: { length, source } };
}

/** Source address, destination address, source port, destination port. */
function readSource(family: number | undefined, addresses: Buffer): string | undefined {
  if (family === TCP_4 && addresses.length >= 12) {
    return formatHostPort({ host: addresses.subarray(0, 4).join('.'), port: addresses.readUInt16BE(8) });
  }
  if (family !== TCP_6 || addresses.length < 36) return undefined;
  const groups = Array.from({ length: 8 }, (_, index) => addresses.readUInt16BE(2 * index).toString(16));
  return formatHostPort({ host: groups.join(':'), port: addresses.readUInt16BE(32) });
}

function startsWith(bytes: Buffer, signature: Buffer): boolean {
  const length = Math.min(bytes.length, signature.length);
  return bytes.subarray(0, length).equals(signature.subarray(0, length));
}

function malformed(detail: string): PeekStep<never> {
  return { kind: 'malformed', detail };
}
