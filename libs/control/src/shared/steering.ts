import { isProxyName, type ProxyId } from '@xylem/base';

/** The TLS server name that steers an attempt to `proxy`: `<proxy>.<domain>`. */
export function serverNameFor(proxy: ProxyId, domain: string): string {
  return `${proxy}.${domain}`;
}

/** Who serves a connection to the public port. */
export type Destination =
  /** This root proxy, with its own certificate. */
  | { readonly kind: 'here' }
  /** Another root proxy: it gets the bytes as they are, so that TLS is between the agent and it. */
  | { readonly kind: 'proxy'; readonly proxy: ProxyId }
  /** A registry, for machines that have no certificate yet, or one to renew. */
  | { readonly kind: 'enrolment' };

/**
 * Where the server name of a TLS hello leads. A name that no member bears leads here: the agent's handshake fails at once, and that
 * tells it that its wish is not honoured, where a closed socket would only look like a lost connection.
 */
export function destinationOf(
  name: string | undefined,
  self: ProxyId,
  domain: string,
  isMember: (proxy: ProxyId) => boolean,
): Destination {
  if (name === undefined) return { kind: 'here' };
  if (isEnrolmentServerName(name, domain)) return { kind: 'enrolment' };
  const proxy = proxyOfServerName(name, domain);
  return proxy === undefined || proxy === self || !isMember(proxy) ? { kind: 'here' } : { kind: 'proxy', proxy };
}

/**
 * The root proxy that a server name asks for; undefined for the bare domain and for every name outside it. Server names
 * are compared without case and without a trailing dot (RFC 6066 section 3, RFC 4343).
 */
export function proxyOfServerName(name: string, domain: string): ProxyId | undefined {
  const label = labelBelow(name, domain);
  return label !== undefined && isProxyName(label) ? (label as ProxyId) : undefined;
}

/** Whether a server name asks for a registry's enrolment: `enrol.<domain>`. */
function isEnrolmentServerName(name: string, domain: string): boolean {
  return labelBelow(name, domain) === 'enrol';
}

function labelBelow(name: string, domain: string): string | undefined {
  const canonical = name.toLowerCase().replace(/\.$/, '');
  const suffix = `.${domain.toLowerCase()}`;
  return canonical.endsWith(suffix) ? canonical.slice(0, -suffix.length) : undefined;
}
