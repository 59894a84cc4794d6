import type { Target } from '@xylem/base';
import { findDatabaseProtocol } from '@xylem/client/cluster/known-databases';
import { fetchNames } from '@xylem/client/cluster/root-proxy-client';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { listDnsPatterns, listNetworkPorts, listSiteNames, readCachedNames } from '@xylem/client/cluster/name-cache';
import type { CachedNames } from '@xylem/client/cluster/name-cache';

/** Minimum interval between refreshes from the root cluster. */
const FRESH_MS = 10_000;

/** Caches the names of the sites that have nodes or networks available to this user. */
export class SiteCache {
  readonly #config: ClientConfig;
  #cached: CachedNames;
  #names: ReadonlySet<string>;
  #refreshing: Promise<void> | undefined;
  #refreshedAt = -Infinity;

  constructor(config: ClientConfig) {
    this.#config = config;
    this.#cached = readCachedNames(config.identityDir);
    this.#names = new Set(listSiteNames(this.#cached));
  }

  /** The nodes and networks as of the latest refresh. The object is replaced whenever a refresh succeeds. */
  get listing(): CachedNames {
    return this.#cached;
  }

  /** The cached DNS names and suffixes that sites offer, each followed by its site, such as `*.monitoring.berlin`. */
  get dnsPatterns(): readonly string[] {
    return listDnsPatterns(this.#cached);
  }

  /**
   * Reports whether a host name belongs to a site, without a refresh. A name with more than two labels must be under an
   * offered DNS suffix, because a site may have the name of a public top-level domain.
   */
  isKnownHost(host: string): boolean {
    const dot = host.lastIndexOf('.');
    const [node, leaf] = [host.slice(0, dot), host.slice(dot + 1)];
    if (dot === -1 || !this.#names.has(leaf)) return false;
    return !node.includes('.') || listNetworkPorts(this.#cached, { leaf, node }).length > 0;
  }

  /**
   * Reports whether the target is a cached database, even if its site is no longer listed. This lets the proxy tell a
   * database client why its connection is refused.
   */
  isKnownDatabase(target: Target): boolean {
    return findDatabaseProtocol(this.#config.identityDir, target) !== undefined;
  }

  /** Like `isKnownHost`, but refreshes the cache if the name is not known. */
  async hasHost(host: string): Promise<boolean> {
    if (!this.isKnownHost(host)) await this.all();
    return this.isKnownHost(host);
  }

  /**
   * Returns the names, refreshing them if they are stale. Falls back to the cache if the root cluster is unreachable.
   */
  async all(): Promise<ReadonlySet<string>> {
    if (performance.now() - this.#refreshedAt > FRESH_MS) this.#refreshing ??= this.#refresh();
    await this.#refreshing;
    return this.#names;
  }

  /** Fetches the names even if they are fresh. Never rejects. */
  refresh(): Promise<void> {
    return (this.#refreshing ??= this.#refresh());
  }

  async #refresh(): Promise<void> {
    const names = await fetchNames(this.#config).catch(() => undefined);
    this.#cached = names ?? this.#cached;
    this.#names = new Set(listSiteNames(this.#cached));
    this.#refreshedAt = performance.now();
    this.#refreshing = undefined;
  }
}
