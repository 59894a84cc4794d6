import { buildMatrix, formatApproximateDuration } from '@xylem/status';
import { formatPort, udpPort } from '@xylem/base';
import type { access } from '@xylem/wire/access';

export interface SiteNode {
  readonly name: string;
  readonly ports: readonly number[];
}

/** A leaf cluster, which the web UI calls a site. */
export interface Site {
  readonly name: string;
  readonly agents: number;
  /** Number of root proxies that have a tunnel to the site, out of `proxies`. */
  readonly held: number;
  readonly proxies: number;
  readonly openConnections: number;
  readonly nodes: readonly SiteNode[];
  /** Undefined while an agent is connected. */
  readonly absence: OfflineStatus | undefined;
}

/** A user-facing explanation of why a site is unreachable. */
export interface OfflineStatus {
  /** `Offline for 3 h` */
  readonly state: string;
  readonly detail: string;
}

/** Returns the sites in a status response, sorted by name. */
export function buildSites(status: access.GetStatusResponse): readonly Site[] {
  const { leaves, proxies } = buildMatrix(status);
  const live = proxies.filter(({ draining }) => !draining).length;
  const tunnels = status.proxies.flatMap((proxy) => proxy.tunnels);
  const present = leaves.map(({ leaf, agents, unclaimed }) => {
    const own = tunnels.filter((tunnel) => tunnel.leaf === leaf);
    return {
      name: leaf,
      agents: agents.length,
      held: live - unclaimed.length,
      proxies: live,
      openConnections: own.reduce((total, { openConnections }) => total + openConnections, 0),
      nodes: nodesOf(own),
      absence: undefined,
    };
  });
  const names = new Set(present.map(({ name }) => name));
  const away = Map.groupBy(
    status.absent.filter(({ leaf }) => !names.has(leaf)),
    ({ leaf }) => leaf,
  );
  const absent = [...away].map(([leaf, agents]) => absentSite(leaf, agents, live));
  return [...present, ...absent].toSorted(byName);
}

/** Builds the entry for an offline site, which stays in the list. */
function absentSite(name: string, agents: readonly access.KnownAgent[], proxies: number): Site {
  const [last] = agents.toSorted((a, b) => Number(a.absentMs - b.absentMs));
  const time = formatApproximateDuration(Number(last?.absentMs ?? 0n));
  const { lastProxy = '', detail = '', agent = '' } = last ?? {};
  const absence =
    lastProxy === ''
      ? {
          state: 'Never connected',
          detail: `Agent ${agent} joined ${time} ago. Check that it is running and can make outbound connections.`,
        }
      : {
          state: `Offline for ${time}`,
          detail: `Last seen at ${lastProxy}${detail === '' ? '' : `: ${detail}`}. It reconnects automatically.`,
        };
  return { name, agents: agents.length, held: 0, proxies, openConnections: 0, nodes: nodesOf(agents), absence };
}

function byName(a: { readonly name: string }, b: { readonly name: string }): number {
  return a.name.localeCompare(b.name, 'en', { numeric: true });
}

/** Merges the node lists of a site's agents, which may differ. */
function nodesOf(tunnels: readonly Pick<access.TunnelStatus, 'nodes'>[]): readonly SiteNode[] {
  const ports = new Map<string, Set<number>>();
  for (const node of tunnels.flatMap(({ nodes }) => nodes)) {
    ports.set(node.name, new Set([...(ports.get(node.name) ?? []), ...node.ports]));
  }
  return [...ports].map(([name, own]) => ({ name, ports: [...own].toSorted((a, b) => a - b) })).toSorted(byName);
}

/** Filters sites and nodes. Every search word must occur in the site name, the node name or a port. */
export function filterSites(sites: readonly Site[], text: string): readonly Site[] {
  const words = text
    .toLowerCase()
    .split(/[\s.:]+/)
    .filter((word) => word !== '');
  if (words.length === 0) return sites;
  return sites.flatMap((site) => {
    const nodes = site.nodes.filter((node) => {
      const about = [
        site.name,
        node.name,
        ...node.ports.flatMap((port) => [String(formatPort(port)), wellKnownService(port)]),
      ];
      return words.every((word) => about.some((part) => part.includes(word)));
    });
    const isMeant = words.every((word) => site.name.includes(word));
    if (isMeant) return site;
    return nodes.length === 0 ? [] : { ...site, nodes };
  });
}

const SERVICES: ReadonlyMap<number, string> = new Map([
  [21, 'ftp'],
  [22, 'ssh'],
  [25, 'smtp'],
  [53, 'dns'],
  [80, 'http'],
  [443, 'https'],
  [445, 'smb'],
  [1433, 'sql server'],
  [1883, 'mqtt'],
  [2222, 'ssh'],
  [3000, 'http'],
  [3306, 'mysql'],
  [3389, 'rdp'],
  [5432, 'postgres'],
  [5672, 'amqp'],
  [5900, 'vnc'],
  [6379, 'redis'],
  [6443, 'kubernetes'],
  [8080, 'http'],
  [8443, 'https'],
  [9090, 'prometheus'],
  [9200, 'elasticsearch'],
  [27017, 'mongodb'],
  [udpPort(53), 'dns'],
  [udpPort(5060), 'sip'],
]);

/** Returns the name of the well-known service on a port, or an empty string. */
export function wellKnownService(port: number): string {
  return SERVICES.get(port) ?? '';
}
