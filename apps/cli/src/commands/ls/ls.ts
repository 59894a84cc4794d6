import { compareNames, formatPort, escapeUnprintable } from '@xylem/base';
import { formatExpiry } from '@xylem/policy';
import { formatApproximateDuration, formatColumns } from '@xylem/status';
import { formatLabelSelector, formatLabels } from '@xylem/policy/labels';
import type { LabelSelector } from '@xylem/policy/labels';
import type { access } from '@xylem/wire/access';
import { Option } from 'commander';
import type { Command } from 'commander';
import { createRequestablePortFinder, fetchNodes, selectRequestable } from '@xylem/client/cluster/requestable-nodes';
import { formatWaitingRequests } from '@xylem/client/access/access-request-text';
import { loadClientConfig } from '@xylem/client/profiles/config';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { cacheNames } from '@xylem/client/cluster/name-cache';
import { selectNodes } from '@xylem/client/cluster/node-selection';
import type { LabelledNode, NodeSelection } from '@xylem/client/cluster/node-selection';
import { addClientCommand, connectionFlags } from '@xylem/client/options/common';
import { readSelection, withSelectionOptions } from '@xylem/client/options/selection';
import type { SelectionFlags } from '@xylem/client/options/selection';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { markPartial } from '@xylem/client/terminal/partial';
import { formatJsonOutput } from '@xylem/client/terminal/json';
import type { CliFeature } from '@xylem/client/feature';
import { outdatedServerError } from '@xylem/client/cluster/status-error';
import { formatNetworkTable } from './networks.ts';
import {
  createAccessEndFormatter,
  describeRequestableApps,
  describeRequestableNode,
  formatApprovedRequests,
  formatLoginEnd,
  formatRequestableTable,
} from './requestable.ts';
import { addressAt } from '../../shared/output/public-address.ts';

type ListFormat = NonNullable<CliFeature['listFormat']>;

interface ListFlags extends SelectionFlags {
  readonly json?: boolean;
  readonly requestable?: boolean;
}

/** Row limit without --requestable, so that requestable nodes do not push the accessible nodes off the screen. */
const MAX_REQUESTABLE_ROWS = 20;

interface Listing {
  readonly login: Pick<ClientConfig, 'identityDir' | 'root'>;
  /** The site to list, or an empty string for all sites. */
  readonly leaf: string;
  readonly selection: NodeSelection;
  readonly json?: boolean | undefined;
  readonly requestable?: boolean | undefined;
  /** Replaces the table with the output format of a feature. */
  readonly format?: ((nodes: readonly LabelledNode[]) => ReturnType<ListFormat['format']>) | undefined;
}

async function listNodes(
  leaf: string,
  command: Command,
  terminal: Terminal,
  own: ListFormat | undefined,
): Promise<void> {
  const { json, requestable, ...flags } = command.opts<ListFlags>();
  const selection = readSelection(flags);
  const login = loadClientConfig(connectionFlags(command));
  const response = await fetchNodes(login, leaf);
  if (leaf === '') cacheNames(login, response);
  const format: Listing['format'] = own && ((nodes) => own.format(login, nodes));
  return printNodes(response, { login, leaf, selection, json, requestable, format }, terminal);
}

