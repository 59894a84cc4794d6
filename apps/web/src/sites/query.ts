import { formatPort } from '@xylem/base';
import { countOfflineMachines, isSiteOffline, wellKnownService } from './sites.ts';
import type { Site, SiteNode } from './sites.ts';

/** What the list of sites shows. Each key is a URL parameter, and an empty string selects the default. */
export interface SiteQuery {
  readonly q: string;
  /** `favourites` or `recent`. */
  readonly view: string;
  /** `online` or `offline`. A site with machines in both states matches both. */
  readonly status: string;
  /** A service such as `ssh`, or `tcp` or `udp`. */
  readonly protocol: string;
  /** Comma-separated trusted labels, such as `env=prod`, all of which a node must have. */
  readonly label: string;
  /** A key of ORDERS. The default is by name. */
  readonly sort: string;
  /** `all` or `none`. By default, sites are folded unless the list is short. */
  readonly fold: string;
  /** Comma-separated names of the sites that the user has unfolded or folded. */
  readonly open: string;
  readonly closed: string;
  /** Comma-separated names of the sites that show all their nodes. */
  readonly full: string;
}

export type SiteListRow =
  | { readonly kind: 'site'; readonly key: string; readonly site: Site; readonly isOpen: boolean }
  | { readonly kind: 'node'; readonly key: string; readonly site: Site; readonly node: SiteNode }
  | { readonly kind: 'more'; readonly key: string; readonly site: Site; readonly isFull: boolean };

/** Number of nodes that an unfolded site shows until the user chooses to show all of them. */
const PREVIEW_NODES = 8;
/** Sites are unfolded by default if the whole list then has at most this many rows. */
const MAX_UNFOLDED_ROWS = 40;
const MAX_LABEL_CHOICES = 200;

const ORDERS = new Map<string, (sites: readonly Site[]) => readonly Site[]>([
  ['name-desc', (sites) => sites.toReversed()],
  ['status', (sites) => sites.toSorted((a, b) => rankHealth(a) - rankHealth(b))],
  ['nodes', (sites) => sites.toSorted((a, b) => b.nodes.length - a.nodes.length)],
  ['connections', (sites) => sites.toSorted((a, b) => b.openConnections - a.openConnections)],
]);

/** Offline sites come first, then those with an offline machine, then those that lack a tunnel. */
function rankHealth(site: Site): number {
  return isSiteOffline(site) ? -2 : countOfflineMachines(site) > 0 ? -1 : site.held / (site.proxies || 1);
}

/** Reads a URL's query string. Unknown values of `view`, `status`, `sort` and `fold` select the default. */
export function parseSiteQuery(search: string): SiteQuery {
  const parameters = new URLSearchParams(search);
  const text = (key: string): string => parameters.get(key) ?? '';
  const oneOf = (key: string, values: readonly string[]): string => (values.includes(text(key)) ? text(key) : '');
  return {
    q: text('q'),
    view: oneOf('view', ['favourites', 'recent']),
    status: oneOf('status', ['online', 'offline']),
    protocol: text('protocol'),
    label: text('label').toLowerCase(),
    sort: oneOf('sort', [...ORDERS.keys()]),
    fold: oneOf('fold', ['all', 'none']),
    open: text('open'),
    closed: text('closed'),
    full: text('full'),
  };
}

export function formatSiteQuery(query: SiteQuery): string {
  const text = new URLSearchParams(Object.entries({ ...query }).filter(([, value]) => value !== '')).toString();
  return text === '' ? '' : `?${text}`;
}

/** Adds a name to a comma-separated list, or removes it. */
export function setListed(list: string, name: string, isListed: boolean): string {
  const others = list.split(',').filter((other) => other !== '' && other !== name);
  return (isListed ? [...others, name] : others).join();
}

/** Sorts sites by the selected order. The input must be sorted by name, so that ties stay in name order. */
export function sortSites(sites: readonly Site[], sort: string): readonly Site[] {
  return ORDERS.get(sort)?.(sites) ?? sites;
}

/** Returns the protocols that these sites offer, for use in the protocol filter. */
export function listProtocols(sites: readonly Site[]): readonly string[] {
  const found = new Set<number>();
  const databases = new Set<string>();
  for (const { nodes } of sites)
    for (const { ports, databaseProtocol } of nodes) {
      for (const port of ports) found.add(port);
      if (databaseProtocol !== undefined) databases.add(databaseProtocol);
    }
  const names = [...found].flatMap((port) => [wellKnownService(port), transportOf(port)]);
  return [...new Set([...names, ...databases])].filter(Boolean).toSorted();
}

