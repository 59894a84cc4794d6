/**
 * `xylem machines`, which combines the machine-related parts of `sites`, `devices`, `agents`, `labels` and
 * `identities`.
 */
import { escapeUnprintable } from '@xylem/base';
import { formatLabels, parseLabels } from '@xylem/policy/labels';
import { AdminService } from '@xylem/wire/admin';
import type { Command } from 'commander';
import { withRegistry } from '@xylem/client/admin/admin-client';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import { readLabelInput } from '@xylem/client/terminal/label-input';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { addCommandGroup, adminFlags, append, withAdminOptions } from '@xylem/client/options/common';
import { fetchSiteAgents } from '../../shared/admin/admin-lists.ts';
import { LABEL_OPTION, addUpgradeCommand } from './agents.ts';
import { addDecisionCommands } from './devices.ts';
import { parseLabelKeys, parseLabelTarget, updateLabels, withLabelUpdateOptions } from './labels.ts';
import { addReplaceCommands } from './replace.ts';
import { removeSite } from './sites.ts';
import { listMachines } from './list.ts';
import { findMachine, parseMachineName, unknownMachineError } from './names.ts';
import { showMachine } from './show.ts';

const HELP_FOOTER = `
A machine runs one agent and is named site/agent, such as berlin/a1. To add one, create a token with
xylem tokens add --site berlin, and run xylem join on the machine.

These commands are for administrators. xylem ls lists the nodes that you can reach.`;

/**
 * Resolves the site or node to label. Machines have no labels of their own, so `site/agent` is accepted only if it is
 * the site's only machine.
 */
async function resolveLabelTarget(text: string, command: Command): Promise<ReturnType<typeof parseLabelTarget>> {
  if (!text.includes('/')) return parseLabelTarget(text);
  const name = parseMachineName(text);
  const { leaf } = name;
  const agents = await withRegistry(adminFlags(command), (registry) => fetchSiteAgents(registry, leaf));
  if (findMachine(agents, name) === undefined) throw unknownMachineError(agents, name);
  const { length } = agents.filter((each) => each.leaf === leaf);
  if (length === 1) return { leaf, node: '' };
  const problem = `the ${length} machines of site ${leaf} share its labels`;
  throw new CommandError(
    STATUS.usage,
    `${problem}; name the site (${leaf}) or one of its nodes (NODE.${leaf}) instead`,
  );
}

async function labelMachine(
  text: string,
  pairs: readonly string[],
  command: Command,
  terminal: Terminal,
): Promise<void> {
  const labels = readLabelInput(() => parseLabels(pairs));
  const remove = parseLabelKeys(command.opts<{ readonly remove?: readonly string[] }>().remove ?? []);
  if (pairs.length === 0 && remove.length === 0)
    throw new CommandError(STATUS.usage, 'give labels to set, such as env=prod, or keys to remove with --remove');
  const both = remove.find((key) => Object.hasOwn(labels, key));
  if (both !== undefined)
    throw new CommandError(STATUS.usage, `cannot both set and remove ${both}; do one or the other`);
  const target = await resolveLabelTarget(text, command);
  await updateLabels({ ...target, set: formatLabels(labels), remove }, command, terminal);
}

async function setMachine(text: string, command: Command, terminal: Terminal): Promise<void> {
  const name = parseMachineName(text);
  const { unattendedReturn, json } = command.opts<{ readonly unattendedReturn?: boolean; readonly json?: boolean }>();
  if (unattendedReturn === undefined)
    throw new CommandError(STATUS.usage, 'nothing to change; add --unattended-return or --no-unattended-return');
  await withRegistry(adminFlags(command), async (registry) => {
    // Look the agent up only if its name was omitted. The cached list may lack a machine that has just joined.
    const agents = name.agent === undefined ? await fetchSiteAgents(registry, name.leaf) : [];
    const { leaf, agent } = findMachine(agents, name) ?? name;
    if (agent === undefined) throw unknownMachineError(agents, name);
    await registry.channel.unary(AdminService.updateMachine, { leaf, agent, unattendedReturn }, registry.deadlineMs);
    if (json === true) return terminal.out(formatJsonOutput({ leaf, agent, unattendedReturn }));
    const effect = unattendedReturn
      ? 'can now reconnect with an earlier key without approval; so can a copy of its disk, while the machine is offline'
      : 'needs approval to return with an earlier key';
    terminal.out(`machine ${escapeUnprintable(`${leaf}/${agent}`)} ${effect}\n`);
  });
}

export function addMachinesCommand(program: Command, terminal: Terminal): void {
  const machines = addCommandGroup(program, 'machines', 'list, approve, label, upgrade and remove machines');
  machines.addHelpText('after', HELP_FOOTER);
  withAdminOptions(machines.command('ls [site[/agent]...]'))
    .description('list machines with their state, version, nodes and labels, and the devices that wait for approval')
    .option(...LABEL_OPTION, append)
    .option('--pending', 'list only the devices that are waiting for approval')
    .option(...JSON_OPTION)
    .action((names: readonly string[], _: unknown, self: Command) => listMachines(names, self, terminal));
  withAdminOptions(machines.command('show <machine>'))
    .description('describe one machine; give site/agent, a site that has one machine, or a device ID')
    .option(...JSON_OPTION)
    .action((name: string, _: unknown, self: Command) => showMachine(name, self, terminal));
  addDecisionCommands(machines, terminal);
  withAdminOptions(machines.command('set <machine>'))
    .description('change the settings of one machine; give site/agent, or a site that has one machine')
    .option(
      '--unattended-return',
      'let the machine reconnect without approval after its disk is rolled back, for example to a snapshot',
    )
    .option('--no-unattended-return', 'make the machine wait for approval after its disk is rolled back')
    .option(...JSON_OPTION)
    .action((name: string, _: unknown, self: Command) => setMachine(name, self, terminal));
  withLabelUpdateOptions(machines.command('label <site-or-node> [key=value...]'))
    .description('set or remove labels of a site, such as berlin, or of a node, such as web.berlin')
    .option('--remove <key>', 'remove the label with this key (repeatable)', append)
    .action((name: string, pairs: readonly string[], _: unknown, self: Command) =>
      labelMachine(name, pairs, self, terminal),
    );
  addUpgradeCommand(machines, terminal);
  addReplaceCommands(machines, terminal);
  withAdminOptions(machines.command('rm <site[/agent]>'))
    .description('revoke a machine, or a site with all its machines and join tokens, and list what still refers to it')
    .option('--force', 'revoke a site/agent that the registry does not know, for example after a restore')
    .option('--yes', 'do not ask for confirmation')
    .option(...JSON_OPTION)
    .action((text: string, _: unknown, self: Command) => {
      const { leaf, agent } = parseMachineName(text);
      return removeSite(leaf, agent, self, terminal);
    });
}
