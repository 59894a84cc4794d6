/** A certificate covers host names and IP addresses (RFC 8738). */
import { isIP, isIPv4 } from 'node:net';
import { ipToBytes } from '@xylem/net';

export function toIdentifier(value: string): { readonly type: 'dns' | 'ip'; readonly value: string } {
  return { type: isIP(value) === 0 ? 'dns' : 'ip', value };
}

/** Returns the TLS server name with which a CA validates a name. For an address, that is its reverse DNS name. */
export function toChallengeServerName(name: string): string {
  if (isIP(name) === 0) return name;
  if (isIPv4(name)) return `${name.split('.').toReversed().join('.')}.in-addr.arpa`;
  return `${ipToBytes(name).toString('hex').split('').toReversed().join('.')}.ip6.arpa`;
}