/** Prints one line per node, including nodes whose agents are offline. */
export async function printNodes(
  response: access.ListNodesResponse,
  listing: Listing,
  terminal: Terminal,
): Promise<void> {
  const { login, leaf, selection, json, requestable, format } = listing;
  if (response.omission !== undefined) {
    terminal.note(`warning: ${escapeUnprintable(response.omission)}\n`);
    markPartial();
  }
  if (requestable === true) return listRequestable(response, listing, terminal);
  const { nodes, notice } = selectNodes(response, selection);
  const names = new Set(nodes.map((node) => `${node.name}.${node.leaf}`));
  const apps = (response.apps?.entries ?? [])
    // An app rule grants no node, so only a label selector limits the apps to the listed nodes.
    .filter(({ address }) => selection.selector.length === 0 || names.has(address.replace(/:.*/, '')))
    .filter(({ address }) => leaf === '' || address.includes(`.${leaf}:`))
    .map(({ host, address }) => ({ url: addressAt(login, '', host), address: escapeUnprintable(address) }));
  if (format !== undefined) {
    const { text, warnings } = await format(nodes);
    terminal.out(text);
    for (const warning of warnings) terminal.note(warning);
  } else if (json === true) terminal.out(listJson(response, nodes, selection.selector, apps));
  else {
    const networks = selection.selector.length === 0 ? formatNetworkTable(response) : '';
    const tables = [
      nodes.length === 0 ? '' : `${listText(response, nodes)}${formatApprovedRequests(response)}`,
      networks,
      // Show apps only on a terminal, because scripts read the first column as node names.
      apps.length === 0 || terminal.rows === undefined
        ? ''
        : `${formatColumns([['APP', 'UPSTREAM'], ...apps.map(({ url, address }) => [url, address])]).join('\n')}\n`,
      formatRequestableTable(response, selection.selector, MAX_REQUESTABLE_ROWS),
    ].filter((table) => table !== '');
    terminal.out(tables.length === 0 ? explainEmptyList(leaf, selection.selector) : tables.join('\n'));
    if (terminal.rows !== undefined) terminal.note(formatLoginEnd(login.identityDir));
    if (response.waitingRequests) terminal.note(formatWaitingRequests(response.waitingRequests, login.identityDir));
  }
  if (notice !== '') terminal.note(notice);
}

function listRequestable(
  response: access.ListNodesResponse,
  { selection: { selector }, json }: Listing,
  terminal: Terminal,
): void {
  if (response.requestable === undefined) throw outdatedServerError('the root proxy lists no requestable nodes');
  const requestable = selectRequestable(response, selector, 'all').map(describeRequestableNode);
  const apps = describeRequestableApps(response, selector);
  const { omitted } = response.requestable;
  if (omitted > 0) markPartial(`${omitted} nodes did not fit in the response; list one site at a time`);
  if (json === true) terminal.out(formatJsonOutput({ requestable, omitted, ...(apps.length > 0 && { apps }) }));
  else terminal.out(formatRequestableTable(response, selector, Infinity) || 'no nodes are available on request\n');
}

function listJson(
  response: access.ListNodesResponse,
  selected: readonly LabelledNode[],
  selector: LabelSelector,
  apps: readonly object[],
): string {
  const groups = Map.groupBy(selected, ({ leaf, offline }) => `${leaf}/${offline?.agent ?? ''}`);
  const describe = (leaf: string, agent: string): readonly object[] =>
    (groups.get(`${leaf}/${agent}`) ?? []).map(
      ({ name, ports, databaseProtocol, restriction, openUntilMs, labels, reportedLabels }) => ({
        name,
        ports: ports.map(formatPort),
        databaseProtocol,
        restriction,
        openUntil: openUntilMs && formatExpiry(openUntilMs),
        labels,
        reportedLabels,
      }),
    );
  const isListed = ({ nodes }: { readonly nodes: readonly object[] }): boolean =>
    selector.length === 0 || nodes.length > 0;
  const leaves = response.leaves.map(({ leaf, networks }) => ({
    leaf,
    nodes: describe(leaf, ''),
    ...(networks && { networks: networks.entries.map(({ pattern, ports }) => ({ pattern, ports })) }),
  }));
  const offline = response.absent.map(({ leaf, agent, absentMs }) => ({
    leaf,
    agent,
    nodes: describe(leaf, agent),
    absentMs: Number(absentMs),
  }));
  const requestable = selectRequestable(response, selector, 'all').map(describeRequestableNode);
  const names = new Set(selected.map(({ leaf, name }) => `${name}.${leaf}`));
  const expiring = (response.requestable?.expiring ?? [])
    .filter(({ leaf, node }) => names.has(`${node}.${leaf}`))
    .map(({ leaf, node, ports, untilMs }) => ({
      leaf,
      name: node,
      ports: ports.map(formatPort),
      expiresAt: formatExpiry(Number(untilMs)),
    }));
  const expiringPrivileges = (response.requestable?.expiringPrivileges ?? [])
    .filter(({ leaf, node }) => names.has(`${node}.${leaf}`))
    .map(({ leaf, node, privilege, untilMs }) => ({
      leaf,
      name: node,
      privilege,
      expiresAt: formatExpiry(Number(untilMs)),
    }));
  const expiringNetworks = (response.requestable?.expiringNetworks ?? []).map(({ untilMs, ...network }) => ({
    ...network,
    expiresAt: formatExpiry(Number(untilMs)),
  }));
  return formatJsonOutput({
    leaves: leaves.filter(isListed),
    offline: offline.filter(isListed),
    ...(requestable.length > 0 && { requestable }),
    ...(expiring.length > 0 && { expiring }),
    ...(expiringPrivileges.length > 0 && { expiringPrivileges }),
    ...(expiringNetworks.length > 0 && { expiringNetworks }),
    ...(apps.length > 0 && { apps }),
    waitingRequests: response.waitingRequests,
    omission: response.omission,
  });
}

