/** Root proxies and registries must agree on the names that a supplied certificate covers, so both use these functions. */
import type { X509Certificate } from 'node:crypto';
import { isIP } from 'node:net';

/** Returns the DNS names of a certificate in lower case. As in browsers, the common name does not count. */
export function readDnsNames({ subjectAltName = '' }: Pick<X509Certificate, 'subjectAltName'>): string[] {
  // Node escapes the commas inside a value.
  return subjectAltName.split(', ').flatMap((entry) => /^DNS:([\w*.-]+)$/.exec(entry)?.[1]?.toLowerCase() ?? []);
}

/** Whether one of a certificate's DNS names matches a lower-case host name. A wildcard stands for exactly one label. */
export function coversHost(names: readonly string[], host: string): boolean {
  return isIP(host) === 0 && (names.includes(host) || names.includes(host.replace(/^[^.]+(?=\.[^.]+\.)/, '*')));
}
