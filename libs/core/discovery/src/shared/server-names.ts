import { isProxyName, type ProxyId } from '@xylem/base';

/** Returns the TLS server name that routes a connection to `proxy`: `<proxy>.<domain>`. */
export function serverNameFor(proxy: ProxyId, domain: string): string {
  return `${proxy}.${domain}`;
}

/** Where a connection to the public port is routed. */
export type Destination =
  /** The connection terminates at this root proxy. */
  | { readonly kind: 'here' }
  /** The connection is relayed unchanged to another root proxy, where TLS terminates. */
  | { readonly kind: 'proxy'; readonly proxy: ProxyId }
  /** The connection is relayed to a registry, for a machine that is enrolling or renewing its certificate. */
  | { readonly kind: 'enrolment' };

/**
 * Routes a connection by its TLS server name. An unknown name is served locally, so the agent gets an immediate
 * certificate mismatch. Closing the socket instead would look like a lost connection.
 */
export function routeByServerName(
  name: string | undefined,
  self: ProxyId,
  domain: string,
  isMember: (proxy: ProxyId) => boolean,
): Destination {
  if (name === undefined) return { kind: 'here' };
  if (isEnrolmentServerName(name, domain)) return { kind: 'enrolment' };
  const proxy = parseProxyServerName(name, domain);
  return proxy === undefined || proxy === self || !isMember(proxy) ? { kind: 'here' } : { kind: 'proxy', proxy };
}

/**
 * Returns the root proxy ID in a server name, or undefined for the bare domain and for names outside it. Case and a
 * trailing dot are ignored (RFC 6066 section 3, RFC 4343).
 */
export function parseProxyServerName(name: string, domain: string): ProxyId | undefined {
  const label = labelBelow(name, domain);
  return label !== undefined && isProxyName(label) ? (label as ProxyId) : undefined;
}

/** Reports whether a server name is the enrolment name, `enrol.<domain>`. */
function isEnrolmentServerName(name: string, domain: string): boolean {
  return labelBelow(name, domain) === 'enrol';
}

function labelBelow(name: string, domain: string): string | undefined {
  const canonical = name.toLowerCase().replace(/\.$/, '');
  const suffix = `.${domain.toLowerCase()}`;
  return canonical.endsWith(suffix) ? canonical.slice(0, -suffix.length) : undefined;
}
