import { readFileSync } from 'node:fs';
import { Resolver as CaresResolver, lookup } from 'node:dns/promises';
import { isIP, isIPv4 } from 'node:net';
import { explainDescriptorError } from '@xylem/net';
import { hasResolverFiles } from '@xylem/platform';

/** Resolves a host name to all its addresses, IPv4 first. Rejects with an Error that has a node:dns style `code`. */
export type Resolver = (host: string, signal: AbortSignal) => Promise<readonly string[]>;

export interface ResolverFiles {
  /** Path of the hosts file. Defaults to /etc/hosts. */
  readonly hosts?: string;
  /** Path of the file that provides the search list. Defaults to /etc/resolv.conf. */
  readonly resolvConf?: string;
  /** `address:port` of name servers, instead of the system's. */
  readonly servers?: readonly string[];
}

/** Maximum number of search domains, as in resolv.conf(5). */
const MAX_SEARCH = 6;
/** Limits for one query to one server. The dial's deadline bounds the total. */
const QUERY = { timeout: 2_000, tries: 3 } as const;

/**
 * Creates a resolver that queries name servers on the event loop, using c-ares.
 *
 * It avoids getaddrinfo (node:dns `lookup`), which blocks one of the four thread pool threads while a name server is
 * unresponsive, so a few slow dials would stall file I/O, crypto and all other lookups. The hosts file and the search
 * list are implemented here. Other nsswitch.conf sources are not supported.
 */
export function createResolver(files: ResolverFiles = {}): Resolver {
  return async (host, signal) => {
    const listed = lookUpHostsFile(readText(files.hosts ?? '/etc/hosts'), host);
    if (listed.length > 0) return listed;
    // RFC 6761 section 6.3: localhost names are never sent to a name server.
    if (/(?:^|\.)localhost\.?$/i.test(host)) return ['127.0.0.1', '::1'];
    const resolver = new CaresResolver(QUERY);
    if (files.servers !== undefined) resolver.setServers([...files.servers]);
    const cancel = (): void => resolver.cancel();
    signal.addEventListener('abort', cancel, { once: true });
    try {
      return await searchIn(
        resolver,
        expandSearchDomains(readText(files.resolvConf ?? '/etc/resolv.conf'), host),
        signal,
      );
    } finally {
      signal.removeEventListener('abort', cancel);
    }
  };
}

/** Resolver that uses this machine's hosts file and name servers. */
export const systemResolver: Resolver = hasResolverFiles() ? createResolver() : resolveWithGetaddrinfo;

/** libuv runs at most two of these lookups at a time, so they cannot occupy the whole thread pool. */
async function resolveWithGetaddrinfo(host: string, signal: AbortSignal): Promise<readonly string[]> {
  signal.throwIfAborted();
  const aborted = Promise.withResolvers<never>();
  const abort = (): void => aborted.reject(Object.assign(new Error('lookup cancelled'), { code: 'ECANCELLED' }));
  signal.addEventListener('abort', abort, { once: true });
  try {
    const found = await Promise.race([lookup(host, { all: true, order: 'ipv4first' }), aborted.promise]);
    return found.map(({ address }) => address);
  } finally {
    signal.removeEventListener('abort', abort);
  }
}

/** Tries each name in order and returns the addresses of the first one that exists. */
async function searchIn(
  resolver: CaresResolver,
  names: readonly string[],
  signal: AbortSignal,
): Promise<readonly string[]> {
  let missing: Error | undefined;
  for (const name of names) {
    signal.throwIfAborted();
    const [v4, v6] = await Promise.allSettled([resolver.resolve4(name), resolver.resolve6(name)]);
    const addresses = [...(v4.status === 'fulfilled' ? v4.value : []), ...(v6.status === 'fulfilled' ? v6.value : [])];
    if (addresses.length > 0) return addresses;
    const reason: unknown = v4.status === 'rejected' ? v4.reason : undefined;
    const error = reason instanceof Error ? reason : new Error('no address');
    // Stop on a server failure. The name may exist, and the next search domain could resolve to a different host.
    if (!isMissing(error)) throw error;
    missing ??= error;
  }
  throw missing ?? new Error('no name to look up');
}

function isMissing(error: Error): boolean {
  return 'code' in error && (error.code === 'ENOTFOUND' || error.code === 'ENODATA');
}

/** Returns the addresses of `host` in the text of a hosts file, IPv4 first. */
export function lookUpHostsFile(text: string, host: string): readonly string[] {
  const wanted = host.toLowerCase().replace(/\.$/, '');
  const found = text.split('\n').flatMap((line) => {
    const [address = '', ...names] = line.replace(/#.*/, '').trim().split(/\s+/);
    return isIP(address) !== 0 && names.some((name) => name.toLowerCase() === wanted) ? [address] : [];
  });
  return [...found.filter((address) => isIPv4(address)), ...found.filter((address) => !isIPv4(address))];
}

/** Returns the fully qualified names to query, in order, following `search` and `ndots` in resolv.conf(5). */
export function expandSearchDomains(resolvConf: string, host: string): readonly string[] {
  if (host.endsWith('.')) return [host.slice(0, -1)];
  let search: string[] = [];
  let ndots = 1;
  for (const line of resolvConf.split('\n')) {
    const [keyword = '', ...values] = line
      .replace(/[#;].*/, '')
      .trim()
      .split(/\s+/);
    if (keyword === 'search' || keyword === 'domain') search = values.slice(0, MAX_SEARCH);
    if (keyword === 'options') {
      const option = values.map((value) => /^ndots:(\d{1,2})$/.exec(value)?.[1]).find((value) => value !== undefined);
      if (option !== undefined) ndots = Number(option);
    }
  }
  const names = search.map((suffix) => `${host}.${suffix.replace(/\.$/, '')}`);
  const dots = host.split('.').length - 1;
  return dots >= ndots ? [host, ...names] : [...names, host];
}

function readText(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch (error) {
    // Without the hosts file or the search list, the name could resolve to a different host.
    if (explainDescriptorError(error) !== undefined) throw error;
    // Treat a missing or unreadable file as empty, as the system resolver does.
    return '';
  }
}
