/** The nodes that the user can reach only through an access request. */
import { resolve } from 'node:path';
import { compareNames, foldCase, isName } from '@xylem/base';
import type { GrpcChannel } from '@xylem/grpc';
import { formatAccessDuration } from '@xylem/policy';
import { formatLabelSelector, matchesLabelSelector, parseLabels } from '@xylem/policy/labels';
import type { LabelSelector } from '@xylem/policy/labels';
import { AccessService } from '@xylem/wire/access';
import type { access } from '@xylem/wire/access';
import { askBackground, describeSettings } from '../background/control.ts';
import { shellCommand } from '../terminal/quoting.ts';
import type { ClientConfig } from '../profiles/config.ts';
import { listDatabases, rememberDatabases } from './known-databases.ts';
import { withRootProxy } from './root-proxy-client.ts';

const SUGGESTED_DURATION_MS = 3_600_000;
const MAX_NAMED = 5;

/**
 * Lists the user's nodes, and those that the user can request.
 *
 * @param leaf The site to list, or an empty string for all sites.
 */
export async function fetchNodes(config: ClientConfig, leaf: string): Promise<access.ListNodesResponse> {
  const borrowed = await borrowNodes(config, leaf);
  return acceptNodes(
    config,
    leaf,
    borrowed ?? (await withRootProxy(config, (root) => callListNodes(root, config, leaf))),
  );
}

export function callListNodes(
  root: GrpcChannel,
  config: ClientConfig,
  leaf: string,
): Promise<access.ListNodesResponse> {
  return root.unary(AccessService.listNodes, { leaf, includeRequestable: true }, config.timeoutMs);
}

/** Notes the databases in a root proxy's response, and returns the part of the response that was asked for. */
export function acceptNodes(
  config: ClientConfig,
  leaf: string,
  response: access.ListNodesResponse,
): access.ListNodesResponse {
  rememberDatabases(config.identityDir, listDatabases(response));
  return leaf === '' ? response : keepSite(response, foldCase(leaf));
}

/** Drops the nodes of other sites, with which a server could lead the user past the pin of the site that was named. */
export function keepSite(response: access.ListNodesResponse, site: string): access.ListNodesResponse {
  const isOwn = ({ leaf }: { readonly leaf: string }): boolean => leaf === site;
  return { ...response, leaves: response.leaves.filter(isOwn), absent: response.absent.filter(isOwn) };
}

/** Fetches the nodes on the background client's open connection. Returns undefined on any failure. */
async function borrowNodes(config: ClientConfig, leaf: string): Promise<access.ListNodesResponse | undefined> {
  const request = {
    kind: 'nodes',
    directory: resolve(config.identityDir),
    context: describeSettings(config),
    leaf,
  } as const;
  const answer = await askBackground(request, config.timeoutMs);
  return typeof answer === 'string'
    ? AccessService.listNodes.responseDeserialize(Buffer.from(answer, 'base64'))
    : undefined;
}

/**
 * Returns the requestable nodes whose trusted labels match, in natural order.
 *
 * @param among `all` also includes reachable nodes on which the user can request more privileges.
 */
export function selectRequestable(
  { requestable }: access.ListNodesResponse,
  selector: LabelSelector = [],
  among: 'unreachable' | 'all' = 'unreachable',
): readonly access.RequestableNode[] {
  const { nodes = [], reachable = [] } = requestable ?? {};
  return (among === 'all' ? [...nodes, ...reachable] : nodes)
    .filter(({ name, leaf }) => isName(name) && isName(leaf))
    .map(({ extendedLabels, ...node }) => ({ ...node, labels: [...node.labels, ...(extendedLabels?.pairs ?? [])] }))
    .filter(({ labels }) => matchesLabelSelector(selector, parseLabels(labels)))
    .toSorted((a, b) => compareNames(formatNodeName(a), formatNodeName(b)));
}

/**
 * Returns a function that selects the ports of a listed node that need an access request. Only administrators and
 * auditors have such ports in their lists.
 */
export function createRequestablePortFinder(
  response: access.ListNodesResponse,
): (node: { readonly leaf: string; readonly name: string; readonly ports: readonly number[] }) => readonly number[] {
  const byNode = Map.groupBy(response.requestable?.nodes ?? [], formatNodeName);
  return (node) =>
    node.ports.filter((port) => byNode.get(formatNodeName(node))?.some(({ ports }) => ports.includes(port)));
}

export function formatNodeName({ name, leaf }: Pick<access.RequestableNode, 'name' | 'leaf'>): string {
  return `${name}.${leaf}`;
}

export function suggestDuration(maxDurationMs: number): string {
  return formatAccessDuration(Math.min(SUGGESTED_DURATION_MS, maxDurationMs));
}

/**
 * Returns a command that requests the nodes: by the labels that selected them, by name if they are few, and otherwise
 * with placeholders.
 */
export function suggestRequest(nodes: readonly access.RequestableNode[], selector: LabelSelector): string {
  const duration = suggestDuration(nodes.reduce((ms, node) => Math.min(ms, Number(node.maxDurationMs)), Infinity));
  const hasLabels = selector.length > 0 && selector.every(({ isNegated }) => isNegated !== true);
  const named =
    nodes.length <= MAX_NAMED
      ? [...new Set(nodes.map(formatNodeName))].join(' ')
      : '(NODE... | --label K=V | --rule NAME)';
  const scope = hasLabels ? shellCommand(['--label', formatLabelSelector(selector)]) : named;
  return `xylem access request ${scope} --for ${duration} --reason "..."`;
}
