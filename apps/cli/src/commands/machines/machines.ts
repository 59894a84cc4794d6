import { Option } from 'commander';
import type { Command } from 'commander';
import { JSON_OPTION } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { addCommandGroup, append, withAdminOptions } from '@xylem/client/options/common';
import { addReplaceCommands } from './replace.ts';
import { listMachines } from './ls.ts';
import { parseMachineName } from './names.ts';
import { showMachine } from './show.ts';
import { removeSite } from './rm.ts';
import { LABEL_OPTION } from './selection.ts';
import { addUpgradeCommand } from './upgrade.ts';
import { withLabelUpdateOptions, labelMachine } from './label.ts';
import { setMachine } from './set.ts';
import { addDecisionCommands } from './approve.ts';
import { addSitesCommands } from './sites.ts';
import { addDevicesCommands, addForgetCommand, listDevices } from './devices.ts';
import { addAgentsCommands, listAgents } from './ls-upgrades.ts';
import { addLabelsCommands, listLabels } from './ls-labels.ts';

/** The options with which `xylem machines ls` lists something other than machines. */
interface ViewFlags {
  readonly devices?: boolean;
  readonly allLabels?: boolean;
  readonly upgrades?: boolean;
}

const HELP_FOOTER = `
A machine runs one agent and is named site/agent, such as berlin/a1. To add one,
run xylem tokens add --site berlin, and then xylem join on the machine.
These commands are for administrators. xylem ls lists the nodes you can reach.`;

function view(flag: string, description: string, ...conflicts: string[]): Option {
  return new Option(flag, description).conflicts(conflicts);
}

export function addMachinesCommand(program: Command, terminal: Terminal): void {
  const machines = addCommandGroup(program, 'machines', 'list, approve, label, upgrade and remove machines');
  machines.addHelpText('after', HELP_FOOTER);
  addListCommand(machines, terminal);
  withAdminOptions(machines.command('show <machine>'))
    .description('describe one machine; give site/agent, a site that has one machine, or a device ID')
    .option(...JSON_OPTION)
    .action((name: string, _: unknown, self: Command) => showMachine(name, self, terminal));
  addDecisionCommands(machines, terminal);
  addForgetCommand(machines, 'forget', terminal);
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
    .description('set or remove labels; give a site, such as berlin, or a node, such as web.berlin')
    .option('--remove <key>', 'remove the label with this key (repeatable)', append)
    .action((name: string, pairs: readonly string[], _: unknown, self: Command) =>
      labelMachine(name, pairs, self, terminal),
    );
  addUpgradeCommand(machines, terminal);
  addReplaceCommands(machines, terminal);
  withAdminOptions(machines.command('rm <site[/agent]>'))
    .description('revoke a machine, or a site with all its machines and join tokens; lists what still refers to it')
    .option('--force', 'revoke a site/agent that the registry does not know, for example after a restore')
    .option('--yes', 'do not ask for confirmation')
    .option(...JSON_OPTION)
    .action((text: string, _: unknown, self: Command) => {
      const { leaf, agent } = parseMachineName(text);
      return removeSite(leaf, agent, self, terminal);
    });
  // Scripts use these spellings of the commands above. Help and completion leave them out.
  const hidden = (name: string): Command =>
    program.command(name, { hidden: true }).description('see xylem machines --help').helpCommand(false);
  addSitesCommands(hidden('sites'), terminal);
  addDevicesCommands(hidden('devices'), terminal);
  addAgentsCommands(hidden('agents'), terminal);
  addLabelsCommands(hidden('labels'), terminal);
}

function addListCommand(machines: Command, terminal: Terminal): void {
  withAdminOptions(machines.command('ls [site[/agent]...]'))
    .description('list machines and waiting devices; shows their state, version, nodes and labels')
    .option(...LABEL_OPTION, append)
    .option('--pending', 'list only the devices that are waiting for approval')
    .addOption(
      view('--devices', 'list instead every device that has presented a fleet token or asked to return', 'label'),
    )
    .addOption(
      view(
        '--all-labels',
        'list instead the labels of sites and nodes, also where no machine is left',
        'pending',
        'devices',
      ),
    )
    .addOption(
      view('--upgrades', 'list instead whether each agent accepts remote upgrades', 'pending', 'devices', 'allLabels'),
    )
    .option(...JSON_OPTION)
    .action((names: readonly string[], flags: ViewFlags, self: Command) => {
      if (flags.upgrades === true) return listAgents(names, self, terminal);
      if (flags.allLabels === true)
        return listLabels(
          names.map((name) => parseMachineName(name).leaf),
          self,
          terminal,
        );
      if (flags.devices !== true) return listMachines(names, self, terminal);
      if (names.length > 0) self.error('error: --devices takes no names; to see one device: xylem machines show ID');
      return listDevices(self, terminal);
    });
}
