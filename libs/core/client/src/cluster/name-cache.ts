import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { findClosestNames } from '@xylem/base/closest-names';
import {
  isName,
  escapeUnprintable,
  formatTarget,
  matchesNetworkPattern,
  parseNetworkPattern,
  parsePortRange,
} from '@xylem/base';
import type { Target } from '@xylem/base';
import { readTextOrEmpty } from '@xylem/platform';
import type { access } from '@xylem/wire/access';
import { CommandError, STATUS } from '../terminal/exit.ts';
import { listDatabases, rememberDatabases } from './known-databases.ts';
import { listProfiles } from '../profiles/profiles.ts';
import { learnAddresses } from '../profiles/learned-addresses.ts';
import type { LoginLocation } from '../profiles/learned-addresses.ts';

/** Holds one `<node>.<site>` per line. Shell completion reads this file. */
const NODES_FILE = 'nodes';
/** Holds one `<site> <pattern> <port range>...` per line. */
const NETWORKS_FILE = 'networks';
/** Holds one host:port per line. */
const ROOT_PROXIES_FILE = 'root-proxies';
const MAX_SUGGESTIONS = 3;

/** A subnet or DNS suffix that a site offers to the user. */
export interface CachedNetwork {
  readonly leaf: string;
  readonly pattern: string;
  readonly ports: readonly string[];
}

/** Node names, networks and root proxy addresses from the root cluster, cached in the identity directory. */
export interface CachedNames {
  /** Node names, as `<node>.<site>`. */
  readonly nodes: readonly string[];
  /** Ports of each node. Empty if the names were read from the cache. */
  readonly ports: ReadonlyMap<string, readonly number[]>;
  readonly networks: readonly CachedNetwork[];
  /** Root proxy addresses, as host:port. */
  readonly rootProxies: readonly string[];
}

export interface NameWatcher {
  /** Called whenever a login's names are cached. `sites` includes the sites that need an access request. */
  readonly onNamesCached?: (directory: string, sites: readonly string[], dnsPatterns: readonly string[]) => void;
}

let watchers: readonly NameWatcher[] = [];

/** Sets the watchers for the whole process, because nearly every command updates the cache along the way. */
export function setNameWatchers(list: readonly NameWatcher[]): void {
  watchers = list;
}

export function readCachedNames(directory: string): CachedNames {
  const [nodes, rootProxies] = [NODES_FILE, ROOT_PROXIES_FILE].map((file) => linesOf(join(directory, file)));
  const networks = linesOf(join(directory, NETWORKS_FILE)).map((line) => {
    const [leaf = '', pattern = '', ...ports] = line.split(' ');
    return { leaf, pattern, ports };
  });
  return { nodes: nodes ?? [], ports: new Map(), networks, rootProxies: rootProxies ?? [] };
}

/**
 * Caches the names in a ListNodes response, which must cover all leaf clusters. A drill's names are only returned,
 * because they would compete with the original's for short host names, even after the drill has been deleted.
 */
export function cacheNames(login: LoginLocation, response: access.ListNodesResponse): CachedNames {
  const { leaves, absent, rootProxies, requestable, addressStatement } = response;
  const directory = login.identityDir;
  // Ignore a failure, which happens only if the user has logged out meanwhile.
  if (addressStatement !== undefined && !login.isRootGiven)
    learnAddresses(login, addressStatement).catch(() => undefined);
  const ports = new Map(
    [...leaves, ...absent].flatMap(({ leaf, nodes: own }) =>
      // Validate the names, because they are later used in shells and in ssh_config.
      own
        .filter(({ name }) => isName(name) && isName(leaf))
        .map((node) => [`${node.name}.${leaf}`, node.ports] as const),
    ),
  );
  const nodes = [...ports.keys()];
  const networks = leaves
    .flatMap(({ leaf, networks: list }) => (list?.entries ?? []).map((entry) => ({ ...entry, leaf })))
    .filter(
      (entry) => isName(entry.leaf) && parseNetworkPattern(entry.pattern).ok && entry.ports.every(parsePortRange),
    );
  const names = { nodes, ports, networks, rootProxies: rootProxies.map(escapeUnprintable) };
  rememberDatabases(directory, listDatabases(response));
  try {
    const cached = response.isDrill === true ? { nodes: [], networks: [] } : names;
    writeFileSync(join(directory, NODES_FILE), cached.nodes.map((name) => `${name}\n`).join(''), { mode: 0o600 });
    const lines = cached.networks.map((entry) => `${[entry.leaf, entry.pattern, ...entry.ports].join(' ')}\n`);
    if (lines.length === 0) rmSync(join(directory, NETWORKS_FILE), { force: true });
    else writeFileSync(join(directory, NETWORKS_FILE), lines.join(''), { mode: 0o600 });
    writeFileSync(join(directory, ROOT_PROXIES_FILE), names.rootProxies.map((at) => `${at}\n`).join(''), {
      mode: 0o600,
    });
    const onRequest = (requestable?.nodes ?? []).map(({ leaf }) => leaf).filter(isName);
    for (const { onNamesCached } of watchers)
      onNamesCached?.(directory, [...listSiteNames(names), ...onRequest], listDnsPatterns(names));
  } catch {
    // A directory that is managed by another tool may be read-only. The cache is optional.
  }
  return names;
}

