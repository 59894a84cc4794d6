/** The part of `xylem ls` that lists requestable nodes and the times at which access ends. */
import { escapeUnprintable, formatPort } from '@xylem/base';
import { formatAccessDuration, formatExpiry } from '@xylem/policy';
import { parseLabels } from '@xylem/policy/labels';
import type { LabelSelector } from '@xylem/policy/labels';
import { formatColumns } from '@xylem/status';
import type { access } from '@xylem/wire/access';
import { formatNodeName, selectRequestable, suggestRequest } from '@xylem/client/cluster/requestable-nodes';
import { holdsDelegatedLogin } from '@xylem/client/profiles/delegated-login';
import { readStoredLogin } from '../../shared/login/stored-login.ts';

/** Describes a node for `--json`. */
export function describeRequestableNode(node: access.RequestableNode): object {
  const { leaf, name, ports, labels, rules, maxDurationMs, isOffline, databaseProtocol, privileges } = node;
  const maxDuration = formatAccessDuration(Number(maxDurationMs));
  return {
    leaf,
    name,
    ports: ports.map(formatPort),
    labels: parseLabels(labels),
    rules,
    maxDuration,
    isOffline,
    databaseProtocol,
    privileges,
  };
}

/** Describes the requestable apps. Apps have no labels, so a selector matches none. */
export function describeRequestableApps(
  { requestable }: access.ListNodesResponse,
  selector: LabelSelector,
): readonly Record<'host' | 'rule' | 'maxDuration', string>[] {
  const apps = selector.length === 0 ? (requestable?.apps ?? []) : [];
  return apps.map(({ host, rule, maxDurationMs }) => ({
    host,
    rule,
    maxDuration: formatAccessDuration(Number(maxDurationMs)),
  }));
}

export function toSeconds(ms: bigint | number): string {
  return formatExpiry(Math.floor(Number(ms) / 1_000) * 1_000);
}

export function formatLoginEnd(directory: string): string {
  const login = readStoredLogin(directory);
  const subject = holdsDelegatedLogin(directory) ? 'This delegated login' : 'Your login';
  return login === undefined ? '' : `${subject} ends at ${toSeconds(login.notAfterMs)}\n`;
}

type ListedNode = Pick<access.RequestableNode, 'leaf' | 'name'> & { readonly ports: readonly number[] };

/** Returns a function that formats when access to a node ends. Ports are listed if only some of them expire. */
export function createAccessEndFormatter({
  requestable,
}: access.ListNodesResponse): (node: ListedNode, openUntilMs?: number) => string {
  const nameOf = ({ node, leaf }: Record<'node' | 'leaf', string>): string => formatNodeName({ name: node, leaf });
  const byNode = Map.groupBy(requestable?.expiring ?? [], nameOf);
  const privileges = Map.groupBy(requestable?.expiringPrivileges ?? [], nameOf);
  return (node, openUntilMs) => {
    const ends = (byNode.get(formatNodeName(node)) ?? []).map(({ ports, untilMs }) => {
      const isWhole = node.ports.every((port) => ports.includes(port));
      return `${toSeconds(untilMs)}${isWhole ? '' : ` (${ports.map(formatPort).join(' ')})`}`;
    });
    for (const { privilege, untilMs } of privileges.get(formatNodeName(node)) ?? [])
      ends.push(`${toSeconds(untilMs)} (as ${escapeUnprintable(privilege)})`);
    if (openUntilMs !== undefined) ends.push(`${toSeconds(openUntilMs)} (site closes)`);
    // Every entry starts with a UTC timestamp, so sorting the strings puts the earliest first.
    return [...new Set(ends)].sort().join(', ');
  };
}

/** Returns a line for each approved request, with the ID to pass to `xylem access extend`. */
export function formatApprovedRequests({ requestable }: access.ListNodesResponse): string {
  return (requestable?.approved ?? [])
    .toSorted((a, b) => Number(a.untilMs - b.untilMs))
    .map(
      ({ request, untilMs }) => `Access through request ${escapeUnprintable(request)} ends at ${toSeconds(untilMs)}\n`,
    )
    .join('');
}

/** Returns the requestable nodes and apps and the commands to request them, or an empty string if there are none. */
export function formatRequestableTable(
  response: access.ListNodesResponse,
  selector: LabelSelector,
  maxRows: number,
): string {
  return [formatNodeTable(response, selector, maxRows), formatAppTable(response, selector, maxRows)]
    .filter((table) => table !== '')
    .join('\n');
}

function formatAppTable(response: access.ListNodesResponse, selector: LabelSelector, maxRows: number): string {
  const apps = describeRequestableApps(response, selector);
  if (apps.length === 0) return '';
  const rows = apps
    .slice(0, maxRows)
    .map(({ host, rule, maxDuration }) => [host, rule, maxDuration].map(escapeUnprintable));
  return [
    ...formatColumns([['APP ON REQUEST', 'RULE', 'UP TO'], ...rows]),
    ...(apps.length > rows.length ? [`and ${apps.length - rows.length} more; see: xylem ls --requestable`] : []),
    'To request access: xylem access request APP --for DURATION --reason "..."\n',
  ].join('\n');
}

function formatNodeTable(response: access.ListNodesResponse, selector: LabelSelector, maxRows: number): string {
  const nodes = selectRequestable(response, selector, 'all');
  const { omitted = 0 } = response.requestable ?? {};
  if (nodes.length + omitted === 0) return '';
  const rows = nodes
    .slice(0, maxRows)
    .map((node) =>
      [
        formatNodeName(node),
        node.ports.map(formatPort).join(' '),
        node.databaseProtocol ?? '',
        node.privileges.join(', '),
        node.labels.join(','),
        node.rules.join(','),
        formatAccessDuration(Number(node.maxDurationMs)),
        node.isOffline ? 'OFFLINE' : '',
      ].map(escapeUnprintable),
    );
  const headings = ['ON REQUEST', 'PORTS', 'DATABASE', 'AS', 'LABELS', 'RULE', 'UP TO', ''];
  const isUsed = headings.map((_, column) => column === 0 || rows.some((row) => row[column] !== ''));
  const lines = [
    ...formatColumns([headings, ...rows].map((row) => row.filter((_, column) => isUsed[column]))),
    ...(nodes.length > rows.length ? [`and ${nodes.length - rows.length} more; see: xylem ls --requestable`] : []),
    ...(omitted > 0
      ? [`${omitted} nodes did not fit in the response; list one site: xylem ls --requestable SITE`]
      : []),
    `To request access: ${suggestRequest(nodes, selector)}`,
  ];
  return `${lines.join('\n')}\n`;
}
