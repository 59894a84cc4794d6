import type { Command } from 'commander';
import type { Terminal } from '@xylem/client/terminal/terminal';
import type { CliFeature } from '@xylem/client/feature';
import { addFeatures, createBaseProgram, finishProgram } from './base-program.ts';
import type { AddCommand } from './base-program.ts';
import { addAccessCommand } from '../commands/access/access.ts';
import { addAccountCommands } from '../commands/account/account.ts';
import { addNotificationsCommand } from '../commands/notifications/notifications.ts';
import { addAddressesCommand } from '../commands/addresses/addresses.ts';
import { addAgentsCommand } from '../commands/machines/agents.ts';
import { addApiCommand } from '../commands/api/api.ts';
import { addApiKeysCommand } from '../commands/api-keys/api-keys.ts';
import { addMfaCommands } from '../commands/account/mfa.ts';
import { addAuditCommands } from '../commands/audit/audit.ts';
import { addCaCommand } from '../commands/ca/ca.ts';
import { addBackupCommand } from '../commands/backup/backup.ts';
import { addCompletionCommand } from '../commands/completion/completion.ts';
import { addConnectCommand } from '../commands/connect/connect.ts';
import { addDoctorCommand } from '../commands/doctor/doctor.ts';
import { useFirstScreen } from './first-screen.ts';
import { addForwardCommand } from '../commands/forward/forward.ts';
import { addHelpCommands } from './help.ts';
import { addDevicesCommand } from '../commands/machines/devices.ts';
import { addIdentitiesCommand } from '../commands/identities/identities.ts';
import { addJoinCommand } from '../commands/join/join.ts';
import { addKubernetesTokensCommand } from '../commands/tokens/kubernetes-tokens.ts';
import { addLabelsCommand } from '../commands/machines/labels.ts';
import { addListCommand } from '../commands/ls/ls.ts';
import { addLoginCommands } from '../commands/login/login.ts';
import { addMachinesCommand } from '../commands/machines/machines.ts';
import { addNodesCommand } from '../commands/nodes/nodes.ts';
import { addPasskeyCommands } from '../commands/account/passkeys.ts';
import { addPolicyCommand } from '../commands/policy/policy.ts';
import { addProfilesCommand } from '../commands/profiles/profiles.ts';
import { addBackgroundCommands } from '../commands/up/up.ts';
import { addProxyCommand } from '../commands/proxy/proxy.ts';
import { addAppsCommand } from '../commands/apps/apps.ts';
import { addPublishCommand } from '../commands/publish/publish.ts';
import { addReadyCommand } from '../commands/ready/ready.ts';
import { addResourceCommands } from '../commands/apply/apply.ts';
import { addRestoreCommand } from '../commands/restore/restore.ts';
import { addServerCommand } from '../commands/server/server.ts';
import { addServiceAccountsCommand } from '../commands/service-accounts/service-accounts.ts';
import { addSiteCommand } from '../commands/site/site.ts';
import { addSitesCommand } from '../commands/machines/sites.ts';
import { addStatusCommand } from '../commands/doctor/status.ts';
import { addTokensCommand } from '../commands/tokens/tokens.ts';
import { addTopCommands } from '../commands/top/top.ts';
import { addUninstallCommand } from '../commands/uninstall/uninstall.ts';
import { addUsersCommand } from '../commands/users/users.ts';
import { addWorkloadRulesCommand } from '../commands/workload-rules/workload-rules.ts';
import { SERVICES } from '../shared/host/services.ts';
import { addDelegateCommand } from '../commands/delegate/delegate.ts';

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
