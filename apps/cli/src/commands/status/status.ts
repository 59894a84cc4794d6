import { compareVersions } from '@xylem/base/versions';
import { escapeUnprintable } from '@xylem/base';
import { clientTransport } from '@xylem/net';
import type { TransportChoice } from '@xylem/net';
import { buildMatrix, renderMatrix } from '@xylem/status';
import type { StatusMatrix } from '@xylem/status';
import { AccessService } from '@xylem/wire/access';
import type { access } from '@xylem/wire/access';
import { Option } from 'commander';
import type { Command } from 'commander';
import { withRootProxy } from '@xylem/client/cluster/root-proxy-client';
import { formatWaitingRequests } from '@xylem/client/access/access-request-text';
import { loadClientConfig } from '@xylem/client/profiles/config';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { readAgentConfig } from '@xylem/client/host/installations';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import { formatFinding } from '@xylem/client/terminal/finding';
import { addClientCommand, connectionFlags } from '@xylem/client/options/common';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { markPartial } from '@xylem/client/terminal/partial';
import { readAgentStatus } from '../../shared/host/agent-status.ts';
import { queryBackground } from '../../shared/background/lifecycle.ts';
import { describeBackground } from '../../shared/output/background-status.ts';
import { diagnoseAgent } from '../../shared/findings/agent.ts';
import { readRootProxyStatus } from '../../shared/host/root-proxy-status.ts';
import { diagnoseRootProxy } from '../../shared/findings/root-proxy.ts';
import { describeTransport } from '../../shared/findings/transport.ts';
import { LOCAL_DIR_OPTION, selectLocalServices } from '../../shared/host/local-services.ts';
import type { LocalServices } from '../../shared/host/local-services.ts';
import { formatNodeTable, summarizeNodes } from '../../shared/output/node-table.ts';
import { findWriteFailures } from '../../shared/findings/cluster.ts';
import { watchStatus } from './watch.ts';

const MAX_NAMED_AGENTS = 3;

/** One section of the output of `xylem status`, as both text and JSON. */
interface StatusReport {
  readonly json: object;
  readonly text: string;
  /** Printed to standard error after `text`. */
  readonly note?: string;
}

async function fetchClusterStatus(config: ClientConfig, color: boolean): Promise<StatusReport> {
  const response = await withRootProxy(config, (root) => root.unary(AccessService.getStatus, {}, config.timeoutMs));
  const matrix = buildMatrix(response);
  const connection = clientTransport()?.choice();
  const failures = findWriteFailures(response).map(formatFinding);
  const siteProxies = response.siteProxies?.entries;
  const text = [
    statusText(matrix, describeRegistry(response), connection, color),
    ...(siteProxies?.map(formatSiteProxy) ?? []),
    ...(failures.length > 0 ? ['\n', ...failures] : []),
  ].join('');
  const { waitingRequests, omission } = response;
  if (omission !== undefined) markPartial();
  const note = [
    omission === undefined ? '' : `warning: ${escapeUnprintable(omission)}\n`,
    waitingRequests ? formatWaitingRequests(waitingRequests, config.identityDir) : '',
  ].join('');
  return {
    json: { ...matrix, connection, waitingRequests, omission, siteProxies },
    text,
    note,
  };
}

function formatSiteProxy({ name, site, address, answered, agents }: access.SiteProxyStatus): string {
  const state = !answered
    ? 'did not respond'
    : agents.length === 0
      ? 'has no agent'
      : `is used by ${agents.join(', ')}`;
  return `${escapeUnprintable(`site proxy ${name} of ${site}, at ${address}, ${state}`)}\n`;
}

async function describeAgent(directory: string): Promise<StatusReport> {
  const config = await readAgentConfig(directory);
  const status = await readAgentStatus(directory, config);
  const nodes = summarizeNodes(config);
  const findings = diagnoseAgent(status, Date.now()).map(formatFinding);
  return { json: { ...status, nodes }, text: `${findings.join('')}\n${formatNodeTable(config.leaf, nodes)}` };
}

async function describeRootProxy(file: string): Promise<StatusReport> {
  const status = await readRootProxyStatus(file);
  return { json: status, text: diagnoseRootProxy(status, Date.now()).map(formatFinding).join('') };
}

/**
 * Reports the root cluster's status using the local administrator's credentials, followed by the status of this
 * machine's other services.
 */