function listText(response: access.ListNodesResponse, nodes: readonly LabelledNode[]): string {
  const formatEnd = createAccessEndFormatter(response);
  const findRequestablePorts = createRequestablePortFinder(response);
  const formatOnRequest = (node: Pick<LabelledNode, 'leaf' | 'name' | 'ports'>): string => {
    const ports = findRequestablePorts(node);
    if (ports.length === 0) return '';
    return ports.length === node.ports.length ? 'on request' : `on request (${ports.map(formatPort).join(' ')})`;
  };
  const rows = nodes
    .map(({ leaf, name, ports, databaseProtocol, restriction, openUntilMs, labels, reportedLabels, offline }) => [
      escapeUnprintable(`${name}.${leaf}`),
      ports.map(formatPort).join(' '),
      escapeUnprintable(databaseProtocol ?? ''),
      formatLabels(labels).join(','),
      formatLabels(reportedLabels).join(','),
      formatEnd({ leaf, name, ports }, openUntilMs),
      formatOnRequest({ leaf, name, ports }),
      restriction === undefined ? '' : `${escapeUnprintable(restriction)} by its owner`,
      offline === undefined ? '' : `OFFLINE for ${formatApproximateDuration(offline.absentMs)}`,
    ])
    .toSorted(([a = ''], [b = '']) => compareNames(a, b));
  const headings = ['NODE', 'PORTS', 'DATABASE', 'LABELS', 'SELF-REPORTED', 'ACCESS ENDS', '', '', ''];
  const isUsed = headings.map((_, column) => column < 2 || rows.some((row) => row[column] !== ''));
  const table = [headings, ...rows].map((row) => row.filter((_, column) => isUsed[column]));
  return `${formatColumns(table).join('\n')}\n`;
}

function explainEmptyList(leaf: string, selector: LabelSelector): string {
  const site = leaf === '' ? '' : ` at site ${escapeUnprintable(leaf)}`;
  if (selector.length > 0) return `no nodes available${site} with ${formatLabelSelector(selector)}\n`;
  const agent = leaf === '' ? 'no agent' : 'no agent of that site';
  return `no nodes available${site}: ${agent} is connected, or the policy grants you no access\n`;
}

export function addListCommand(program: Command, terminal: Terminal, features: readonly CliFeature[]): void {
  const command = withSelectionOptions(
    addClientCommand(program, 'ls [site]', 'list your nodes and networks; administrators see all of them'),
  );
  const formats = features.flatMap(({ listFormat }) => listFormat ?? []);
  for (const { name, description } of formats) command.option(`--${name}`, description);
  const requestable = new Option('--requestable', 'list only the nodes that you can request');
  command
    .addOption(requestable.conflicts(formats.map(({ name }) => name)))
    .option('--json', 'print as JSON')
    .action((leaf: string | undefined) => {
      const format = formats.find(({ name }) => command.getOptionValue(name) === true);
      return listNodes(leaf ?? '', command, terminal, format);
    });
}
