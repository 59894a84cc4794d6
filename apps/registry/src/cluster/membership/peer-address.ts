import { parseHostPort } from '@xylem/net';
import { unmapIpv4Address } from '@xylem/service';

/** Returns the IP address of a peer's host:port, with an IPv4 address in its usual form. */
export function readIpAddress(hostPort: string): string {
  return unmapIpv4Address(parseHostPort(hostPort)?.host ?? '');
}