/** Returns the sorted names of the sites at which the user may dial a node or a network. */
export function listSiteNames({ nodes, networks }: CachedNames): readonly string[] {
  const sites = [...nodes.map((name) => name.slice(name.indexOf('.') + 1)), ...networks.map(({ leaf }) => leaf)];
  return [...new Set(sites)].sort();
}

/** Returns the DNS names and suffixes that sites offer, each followed by its site, such as `*.monitoring.berlin`. */
export function listDnsPatterns({ networks }: CachedNames): readonly string[] {
  return networks.flatMap(({ leaf, pattern }) => (pattern.includes('/') ? [] : `${pattern}.${leaf}`));
}

/** Returns the port ranges, such as `8000-8100`, of the networks that contain the target's host. */
export function listNetworkPorts({ networks }: CachedNames, { leaf, node }: Omit<Target, 'port'>): readonly string[] {
  return networks.flatMap((entry) =>
    entry.leaf === leaf && matchesNetworkPattern(entry.pattern, node) ? entry.ports : [],
  );
}

/**
 * Reports whether an offered network contains the target's host. Throws a CommandError if such networks exist but none
 * offers the target's port.
 */
export function isInOfferedNetwork(names: CachedNames, target: Target): boolean {
  const listed = listNetworkPorts(names, target);
  const ranges = listed.flatMap((text) => parsePortRange(text) ?? []);
  if (ranges.length === 0) return false;
  if (ranges.some(({ from, to }) => from <= target.port && target.port <= to)) return true;
  const problem = target.port === 0 ? 'needs a port' : 'is not available';
  throw new CommandError(
    STATUS.noHost,
    `${formatTarget(target)} ${problem}; its network offers you ${listed.join(', ')}`,
  );
}

function linesOf(file: string): readonly string[] {
  return readTextOrEmpty(file).split('\n').filter(Boolean);
}

/** Returns the known names that are closest to a mistyped one, including ties. */
export function closestNames(name: string, known: readonly string[]): readonly string[] {
  return findClosestNames(name, known, Math.max(2, Math.floor(name.length / 4))).slice(0, MAX_SUGGESTIONS);
}

/** Returns a suffix for an unknown-name error: the closest known names, or else the command that lists them all. */
export function formatSuggestion(name: string, known: readonly string[], list: string): string {
  const offered = known.includes(name) ? [] : closestNames(name, known);
  return offered.length === 0 ? `; see: ${list}` : `; did you mean ${offered.map(escapeUnprintable).join(' or ')}?`;
}

/** Like `formatSuggestion`, but also explains a node name that ends with a profile's DNS suffix or name. */
export function formatNodeSuggestion(name: string, known: readonly string[]): string {
  for (const { name: profile, suffix } of listProfiles()) {
    const ending = [`.${suffix}`, `.${profile}`].find((each) => name.endsWith(each));
    const short = ending === undefined ? '' : name.slice(0, -ending.length);
    if (!short.includes('.') || known.some((node) => node.endsWith(ending ?? ''))) continue;
    return `; for profile ${profile}, write ${short} with --profile ${profile}, or ${short}.${suffix} in other programs`;
  }
  return formatSuggestion(name, known, 'xylem ls');
}
