import { compareNames, formatPort } from '@xylem/base';
import type { tunnel } from '@xylem/wire';
import type { access } from '@xylem/wire/access';
import { formatApproximateDuration } from './format.ts';

/** An offline site, or one offline agent of a site that still has connected agents. */
export interface OfflineEntry {
  readonly leaf: string;
  /** Name of the offline agent. Empty if the whole site is offline. */
  readonly agent: string;
  readonly absentMs: number;
  /** Description for display, such as `OFFLINE for 3 h, last seen at p2: <reason>`. */
  readonly text: string;
  /** `text` without capitals, for a place where it need not stand out. */
  readonly cause: string;
  /** Identities of the offline agents, such as `leaf/tokyo/agent/a1`. */
  readonly identities: readonly string[];
}

/** A node that agents of one leaf cluster list differently. */
export interface NodeConflict {
  readonly node: string;
  readonly leaf: string;
  /** Description for display, such as `a1 lists 80, a2 lists 80 443`. */
  readonly text: string;
}

/** Returns the offline sites and agents, sorted by name. `present` holds the sites with a connected agent. */
export function findOfflineEntries(
  absent: readonly access.KnownAgent[],
  present: ReadonlySet<string>,
): readonly OfflineEntry[] {
  const leaves = Map.groupBy(absent, ({ leaf }) => leaf);
  return [...leaves].toSorted(byName).flatMap(([leaf, agents]) => {
    if (!present.has(leaf)) return [buildOfflineEntry(leaf, '', agents)];
    return agents
      .toSorted((a, b) => (a.agent < b.agent ? -1 : 1))
      .map((each) => buildOfflineEntry(leaf, each.agent, [each]));
  });
}

function buildOfflineEntry(leaf: string, agent: string, agents: readonly access.KnownAgent[]): OfflineEntry {
  const [last] = agents.toSorted((a, b) => Number(a.absentMs - b.absentMs));
  const absentMs = Number(last?.absentMs ?? 0n);
  const identities = agents.map((each) => `leaf/${each.leaf}/agent/${each.agent}`);
  const [state, rest] = last === undefined ? ['', ''] : describeOffline(last, absentMs);
  return { leaf, agent, absentMs, text: state.toUpperCase() + rest, cause: state + rest, identities };
}

function describeOffline(
  { agent, lastProxy, detail }: access.KnownAgent,
  absentMs: number,
): [state: string, rest: string] {
  if (lastProxy === '') {
    return [
      'never connected',
      `: agent ${agent} joined ${formatApproximateDuration(absentMs)} ago; it is not running or cannot reach the root cluster`,
    ];
  }
  return [
    'offline',
    ` for ${formatApproximateDuration(absentMs)}, last seen at ${lastProxy}${detail === '' ? '' : `: ${detail}`}`,
  ];
}

/** Returns the nodes for which agents list different ports, or that refer to localhost on different machines. */
export function findConflicts(tunnels: readonly access.TunnelStatus[]): readonly NodeConflict[] {
  const lists = new Map<string, Map<string, tunnel.Node>>();
  for (const { leaf, agent, nodes } of tunnels) {
    for (const node of nodes) {
      const key = `${node.name}.${leaf}`;
      lists.set(key, (lists.get(key) ?? new Map<string, tunnel.Node>()).set(agent, node));
    }
  }
  return [...lists].toSorted(byName).flatMap(([address, agents]) => {
    const text = describeConflict([...agents].toSorted(byName));
    const [node = '', leaf = ''] = address.split('.');
    return text === undefined ? [] : [{ node, leaf, text }];
  });
}

function describeConflict(lists: readonly (readonly [agent: string, node: tunnel.Node])[]): string | undefined {
  const portsOf = ({ ports }: tunnel.Node): string =>
    ports
      .toSorted((a, b) => a - b)
      .map(formatPort)
      .join(' ');
  if (new Set(lists.map(([, node]) => portsOf(node))).size > 1) {
    return lists.map(([agent, node]) => `${agent} lists ${portsOf(node)}`).join(', ');
  }
  const own = lists.filter(([, { machine }]) => machine !== '');
  if (new Set(own.map(([, { machine }]) => machine)).size < 2) return undefined;
  return `${own.map(([agent]) => agent).join(' and ')} point this node at localhost on different machines`;
}

function byName([a]: readonly [string, unknown], [b]: readonly [string, unknown]): number {
  return compareNames(a, b);
}