async function describeLocalServices(
  { servers, agents, rootProxies }: LocalServices,
  color: boolean,
): Promise<StatusReport> {
  const [server, ...others] = servers;
  if (others.length > 0)
    throw new CommandError(STATUS.usage, 'this machine has several servers; choose one with --dir');
  if (server !== undefined && server.config === undefined)
    throw new CommandError(
      STATUS.usage,
      "this registry's configuration contains no root proxy address; add --dir and --root",
    );
  const cluster = server?.config && (await fetchClusterStatus(server.config, color));
  const local = await Promise.all(agents.map(describeAgent));
  const proxies = await Promise.all(rootProxies.map(describeRootProxy));
  return {
    json: {
      ...cluster?.json,
      localAgents: local.map(({ json }) => json),
      localRootProxies: proxies.map(({ json }) => json),
    },
    text: [...(cluster ? [cluster] : []), ...proxies, ...local].map(({ text }) => text).join('\n'),
  };
}

/** Returns a line that groups the connected agents by version. Small groups are listed by name, and others counted. */
function formatVersions({ leaves }: StatusMatrix): string[] {
  const agents = leaves.flatMap(({ leaf, agents: rows }) =>
    rows.map(({ agent, version = 'unknown' }) => ({ name: `${leaf}/${agent}`, version })),
  );
  const parts = [...Map.groupBy(agents, ({ version }) => version)]
    .toSorted(([a], [b]) => compareVersions(b, a))
    .map(([version, group]) => {
      const who = group.length > MAX_NAMED_AGENTS ? `${group.length} agents` : group.map(({ name }) => name).join(', ');
      return `${version} (${who})`;
    });
  return agents.every(({ version }) => version === 'unknown')
    ? []
    : [escapeUnprintable(`agent versions: ${parts.join(', ')}`)];
}

function describeRegistry({ registryConnected, control }: access.GetStatusResponse): string {
  if (!registryConnected) return 'no registry';
  return (control?.storeSilentMs ?? 0n) > 0n ? 'store unreachable' : 'registry connected';
}

function statusText(
  matrix: StatusMatrix,
  registry: string,
  connection: TransportChoice | undefined,
  color: boolean,
): string {
  const heading = `status from ${escapeUnprintable(matrix.answeredBy)}: ${registry}, membership revision ${matrix.revision}`;
  const transport = connection === undefined ? [] : [`transport: ${describeTransport(connection).text}`];
  return `${[heading, ...transport, ...formatVersions(matrix), '', ...renderMatrix(matrix, { color })].join('\n')}\n`;
}

/** Throws if the configuration is invalid, and rejects if the request fails. */
function fetchReport(command: Command, color: boolean): Promise<StatusReport> {
  const local = selectLocalServices(command);
  return local === undefined
    ? fetchClusterStatus(loadClientConfig(connectionFlags(command)), color)
    : describeLocalServices(local, color);
}

function watchCluster(command: Command, terminal: Terminal): Promise<never> {
  const local = selectLocalServices(command);
  const config = local === undefined ? loadClientConfig(connectionFlags(command)) : local.servers[0]?.config;
  if (config === undefined)
    throw new CommandError(STATUS.usage, '--watch needs a root proxy to ask; run xylem login, or add --root');
  const fetchText = (): Promise<string> =>
    fetchReport(command, terminal.color).then(({ text, note = '' }) => `${text}${note}`);
  return watchStatus(config, fetchText, terminal);
}

export function addStatusCommand(program: Command, terminal: Terminal): void {
  addClientCommand(
    program,
    'status',
    'show the background client, and which agents are connected to which root proxies',
  )
    .option(...LOCAL_DIR_OPTION)
    .option(...JSON_OPTION)
    .addOption(new Option('--watch', 'show the root proxies and agents again at each change').conflicts('json'))
    .addHelpText('after', '\nWithout a login, shows the server, root proxy or agent that runs on this machine.')
    .action(async ({ json, watch }: JsonFlag & { readonly watch?: boolean }, self: Command) => {
      if (watch === true) return watchCluster(self, terminal);
      const background = await queryBackground();
      const isShown = background.state !== 'stopped';
      // Print the background client's status first. It explains an expired login, which would make the rest fail.
      if (isShown && json !== true) terminal.out(`${await describeBackground(background)}\n`);
      const report = await fetchReport(self, terminal.color).catch((error: unknown) => {
        if (isShown && json === true) terminal.out(formatJsonOutput({ background }));
        throw error;
      });
      terminal.out(json === true ? formatJsonOutput({ ...report.json, ...(isShown && { background }) }) : report.text);
      if (json !== true && report.note) terminal.note(report.note);
    });
}
