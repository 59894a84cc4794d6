import { BlockList, isIP } from 'node:net';
import { processProxyEnvironment } from './config.ts';
import type { ProxyEnvironment } from './config.ts';
import { parseHostPort } from './host-port.ts';
import type { HostPort } from './host-port.ts';

/** Variables in order of precedence. As in curl, HTTP_PROXY is ignored, because a CGI request header can set it. */
const VARIABLES = {
  https: ['https_proxy', 'HTTPS_PROXY', 'all_proxy', 'ALL_PROXY'],
  http: ['http_proxy', 'all_proxy', 'ALL_PROXY'],
} as const;

export interface ProxyVariable {
  readonly name: string;
  /** The proxy's URL, which may contain a password. */
  readonly value: string;
}

/**
 * Returns the variable that selects the proxy for a destination, or undefined for a direct connection. The rules are
 * those of curl. An empty variable counts as unset.
 */
export function selectProxyVariable(
  scheme: 'http' | 'https',
  destination: HostPort,
  env: ProxyEnvironment = processProxyEnvironment(),
): ProxyVariable | undefined {
  const firstSet = (names: readonly string[]): ProxyVariable | undefined =>
    names.map((name) => ({ name, value: env[name]?.trim() ?? '' })).find(({ value }) => value !== '');
  const exclusions = firstSet(['no_proxy', 'NO_PROXY'])?.value.split(/[\s,]+/) ?? [];
  return exclusions.some((entry) => excludes(entry, destination)) ? undefined : firstSet(VARIABLES[scheme]);
}

/**
 * Reports whether one NO_PROXY entry matches the destination. Host names are never resolved, so a CIDR range matches
 * only a destination that is given as an IP address. In addition to curl's forms, `*.example.com`, `host:port` and
 * `[::1]` are supported.
 */
function excludes(entry: string, { host, port }: HostPort): boolean {
  const [, pattern = entry, onlyPort] = /^(\[.*\]|[^:]*):(\d+)$/.exec(entry) ?? [];
  if (pattern === '' || (onlyPort !== undefined && Number(onlyPort) !== port)) return false;
  const name = host.toLowerCase().replace(/\.$/, '');
  const domain = pattern.toLowerCase().replace(/\.$/, '');
  if (domain.startsWith('*')) return name.endsWith(domain.slice(1));
  if (isIP(host) !== 0) return inRange(host, pattern.replace(/[[\]]/g, ''));
  return `.${name}`.endsWith(`.${domain.replace(/^\./, '')}`);
}

/** Reports whether `address` matches `range`, which is a single IP address or a CIDR range. */
function inRange(address: string, range: string): boolean {
  const [, network = '', prefix] = /^([^/]*)(?:\/(\d{1,3}))?$/.exec(range) ?? [];
  if (isIP(network) !== isIP(address)) return false;
  const [family, width] = isIP(network) === 6 ? (['ipv6', 128] as const) : (['ipv4', 32] as const);
  const bits = Number(prefix ?? width);
  if (bits > width) return false;
  const list = new BlockList();
  list.addSubnet(network, bits, family);
  return list.check(address, family);
}

/** Returns the proxy URL for a TLS connection to `address` (host:port), including any password, or an empty string. */
export function proxyUrlForAddress(address: string, env?: ProxyEnvironment): string {
  const destination = parseHostPort(address) ?? { host: address, port: 443 };
  return selectProxyVariable('https', destination, env)?.value ?? '';
}
