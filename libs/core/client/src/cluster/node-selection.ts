/** Selects nodes by label, for `xylem ls` and `xylem exec`. */
import { compareNames, isName } from '@xylem/base';
import {
  decodeSiteLabels,
  getNodeLabels,
  matchesLabelSelector,
  parseLabels,
  listReportedLabels,
} from '@xylem/policy/labels';
import type { LabelSelector, Labels } from '@xylem/policy/labels';
import type { tunnel } from '@xylem/wire';
import type { access } from '@xylem/wire/access';
import { outdatedServerError } from './status-error.ts';
import { CommandError, STATUS } from '../terminal/exit.ts';

export interface LabelledNode {
  readonly leaf: string;
  readonly name: string;
  readonly ports: readonly number[];
  /** Set if the node is a database for which the agent handles user logins. */
  readonly databaseProtocol?: string;
  /** `closed` or `locked`, if the site's owner restricts the node. */
  readonly restriction?: string;
  /** When a node that was opened with `xylem site open --for` closes again, in Unix milliseconds. */
  readonly openUntilMs?: number;
  /** The labels from join tokens and administrators, including those of the site. */
  readonly labels: Labels;
  /** The labels from the agent's own configuration. */
  readonly reportedLabels: Labels;
  /** The last agent that offered the node, and how long it has been offline. Absent if the node is online. */
  readonly offline?: { readonly agent: string; readonly absentMs: number };
}

export interface NodeSelection {
  readonly selector: LabelSelector;
  /** Whether self-reported labels count too. A trusted label of the same key takes precedence. */
  readonly includesReported: boolean;
}

export interface SelectedNodes {
  readonly nodes: readonly LabelledNode[];
  /** A line for standard error if more nodes would match by their self-reported labels, or an empty string. */
  readonly notice: string;
}

/** Returns the listed nodes that match. Throws a CommandError if the selector needs labels that the response lacks. */
export function selectNodes(response: access.ListNodesResponse, selection: NodeSelection): SelectedNodes {
  const { selector, includesReported } = selection;
  if (selector.length > 0 && response.labels === undefined)
    throw outdatedServerError('cannot select by --label, because the root proxy sent no labels');
  const all = listLabelledNodes(response);
  const matchesReported = ({ labels, reportedLabels }: LabelledNode): boolean =>
    matchesLabelSelector(selector, { ...reportedLabels, ...labels });
  if (includesReported) return { nodes: all.filter(matchesReported), notice: '' };
  const nodes = all.filter(({ labels }) => matchesLabelSelector(selector, labels));
  const others = all.filter((node) => !matchesLabelSelector(selector, node.labels) && matchesReported(node)).length;
  const subject = others === 1 ? '1 node matches' : `${others} nodes match`;
  const notice = `xylem: ${subject} only by self-reported labels; add --reported to include such nodes\n`;
  return { nodes, notice: others === 0 ? '' : notice };
}

function listLabelledNodes({
  leaves,
  absent,
  labels,
  extendedLabels,
}: access.ListNodesResponse): readonly LabelledNode[] {
  const encoded = [...(labels?.sites ?? []), ...(extendedLabels?.sites ?? [])];
  const sites = new Map(encoded.map((site) => [site.leaf, decodeSiteLabels(site)]));
  const describe = (
    leaf: string,
    { name, ports, databaseProtocol, restriction, openUntilMs, ...rest }: tunnel.Node,
  ): LabelledNode => ({
    leaf,
    name,
    ports,
    ...(databaseProtocol !== undefined && { databaseProtocol }),
    ...(restriction !== undefined && { restriction }),
    ...(openUntilMs !== undefined && { openUntilMs }),
    labels: getNodeLabels(sites.get(leaf), name),
    reportedLabels: parseLabels(listReportedLabels(rest)),
  });
  return [
    ...leaves.flatMap(({ leaf, nodes }) => nodes.map((node) => describe(leaf, node))),
    ...absent.flatMap(({ leaf, agent, nodes, absentMs }) =>
      nodes.map((node) => ({ ...describe(leaf, node), offline: { agent, absentMs: Number(absentMs) } })),
    ),
  ];
}

/**
 * Returns the nodes that offer `port`, keyed by `<node>.<site>` in natural order. Other programs receive these names,
 * so an invalid name is an error.
 */
export function indexHosts(nodes: readonly LabelledNode[], port: number): ReadonlyMap<string, LabelledNode> {
  const hosts = nodes
    .filter(({ ports }) => ports.includes(port))
    .map((node) => [`${node.name}.${node.leaf}`, node] as const);
  const invalid = hosts.find(([, { name, leaf }]) => !isName(name) || !isName(leaf));
  if (invalid !== undefined)
    throw new CommandError(
      STATUS.protocol,
      `the root proxy listed an invalid node name: ${JSON.stringify(invalid[0])}`,
    );
  return new Map(hosts.toSorted(([a], [b]) => compareNames(a, b)));
}
