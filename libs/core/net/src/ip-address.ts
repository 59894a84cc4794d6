import { isIPv4, isIPv6, SocketAddress } from 'node:net';

/**
 * Returns the canonical form of an IP address, for use in logs, comparisons and rate limits. IPv6 follows RFC 5952, and
 * an IPv4-mapped address such as `::ffff:a00:1` becomes IPv4. Any other text is returned unchanged.
 */
export function canonicalIp(address: string): string {
  if (!isIPv6(address)) return address;
  const [plain = '', zone] = address.split('%');
  const canonical = new SocketAddress({ address: plain, family: 'ipv6' }).address;
  return /^::ffff:([\d.]{7,})$/.exec(canonical)?.[1] ?? (zone === undefined ? canonical : `${canonical}%${zone}`);
}

/** Returns the 4 or 16 bytes of a valid IP address. */
export function ipToBytes(address: string): Buffer {
  if (isIPv4(address)) return Buffer.from(address.split('.').map(Number));
  const [head, tail] = address.replace(/%.*/, '').split('::');
  const [left, right] = [groupsToBytes(head), groupsToBytes(tail)];
  return Buffer.concat([left, Buffer.alloc(16 - left.length - right.length), right]);
}

function groupsToBytes(text = ''): Buffer {
  const groups = text === '' ? [] : text.split(':');
  return Buffer.concat(
    groups.map((group) => (isIPv4(group) ? ipToBytes(group) : Buffer.from(group.padStart(4, '0'), 'hex'))),
  );
}

/** Formats 4 or 16 bytes as `canonicalIp` does. */
export function ipFromBytes(bytes: Buffer): string {
  return bytes.length === 4 ? bytes.join('.') : canonicalIp(bytes.toString('hex').replace(/(.{4})(?!$)/g, '$1:'));
}

/** Reports whether a listener on `host` accepts connections to every address of this machine. */
export function isWildcardHost(host: string): boolean {
  return ['0.0.0.0', '::'].includes(canonicalIp(host));
}

/**
 * Returns the address to use for connecting to a local listener that is bound to `host`. A listener on `::` also
 * accepts IPv4.
 */
export function localHostFor(host: string): string {
  return isWildcardHost(host) ? '127.0.0.1' : host;
}
