import { formatApproximateDuration } from '@xylem/status/format';
import { formatPort, udpPort } from '@xylem/base';
import type { access } from '@xylem/wire/access';

export interface SiteNode {
  /** A node name, or the subnet or DNS suffix of a network. */
  readonly name: string;
  readonly ports: readonly number[];
  /** The ports other than 22 on which an agent has found an SSH server. */
  readonly sshPorts?: readonly number[] | undefined;
  /** Set for a network, whose ports are ranges such as `8000-8100`. */
  readonly networkPorts?: readonly string[];
  /** `postgres` or `mysql` if the agent logs users in to a database. */
  readonly databaseProtocol?: string | undefined;
  /** `closed` or `locked`, if the site's owner restricts the node. */
  readonly restriction?: string | undefined;
  /** Set if the user may see the node, but not connect to it. */
  readonly isInaccessible?: boolean;
  /** Set if only offline machines offer the node, while another machine of its site is online. */
  readonly absence?: OfflineStatus | undefined;
  /** The trusted labels that the node has in addition to those of its site, as `key=value`. */
  readonly labels?: readonly string[] | undefined;
  readonly reportedLabels?: readonly string[] | undefined;
  /** The name, ports and labels, for searching. */
  readonly keywords: string;
}

/** A leaf cluster, which the web UI calls a site. */
export interface Site {
  readonly name: string;
  /** The machines that run the site's agents. Online machines are listed first. */
  readonly machines: readonly access.Machine[];
  /** Number of root proxies that have a tunnel to the site, out of `proxies`. */
  readonly held: number;
  readonly proxies: number;
  readonly openConnections: number;
  readonly nodes: readonly SiteNode[];
  /** Whether the site and its only machine share one row. */
  readonly isOneMachine: boolean;
  /**
   * For a single-machine site, the node that represents the machine itself. The site's row shows this node's ports and
   * buttons.
   */
  readonly ownNode: SiteNode | undefined;
  /** Undefined while an agent is connected. */
  readonly absence: OfflineStatus | undefined;
  /** The trusted labels, as `key=value`. */
  readonly labels: readonly string[];
  /** The site's labels and the names of the site and its machines, for searching. */
  readonly keywords: string;
}

/** A user-facing explanation of why a site or machine is unreachable. */
export interface OfflineStatus {
  /** A short label, such as `Offline for 3 h`. */
  readonly state: string;
  readonly detail: string;
}

const NAME_ORDER = new Intl.Collator('en', { numeric: true });

/**
 * Groups machines into sites, sorted by name.
 *
 * @param isComplete If false, a machine that the list hides may hold the claims, so no tunnel counts as missing.
 */
export function buildSites(list: access.ListMachinesResponse, isComplete = true): readonly Site[] {
  const isServing = list.proxies.map(({ draining }) => !draining);
  const serving = isServing.filter(Boolean).length;
  const sites = [...Map.groupBy(list.machines, ({ leaf }) => leaf)].map(([name, machines]): Site => {
    machines.sort((a, b) => absentMsOf(a) - absentMsOf(b) || NAME_ORDER.compare(a.agent, b.agent));
    const online = machines.filter(({ offline }) => offline === undefined);
    const claimed = new Set<number>();
    let openConnections = 0;
    const labels = machines[0]?.labels?.labels ?? [];
    let keywords = [name, ...labels].join(' ');
    for (const machine of machines) {
      for (const index of machine.claims) if (isServing[index] === true) claimed.add(index);
      openConnections += machine.openConnections;
      keywords += ` ${machine.agent}`;
    }
    const nodes = online.length > 0 ? addOfflineNodes(mergeNodes(online), machines) : mergeNodes(machines);
    const absence = machines[0] && describeAbsence(machines[0]);
    const ownNode = machines.length === 1 ? findOwnNode(nodes, [name, machines[0]?.agent]) : undefined;
    const isOneMachine = ownNode !== undefined || (machines.length === 1 && nodes.length === 0);
    const needed = Math.max(claimed.size, ...online.map(({ tunnelLimit = serving }) => tunnelLimit));
    const proxies = online.length === 0 ? serving : Math.min(serving, needed);
    const held = isComplete || online.length === 0 ? claimed.size : proxies;
    return { name, machines, held, proxies, openConnections, nodes, isOneMachine, ownNode, absence, labels, keywords };
  });
  return sites.sort(byName);
}

function addOfflineNodes(reachable: readonly SiteNode[], machines: readonly access.Machine[]): readonly SiteNode[] {
  const nodes = new Map(reachable.map((node) => [node.name, node]));
  for (const machine of machines.filter(({ offline }) => offline !== undefined))
    for (const node of mergeNodes([machine]))
      if (!nodes.has(node.name)) nodes.set(node.name, { ...node, absence: describeAbsence(machine) });
  return [...nodes.values()];
}

/** Returns the machine's only node, or else the node that has the name of the machine or its site. */
function findOwnNode(nodes: readonly SiteNode[], names: readonly (string | undefined)[]): SiteNode | undefined {
  return nodes.find(({ name, networkPorts }) => !networkPorts && (nodes.length === 1 || names.includes(name)));
}

/**
 * Formats a machine's display name as `berlin/a1`, or as the site name alone if the site name equals or ends with the
 * agent name.
 */
export function formatMachineName({ leaf, agent }: Pick<access.Machine, 'leaf' | 'agent'>): string {
  return repeatsSiteName(agent, leaf) ? leaf : `${leaf}/${agent}`;
}