/** Returns the trusted labels of these sites and their nodes for the label filter, omitting the rarest. */
export function listLabelChoices(sites: readonly Site[]): readonly string[] {
  const counts = new Map<string, number>();
  for (const site of sites)
    for (const { labels = [] } of [site, ...site.nodes])
      for (const label of labels) counts.set(label, (counts.get(label) ?? 0) + 1);
  const common = [...counts].sort(([, a], [, b]) => b - a).slice(0, MAX_LABEL_CHOICES);
  return common.map(([label]) => label).sort();
}

function transportOf(port: number): string {
  return String(formatPort(port)).endsWith('udp') ? 'udp' : 'tcp';
}

/** Matches service names by prefix. With substring matching, `stg` would find every node that offers postgres. */
function offersService(ports: readonly number[], prefix: string): boolean {
  return ports.some((port) => wellKnownService(port).startsWith(prefix));
}

/** Filters sites and their nodes. Every search word must occur in the site's keywords or in those of one node. */
export function filterSites(sites: readonly Site[], { q, status, protocol, label }: SiteQuery): readonly Site[] {
  const words = q
    .toLowerCase()
    .split(/[\s.:]+/)
    .filter(Boolean);
  const hasProtocol = (port: number): boolean => wellKnownService(port) === protocol || transportOf(port) === protocol;
  const wantedLabels = label.split(',').filter(Boolean);
  const found: Site[] = [];
  for (const site of sites) {
    if (status === 'online' ? isSiteOffline(site) : status === 'offline' && countOfflineMachines(site) === 0) continue;
    const missing = words.filter((word) => !site.keywords.includes(word));
    const missingLabels = wantedLabels.filter((each) => !site.labels.includes(each));
    if (missing.length + missingLabels.length === 0 && protocol === '') {
      found.push(site);
      continue;
    }
    const nodes = site.nodes.filter(
      ({ keywords, ports, labels = [], databaseProtocol = '' }) =>
        missingLabels.every((each) => labels.includes(each)) &&
        missing.every(
          (word) => keywords.includes(word) || offersService(ports, word) || databaseProtocol.startsWith(word),
        ) &&
        (protocol === '' || protocol === databaseProtocol || ports.some(hasProtocol)),
    );
    if (nodes.length > 0) found.push(nodes.length === site.nodes.length ? site : { ...site, nodes });
  }
  return found;
}

/** Returns the nodes that get rows of their own when the site is unfolded. */
export function listFoldedNodes({ nodes, ownNode }: Site): readonly SiteNode[] {
  return ownNode === undefined ? nodes : nodes.filter((node) => node !== ownNode);
}

/**
 * Flattens sites into rows of equal height. A single-machine site is folded into one row by default, unless the query
 * has filtered out its `ownNode`.
 */
export function buildSiteRows(sites: readonly Site[], query: SiteQuery): readonly SiteListRow[] {
  const open = new Set(query.open.split(','));
  const closed = new Set(query.closed.split(','));
  const full = new Set(query.full.split(','));
  const isOneRow = ({ nodes, ownNode }: Site): boolean => ownNode !== undefined && nodes.includes(ownNode);
  const countRows = (site: Site): number => 1 + (isOneRow(site) ? 0 : Math.min(site.nodes.length, PREVIEW_NODES + 1));
  const isShort = sites.reduce((total, site) => total + countRows(site), 0) <= MAX_UNFOLDED_ROWS;
  const rows: SiteListRow[] = [];
  for (const site of sites) {
    const { name } = site;
    const isOpenByDefault = query.fold === '' ? isShort && !isOneRow(site) : query.fold === 'none';
    const isOpen = isOpenByDefault ? !closed.has(name) : open.has(name);
    rows.push({ kind: 'site', key: name, site, isOpen });
    if (!isOpen) continue;
    const nodes = listFoldedNodes(site);
    const isLong = nodes.length > PREVIEW_NODES + 1;
    const isFull = full.has(name);
    for (const node of isLong && !isFull ? nodes.slice(0, PREVIEW_NODES) : nodes)
      rows.push({ kind: 'node', key: `${node.name}.${name}`, site, node });
    if (isLong) rows.push({ kind: 'more', key: `${name}/more`, site, isFull });
  }
  return rows;
}
