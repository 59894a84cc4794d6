/**
 * Offset of UDP ports. A port and its protocol are encoded as one number, so that lists, rules and signatures handle
 * TCP and UDP alike: 53/tcp is 53, and 53/udp is 65,536 + 53.
 */
const UDP = 65_536;
const PORT = /^([1-9][0-9]{0,4})(?:\/tcp|(\/udp))?$/i;
const RANGE = /^(\d+)(\/[a-z]+)?(?: *- *(\d+)(\/[a-z]+)?)?$/i;

/** Consecutive ports of one protocol, both ends included. */
export interface PortRange {
  readonly from: number;
  readonly to: number;
}

export function isPort(value: number): boolean {
  return Number.isInteger(value) && value > 0 && value < 2 * UDP && value !== UDP;
}

export function isUdp(port: number): boolean {
  return port > UDP;
}

/** Encodes a UDP port number. */
export function udpPort(number: number): number {
  return UDP + number;
}

/** Returns the port number without the protocol offset. */
export function portNumber(port: number): number {
  return port % UDP;
}

/** Parses `22`, `22/tcp` or `53/udp`; the protocol may be in any letter case. Returns undefined for anything else. */
export function parsePort(text: string): number | undefined {
  const [, digits, udp] = PORT.exec(text) ?? [];
  const number = Number(digits);
  if (!(number < UDP)) return undefined;
  return udp === undefined ? number : udpPort(number);
}

/**
 * Parses one port, or a range such as `8000-8100`, `8000-8100/udp` or `8000/udp-8100/udp`. Returns undefined for anything
 * else, including a descending range and one that mixes protocols.
 */
export function parsePortRange(text: string): PortRange | undefined {
  const [, first, firstProtocol, last = first, lastProtocol] = RANGE.exec(text) ?? [];
  const from = parsePort(`${first}${firstProtocol ?? lastProtocol ?? ''}`);
  const to = parsePort(`${last}${lastProtocol ?? firstProtocol ?? ''}`);
  if (from === undefined || to === undefined || from > to || isUdp(from) !== isUdp(to)) return undefined;
  return { from, to };
}

/** The canonical form of a range: `22`, `8000-8100` or `8000-8100/udp`. */
export function formatPortRange({ from, to }: PortRange): string {
  return from === to ? String(formatPort(to)) : `${portNumber(from)}-${formatPort(to)}`;
}

/** Formats a port for display: 53 or `53/udp`. */
export function formatPort(port: number): number | string {
  return isUdp(port) ? `${portNumber(port)}/udp` : port;
}
