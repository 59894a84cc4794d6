/** `xylem sites`, a hidden spelling of `xylem machines ls` and `rm`. */
import { escapeUnprintable, formatPort } from '@xylem/base';
import { formatColumns } from '@xylem/status';
import type { Command } from 'commander';
import { withRegistry } from '@xylem/client/admin/admin-client';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { adminFlags, withAdminOptions } from '@xylem/client/options/common';
import { fetchAgents } from '../../shared/admin/admin-lists.ts';
import { abbreviateNodes, describeMachineState, fetchPresence, presenceJson } from './ls.ts';
import type { MachinePresence } from './ls.ts';
import { removeSite } from './rm.ts';

function sitesJson(agents: readonly MachinePresence[]): string {
  const sites = [...Map.groupBy(agents, ({ known }) => known.leaf)].map(([name, members]) => ({
    name,
    agents: members.map((member) => ({
      name: member.known.agent,
      ...presenceJson(member),
      nodes: member.known.nodes.map((node) => ({ name: node.name, ports: node.ports.map(formatPort) })),
    })),
  }));
  return formatJsonOutput({ sites });
}

function sitesText(agents: readonly MachinePresence[]): string {
  if (agents.length === 0) return 'there are no sites; add one: xylem tokens add --site NAME\n';
  const rows = agents.map((each) =>
    [each.known.leaf, each.known.agent, describeMachineState(each), abbreviateNodes(each.known)].map(escapeUnprintable),
  );
  return `${formatColumns([['SITE', 'AGENT', 'STATE', 'NODES'], ...rows]).join('\n')}\n`;
}

export function addSitesCommands(sites: Command, terminal: Terminal): void {
  withAdminOptions(sites.command('ls'))
    .description('list sites with their agents and nodes')
    .option(...JSON_OPTION)
    .action(async ({ json }: JsonFlag, self: Command) => {
      const format = json === true ? sitesJson : sitesText;
      const flags = adminFlags(self);
      const agents = await withRegistry(flags, fetchAgents);
      terminal.out(format(await fetchPresence(agents, flags, 'recent changes of state', terminal)));
    });
  withAdminOptions(sites.command('rm <site>'))
    .description(
      "revoke a site's agents, site proxies, tokens and publications, and list the rules and apps that refer to it",
    )
    .option('--agent <name>', 'remove only this agent')
    .option('--force', 'with --agent, revoke an agent that the registry does not know, for example after a restore')
    .option('--yes', 'do not ask for confirmation')
    .option(...JSON_OPTION)
    .action((site: string, { agent }: { readonly agent?: string }, self: Command) =>
      removeSite(site, agent, self, terminal),
    );
}
