import type { Command } from 'commander';
import type { Terminal } from '@xylem/client/terminal/terminal';
import type { CliFeature } from '@xylem/client/feature';
import { addFeatures, createBaseProgram, finishProgram } from './base-program.ts';
import type { AddCommand } from './base-program.ts';
import { addAccessCommand } from './account/access.ts';
import { addAccountCommands } from './account/account.ts';
import { addNotificationsCommand } from './admin/notifications.ts';
import { addAddressesCommand } from './admin/addresses.ts';
import { addAgentsCommand } from './admin/agents.ts';
import { addApiCommand } from './admin/api.ts';
import { addApiKeysCommand } from './admin/api-keys.ts';
import { addMfaCommands } from './account/mfa.ts';
import { addAuditCommands } from './admin/audit.ts';
import { addCaCommand } from './admin/ca.ts';
import { addBackupCommand } from './host/backup.ts';
import { addCompletionCommand } from './completion.ts';
import { addConnectCommand } from './connect/connect.ts';
import { addDoctorCommand } from './doctor/doctor.ts';
import { useFirstScreen } from './first-screen.ts';
import { addForwardCommand } from './connect/forward.ts';
import { addHelpCommands } from './help.ts';
import { addDevicesCommand } from './admin/devices.ts';
import { addIdentitiesCommand } from './admin/identities.ts';
import { addJoinCommand } from './host/join.ts';
import { addKubernetesTokensCommand } from './admin/kubernetes-tokens.ts';
import { addLabelsCommand } from './admin/labels.ts';
import { addListCommand } from './connect/ls.ts';
import { addLoginCommands } from './account/login.ts';
import { addMachinesCommand } from './admin/machines/machines.ts';
import { addNodesCommand } from './host/nodes.ts';
import { addPasskeyCommands } from './account/passkeys.ts';
import { addPolicyCommand } from './admin/policy.ts';
import { addProfilesCommand } from './account/profiles.ts';
import { addBackgroundCommands } from './background/commands.ts';
import { addProxyCommand } from './connect/proxy.ts';
import { addAppsCommand } from './connect/apps.ts';
import { addPublishCommand } from './connect/publish.ts';
import { addReadyCommand } from './host/ready.ts';
import { addResourceCommands } from './resources/commands.ts';
import { addRestoreCommand } from './host/restore.ts';
import { addServerCommand } from './host/server.ts';
import { addServiceAccountsCommand } from './admin/service-accounts.ts';
import { addSiteCommand } from './site/commands.ts';
import { addSitesCommand } from './admin/sites.ts';
import { addStatusCommand } from './doctor/status.ts';
import { addTokensCommand } from './admin/tokens.ts';
import { addTopCommands } from './connect/top.ts';
import { addUninstallCommand } from './host/uninstall.ts';
import { addUsersCommand } from './admin/users.ts';
import { addWorkloadRulesCommand } from './admin/workload-rules.ts';
import { addLegacyCommands } from './compat/commands.ts';
import { SERVICES } from '../host/services.ts';
import { addDelegateCommand } from './account/delegate.ts';

export { useFullHelp } from './first-screen.ts';

/** The headings of the full help and the core's commands, in the order in which a new user needs them. */
const GROUPS = new Map([
  [
    'Setup:',
    [
      'server',
      'join',
      'nodes',
      'site',
      'uninstall',
      'login',
      'logout',
      'whoami',
      'profiles',
      'passwd',
      'ssh-keys',
      'mfa',
      'passkeys',
      'completion',
    ],
  ],
  ['Access:', ['up', 'down', 'ls', 'forward', 'proxy', 'connect', 'apps', 'publish', 'delegate', 'access']],
  ['Monitoring and troubleshooting:', ['doctor', 'status', 'ready', 'top', 'kill']],
  [
    'Administration (log in as an administrator, or run on the server):',
    [
      'machines',
      'tokens',
      'users',
      'service-accounts',
      'api-keys',
      'workload-rules',
      'policy',
      'apply',
      'diff',
      'export',
      'identities',
      'ca',
      'addresses',
      'notifications',
      'backup',
      'restore',
      'audit',
      'api',
    ],
  ],
  ['Machine administration by topic (see also xylem machines):', ['sites', 'devices', 'agents', 'labels']],
  ['Services:', ['registry', 'root-proxy', 'leaf-agent']],
  ['Other:', ['help', 'version', 'licenses']],
]);

const COMMANDS: readonly AddCommand[] = [
  addAccessCommand,
  addAccountCommands,
  addAddressesCommand,
  addAgentsCommand,
  addApiCommand,
  addApiKeysCommand,
  addMfaCommands,
  addNotificationsCommand,
  addAuditCommands,
  addBackupCommand,
  addCaCommand,
  addCompletionCommand,
  addConnectCommand,
  addDelegateCommand,
  addDoctorCommand,
  addForwardCommand,
  addHelpCommands,
  addDevicesCommand,
  addIdentitiesCommand,
  addJoinCommand,
  addLabelsCommand,
  addListCommand,
  addLoginCommands,
  addMachinesCommand,
  addNodesCommand,
  addPasskeyCommands,
  addPolicyCommand,
  addProfilesCommand,
  addBackgroundCommands,
  addProxyCommand,
  addAppsCommand,
  addPublishCommand,
  addReadyCommand,
  addResourceCommands,
  addRestoreCommand,
  addServerCommand,
  addServiceAccountsCommand,
  addSiteCommand,
  addSitesCommand,
  addStatusCommand,
  addTopCommands,
  addUninstallCommand,
  addUsersCommand,
  addWorkloadRulesCommand,
];

/** Builds the `xylem` command tree. Its actions reject with a CommandError on failure. */
export function createProgram(terminal: Terminal, features: readonly CliFeature[]): Command {
  const program = createBaseProgram(terminal);
  for (const addCommand of COMMANDS) addCommand(program, terminal, features);
  addFeatures(program, terminal, features);
  addKubernetesTokensCommand(addTokensCommand(program, terminal), terminal);
  for (const [name, description] of SERVICES) {
    program
      .command(name)
      .description(`${description} (see xylem ${name} --help)`)
      .allowExcessArguments()
      .allowUnknownOption();
  }
  addLegacyCommands(program, terminal);
  return useFirstScreen(inGroups(finishProgram(program), features));
}

function inGroups(program: Command, features: readonly CliFeature[]): Command {
  const withFollowers = (names: readonly string[]): readonly string[] =>
    names.flatMap((name) => [name, ...features.flatMap(({ listedAfter }) => listedAfter?.[name] ?? [])]);
  const groups = [...GROUPS].map(([heading, names]) => [heading, withFollowers(names)] as const);
  const order = groups.flatMap(([, names]) => names);
  // Help follows the order of this list, which commander types as read-only.
  const commands = program.commands as Command[];
  commands.sort((a, b) => order.indexOf(a.name()) - order.indexOf(b.name()));
  for (const [heading, names] of groups) {
    for (const command of commands) if (names.includes(command.name())) command.helpGroup(heading);
  }
  return program;
}
