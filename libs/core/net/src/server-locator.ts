import { readFileSync } from 'node:fs';
import { isIP } from 'node:net';
import { join } from 'node:path';
import { BoundedMap } from '@xylem/base/bounded-map';
import { writeFileDurably } from '@xylem/platform';
import { DiagnosedError } from './connect-error.ts';
import { resolveAtAuthority } from './dns/authority.ts';
import type { Resolver } from './dns/resolve.ts';
import { formatHostPort, isPrivateAddress, readHostPort } from './host-port.ts';
import type { HostPort } from './host-port.ts';
import { listInterfaceAddresses } from './interface-addresses.ts';
import { canonicalIp, isWildcardHost } from './ip-address.ts';
import { KnownAddresses } from './known-addresses.ts';

export interface ServerLocatorOptions {
  /** Where the addresses are kept for the next process. */
  readonly directory?: string | undefined;
  /** Set for a site proxy: the addresses (host:port) at which it listens, or is reached. They are never dialled. */
  readonly own?: readonly string[] | undefined;
  readonly askAuthority?: typeof resolveAtAuthority;
}

const FILE = 'server-ips.json';
const MAX_ENTRIES = 16;
/** How long an answer of the authoritative name servers is reused. */
const AUTHORITY_MS = 30_000;

/**
 * Finds the server from inside a site whose local DNS may send the server's name to a site proxy, as a wildcard record
 * does. It then asks the name's authoritative servers. The IP address that last worked serves when no DNS answers, as
 * after a power cut. In a site that has never had a site proxy, it changes no lookup and writes no file.
 *
 * No address needs to be trusted, because every client verifies the server's certificate.
 */
export class ServerLocator {
  readonly #options: ServerLocatorOptions;
  readonly #known = new KnownAddresses();
  /** The IP address at which each host name was last reached. */
  readonly #servers = new BoundedMap<string, string>(MAX_ENTRIES);
  /** As host:port. Former addresses stay, because a DNS record may still name them. */
  #siteProxies: readonly string[] = [];
  #latestAnswer: readonly string[] = [];
  #authority: { readonly host: string; readonly atMs: number; readonly answer: Promise<readonly string[]> } | undefined;

  constructor(options: ServerLocatorOptions) {
    this.#options = options;
    try {
      this.#load();
    } catch {
      // The file is only a cache.
    }
  }

  /** Records the addresses (host:port) of the site's site proxies. */
  addSiteProxies(addresses: readonly string[]): void {
    if (addresses.every((address) => this.#siteProxies.includes(address))) return;
    this.#siteProxies = [...new Set([...addresses, ...this.#siteProxies])].slice(0, MAX_ENTRIES);
    this.#save();
  }

  /** Records that a handshake with the server has succeeded at the IP address `ip`. */
  remember({ host, port }: HostPort, ip: string): void {
    const before = this.#servers.get(host);
    if (host === ip || before === ip) return;
    if (before !== undefined) {
      // A private address may be one of a site proxy's that it does not advertise.
      const doubt = (each: string): number =>
        this.#isSiteProxy(each, port) ? 2 : Number(isPrivateAddress(formatHostPort({ host: each, port })));
      // Servers that take turns in DNS must not cause a write for each connection.
      if (doubt(ip) > doubt(before) || (doubt(ip) === doubt(before) && this.#latestAnswer.includes(before))) return;
    }
    this.#servers.set(host, ip);
    this.#known.remember(host, ip);
    this.#save();
  }

  /** Returns a resolver for the server's name. It lists site proxies last, which can pass a connection on. */
  wrap(resolve: Resolver, port: number): Resolver {
    if (!this.#isNeeded) return resolve;
    const isSiteProxy = (ip: string): boolean => this.#isSiteProxy(ip, port);
    const format = (host: string): string => formatHostPort({ host, port });
    const own = this.#options.own?.flatMap(expandListenAddress) ?? [];
    const lookUp = this.#known.wrap(async (host, signal) => {
      const local = await resolve(host, signal);
      this.addSiteProxies(local.map(format).filter((address) => own.includes(address)));
      const proxies = local.filter(isSiteProxy);
      this.#latestAnswer = proxies.length === 0 ? local : [...(await this.#askAuthority(host)), ...proxies];
      return this.#latestAnswer;
    });
    return async (host, signal) => {
      const found = (await lookUp(host, signal)).filter((ip) => !own.includes(format(ip)));
      if (found.length > 0) return found.toSorted((a, b) => Number(isSiteProxy(a)) - Number(isSiteProxy(b)));
      const problem = `local DNS sends ${host} to this site proxy, and the name's public DNS servers gave no other address`;
      const remedy = `exempt that name in local DNS (for dnsmasq: server=/${host}/#), or put the server's IP address in this machine's hosts file`;
      throw new DiagnosedError(['other', problem, remedy]);
    };
  }

  get #isNeeded(): boolean {
    return this.#options.own !== undefined || this.#siteProxies.length > 0;
  }

  #isSiteProxy(host: string, port: number): boolean {
    return this.#siteProxies.includes(formatHostPort({ host, port }));
  }

  #askAuthority(host: string): Promise<readonly string[]> {
    const { askAuthority = resolveAtAuthority } = this.#options;
    if (this.#authority?.host !== host || performance.now() - this.#authority.atMs > AUTHORITY_MS)
      this.#authority = { host, atMs: performance.now(), answer: askAuthority(host) };
    return this.#authority.answer;
  }

  #load(): void {
    const { directory } = this.#options;
    if (directory === undefined) return;
    const stored = JSON.parse(readFileSync(join(directory, FILE), 'utf8')) as { servers: object; siteProxies: [] };
    this.#siteProxies = stored.siteProxies.map(String);
    for (const [host, ip] of Object.entries(stored.servers) as [string, unknown][]) {
      if (typeof ip !== 'string' || isIP(ip) === 0) continue;
      this.#servers.set(host, ip);
      this.#known.remember(host, ip);
    }
  }

  #save(): void {
    const { directory } = this.#options;
    if (directory === undefined || !this.#isNeeded) return;
    const stored = { servers: Object.fromEntries(this.#servers), siteProxies: this.#siteProxies };
    try {
      writeFileDurably(join(directory, FILE), `${JSON.stringify(stored)}\n`, 0o600);
    } catch {
      // On a full or read-only disk, the addresses last as long as this process.
    }
  }
}

/** Replaces a wildcard host with each of this machine's current addresses. */
function expandListenAddress(address: string): readonly string[] {
  const { host, port } = readHostPort(address);
  const hosts = isWildcardHost(host) ? (listInterfaceAddresses() ?? []).map((each) => each.address) : [host];
  return hosts.map((each) => formatHostPort({ host: canonicalIp(each), port }));
}
