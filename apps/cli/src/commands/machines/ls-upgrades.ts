/** `xylem machines ls --upgrades`, and `xylem agents`, a hidden spelling of that and of `xylem machines upgrade`. */
import type { Command } from 'commander';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { adminFlags, append, withAdminOptions } from '@xylem/client/options/common';
import { formatTable } from '../../shared/output/table.ts';
import { resolveAccess } from '../../shared/admin/fleet-access.ts';
import { LABEL_OPTION, selectAgents } from './selection.ts';
import { createRolloutClient, summarizeUpgrades, describeUpgrades, addUpgradeCommand } from './upgrade.ts';
import type { AgentSelectionFlags } from './upgrade.ts';

export async function listAgents(names: readonly string[], command: Command, terminal: Terminal): Promise<void> {
  const { label, json } = command.opts<AgentSelectionFlags>();
  const access = resolveAccess(adminFlags(command));
  const selected = await selectAgents(access, names, label);
  const connected = await createRolloutClient(access).describe(selected);
  const agents = selected.map((agent) => ({ agent, ...summarizeUpgrades(connected.get(agent)) }));
  if (json === true) return terminal.out(formatJsonOutput({ agents }));
  if (agents.length === 0) return terminal.out('no agents found\n');
  const rows = agents.map((each) => [each.agent, each.version ?? '', describeUpgrades(each)]);
  terminal.out(formatTable([['AGENT', 'VERSION', 'REMOTE UPGRADES'], ...rows]));
}

export function addAgentsCommands(agents: Command, terminal: Terminal): void {
  withAdminOptions(agents.command('ls [site-or-agent...]'))
    .description('list agents with their versions, and whether they accept remote upgrades')
    .option(...LABEL_OPTION, append)
    .option(...JSON_OPTION)
    .action((names: readonly string[], _: unknown, self: Command) => listAgents(names, self, terminal));
  addUpgradeCommand(agents, terminal);
}
