import { buildMatrix, duration } from '@xylem/status';
import { portName, udpPort } from '@xylem/base';
import type { access } from '@xylem/wire/access';

export interface SiteNode {
  readonly name: string;
  readonly ports: readonly number[];
}

/** A leaf cluster as its users see it. */
export interface Site {
  readonly name: string;
  readonly agents: number;
  /** Root proxies with a tunnel to the site, of those that are there. */
  readonly held: number;
  readonly proxies: number;
  readonly openConnections: number;
  readonly nodes: readonly SiteNode[];
  /** undefined while an agent is there. */
  readonly absence: Absence | undefined;
}

/** Why a site cannot be reached, in words for its users. */
export interface Absence {
  /** `Offline for 3 h` */
  readonly state: string;
  readonly detail: string;
}

/** Everything that the status says about each site, sorted by name. */
export function sitesOf(status: access.GetStatusResponse): readonly Site[] {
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

/** A site that is gone is shown as gone. */
function absentSite(name: string, agents: readonly access.KnownAgent[], proxies: number): Site {
  const [last] = agents.toSorted((a, b) => Number(a.absentMs - b.absentMs));
  const time = duration(Number(last?.absentMs ?? 0n));
  const { lastProxy = '', detail = '', agent = '' } = last ?? {};
  const absence =
    lastProxy === ''
      ? { state: 'Never connected', detail: `Agent ${agent} joined ${time} ago. Is it running, and may it dial out?` }
      : {
          state: `Offline for ${time}`,
          detail: `Last seen at ${lastProxy}${detail === '' ? '' : `: ${detail}`}. It comes back by itself.`,
        };
  return { name, agents: agents.length, held: 0, proxies, openConnections: 0, nodes: nodesOf(agents), absence };
}

function byName(a: { readonly name: string }, b: { readonly name: string }): number {
  return a.name.localeCompare(b.name, 'en', { numeric: true });
}

/** Agents of one site may list different nodes. */
function nodesOf(tunnels: readonly Pick<access.TunnelStatus, 'nodes'>[]): readonly SiteNode[] {
  const ports = new Map<string, Set<number>>();
  for (const node of tunnels.flatMap(({ nodes }) => nodes)) {
    ports.set(node.name, new Set([...(ports.get(node.name) ?? []), ...node.ports]));
  }
  return [...ports].map(([name, own]) => ({ name, ports: [...own].toSorted((a, b) => a - b) })).toSorted(byName);
}

/** The sites with what fits a search: words that must all appear in a site's name, a node's name, or its ports. */
export function search(sites: readonly Site[], text: string): readonly Site[] {
  const words = text
    .toLowerCase()
    .split(/[\s.:]+/)
    .filter((word) => word !== '');
  if (words.length === 0) return sites;
  return sites.flatMap((site) => {
    const nodes = site.nodes.filter((node) => {
      const about = [site.name, node.name, ...node.ports.flatMap((port) => [String(portName(port)), serviceAt(port)])];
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

/** What usually listens at a port; empty where nothing is usual. */
export function serviceAt(port: number): string {
  return SERVICES.get(port) ?? '';
}