/** Whether a site's name equals `name` or ends with `-<name>`, as `web-1` and `device-web-1` do for `web-1`. */
export function repeatsSiteName(name: string, site: string): boolean {
  return site === name || site.endsWith(`-${name}`);
}

function absentMsOf({ offline }: access.Machine): number {
  return offline === undefined ? -1 : Number(offline.absentMs);
}

/** Explains why a machine is offline. Returns undefined if it is online. */
export function describeAbsence({
  agent,
  offline,
}: Pick<access.Machine, 'agent' | 'offline'>): OfflineStatus | undefined {
  if (offline === undefined) return undefined;
  const { absentMs, lastProxy, detail } = offline;
  const time = formatApproximateDuration(Number(absentMs));
  if (lastProxy === '') {
    return {
      state: 'Never connected',
      detail: `Agent ${agent} joined ${time} ago. Check that it is running and can make outbound connections.`,
    };
  }
  return {
    state: `Offline for ${time}`,
    detail: `Disconnected${detail === '' ? '' : `: ${detail}`}. The agent reconnects automatically.`,
  };
}

export function isSiteOffline({ absence }: Site): boolean {
  return absence !== undefined;
}

export function countOfflineMachines({ machines }: Site): number {
  return machines.filter(({ offline }) => offline !== undefined).length;
}

function byName(a: { readonly name: string }, b: { readonly name: string }): number {
  return NAME_ORDER.compare(a.name, b.name);
}

/** Merges the node lists of a site's agents, which may differ. Networks are listed after the nodes. */
export function mergeNodes(
  machines: readonly Pick<access.Machine, 'labels' | 'nodes' | 'networks'>[],
): readonly SiteNode[] {
  const merged = new Map<string, readonly number[]>();
  const trusted = new Map<string, readonly string[]>();
  const reported = new Map<string, readonly string[]>();
  const servers = new Map<string, readonly number[]>();
  const databases = new Map<string, string>();
  const restrictions = new Map<string, string>();
  const accessible = new Set<string>();
  for (const { nodes, labels } of machines) {
    for (const own of labels?.nodes ?? []) trusted.set(own.node, own.labels);
    for (const {
      name,
      ports,
      sshPorts,
      databaseProtocol,
      restriction,
      isInaccessible,
      reportedLabels,
      extendedLabels,
    } of nodes) {
      if (!isInaccessible) accessible.add(name);
      if (restriction) restrictions.set(name, restriction);
      if (sshPorts) servers.set(name, sshPorts.ports);
      if (databaseProtocol) databases.set(name, databaseProtocol);
      // Duplicates `listReportedLabels`, because importing it would add the label parser to the initial bundle.
      const pairs = [reportedLabels, extendedLabels].flatMap((each) => each?.pairs ?? []);
      if (pairs.length > 0 && !reported.has(name)) reported.set(name, pairs);
      const known = merged.get(name);
      merged.set(name, known === undefined ? ports : [...new Set([...known, ...ports])]);
    }
  }
  const nodes = Array.from(merged, ([name, ports]) => {
    const databaseProtocol = databases.get(name);
    const restriction = restrictions.get(name);
    let keywords = restriction ? `${name} ${restriction}` : name;
    for (const port of ports) keywords += ` ${formatPort(port)}`;
    const [labels, reportedLabels] = [trusted.get(name), reported.get(name)];
    for (const label of [...(labels ?? []), ...(reportedLabels ?? [])]) keywords += ` ${label}`;
    return {
      name,
      ports: ports.toSorted((a, b) => a - b),
      ...(servers.has(name) && { sshPorts: servers.get(name) }),
      databaseProtocol,
      ...(restriction && { restriction }),
      ...(!accessible.has(name) && { isInaccessible: true }),
      labels,
      reportedLabels,
      keywords,
    };
  });
  const offered = machines.flatMap(({ networks }) => networks?.entries ?? []);
  const networks = Array.from(
    Map.groupBy(offered, ({ pattern }) => pattern),
    ([name, entries]) => {
      const networkPorts = [...new Set(entries.flatMap(({ ports }) => ports))];
      return { name, ports: [], networkPorts, keywords: `network ${name} ${networkPorts.join(' ')}` };
    },
  );
  return [...nodes.sort(byName), ...networks.sort(byName)];
}

/** Counts nodes and networks, such as `3 nodes and 1 network`. */
export function countNodes(nodes: readonly SiteNode[]): string {
  const networks = nodes.filter(({ networkPorts }) => networkPorts !== undefined).length;
  const listed = formatCount(nodes.length - networks, 'node');
  if (networks === 0) return listed;
  return `${networks === nodes.length ? '' : `${listed} and `}${formatCount(networks, 'network')}`;
}

/** Formats a count with its noun, such as `1,200 nodes`. */
export function formatCount(count: number, noun: string): string {
  if (count === 1) return `1 ${noun}`;
  return `${count.toLocaleString('en')} ${noun.endsWith('y') ? `${noun.slice(0, -1)}ies` : `${noun}s`}`;
}

export function linkToMachine({ leaf, agent }: Pick<access.Machine, 'leaf' | 'agent'>): string {
  return `/machines/${leaf}/${agent}`;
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

export function isSshPort({ sshPorts }: SiteNode, port: number): boolean {
  return wellKnownService(port) === 'ssh' || sshPorts?.includes(port) === true;
}

/** Returns the ports on which a browser can open a terminal now. It cannot reach a closed or locked node. */
export function listSshPorts(node: SiteNode): readonly number[] {
  return node.absence || node.isInaccessible || node.restriction
    ? []
    : node.ports.filter((port) => isSshPort(node, port));
}
