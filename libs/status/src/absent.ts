import { portName } from '@xylem/base';
import type { tunnel } from '@xylem/wire';
import type { access } from '@xylem/wire/access';
import { duration } from './render.ts';

/** A leaf cluster without any agent, or one agent of a leaf cluster that has others. */
export interface Absence {
  readonly leaf: string;
  /** Empty: all of them. */
  readonly agent: string;
  readonly absentMs: number;
  /** `OFFLINE for 3 h, last seen at p2: the connection broke` */
  readonly text: string;
  /** Of the agents that are away: `leaf/tokyo/agent/a1`. */
  readonly identities: readonly string[];
}

/** A node that agents of one leaf cluster list differently. */
export interface Conflict {
  readonly node: string;
  readonly leaf: string;
  /** `a1 lists 80, a2 lists 80 443` */
  readonly text: string;
}

/** What is missing because agents are away, by name. */
export function findAbsences(absent: readonly access.KnownAgent[], present: ReadonlySet<string>): readonly Absence[] {
  const leaves = Map.groupBy(absent, ({ leaf }) => leaf);
  return [...leaves].toSorted(byName).flatMap(([leaf, agents]) => {
    if (!present.has(leaf)) return [absenceOf(leaf, '', agents)];
    return agents.toSorted((a, b) => (a.agent < b.agent ? -1 : 1)).map((each) => absenceOf(leaf, each.agent, [each]));
  });
}

function absenceOf(leaf: string, agent: string, agents: readonly access.KnownAgent[]): Absence {
  const [last] = agents.toSorted((a, b) => Number(a.absentMs - b.absentMs));
  const absentMs = Number(last?.absentMs ?? 0n);
  const identities = agents.map((each) => `leaf/${each.leaf}/agent/${each.agent}`);
  return { leaf, agent, absentMs, text: last === undefined ? '' : story(last, absentMs), identities };
}

function story({ agent, lastProxy, detail }: access.KnownAgent, absentMs: number): string {
  if (lastProxy === '') {
    return `NEVER CONNECTED: agent ${agent} joined ${duration(absentMs)} ago; it does not run, or cannot reach the root cluster`;
  }
  return `OFFLINE for ${duration(absentMs)}, last seen at ${lastProxy}${detail === '' ? '' : `: ${detail}`}`;
}

/** Nodes that several agents list with other ports, or each as its own machine. */
export function findConflicts(tunnels: readonly access.TunnelStatus[]): readonly Conflict[] {
  const lists = new Map<string, Map<string, tunnel.Node>>();
  for (const { leaf, agent, nodes } of tunnels) {
    for (const node of nodes) {
      const key = `${node.name}.${leaf}`;
      lists.set(key, (lists.get(key) ?? new Map<string, tunnel.Node>()).set(agent, node));
    }
  }
  return [...lists].toSorted(byName).flatMap(([address, agents]) => {
    const text = differenceOf([...agents].toSorted(byName));
    const [node = '', leaf = ''] = address.split('.');
    return text === undefined ? [] : [{ node, leaf, text }];
  });
}

function differenceOf(lists: readonly (readonly [agent: string, node: tunnel.Node])[]): string | undefined {
  const portsOf = ({ ports }: tunnel.Node): string =>
    ports
      .toSorted((a, b) => a - b)
      .map(portName)
      .join(' ');
  if (new Set(lists.map(([, node]) => portsOf(node))).size > 1) {
    return lists.map(([agent, node]) => `${agent} lists ${portsOf(node)}`).join(', ');
  }
  const own = lists.filter(([, { machine }]) => machine !== '');
  if (new Set(own.map(([, { machine }]) => machine)).size < 2) return undefined;
  return `${own.map(([agent]) => agent).join(' and ')} each mean the machine they run on`;
}

function byName([a]: readonly [string, unknown], [b]: readonly [string, unknown]): number {
  return a.localeCompare(b, 'en', { numeric: true });
}
