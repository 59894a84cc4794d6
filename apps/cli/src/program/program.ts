import type { Command } from 'commander';
import type { Terminal } from '@xylem/client/terminal/terminal';
import type { CliFeature } from '@xylem/client/feature';
import { addAccessCommand } from '../commands/access/access.ts';
import { addAddressesCommand } from '../commands/addresses/addresses.ts';
import { addApiKeysCommand } from '../commands/api-keys/api-keys.ts';
import { addApiCommand } from '../commands/api/api.ts';
import { addApplyCommand } from '../commands/apply/apply.ts';
import { addAppsCommand } from '../commands/apps/apps.ts';
import { addAuditCommands } from '../commands/audit/audit.ts';
import { addBackupCommand } from '../commands/backup/backup.ts';
import { addCaCommand } from '../commands/ca/ca.ts';
import { addCompletionCommand } from '../commands/completion/completion.ts';
import { addConnectCommand } from '../commands/connect/connect.ts';
import { addDelegateCommand } from '../commands/delegate/delegate.ts';
import { addDiffCommand } from '../commands/diff/diff.ts';
import { addDoctorCommand } from '../commands/doctor/doctor.ts';
import { addDownCommand } from '../commands/down/down.ts';
import { addExportCommand } from '../commands/export/export.ts';
import { addForwardCommand } from '../commands/forward/forward.ts';
import { addIdentitiesCommand } from '../commands/identities/identities.ts';
import { addJoinCommand } from '../commands/join/join.ts';
import { addKillCommand } from '../commands/kill/kill.ts';
import { addLicensesCommand } from '../commands/licenses/licenses.ts';
import { addLoginCommand } from '../commands/login/login.ts';
import { addLogoutCommand } from '../commands/logout/logout.ts';
import { addListCommand } from '../commands/ls/ls.ts';
import { addMachinesCommand } from '../commands/machines/machines.ts';
import { addMfaCommands } from '../commands/mfa/mfa.ts';
import { addNodesCommand } from '../commands/nodes/nodes.ts';
import { addNotificationsCommand } from '../commands/notifications/notifications.ts';
import { addPasskeyCommands } from '../commands/passkeys/passkeys.ts';
import { addPasswdCommand } from '../commands/passwd/passwd.ts';
import { addPingCommand } from '../commands/ping/ping.ts';
import { addPolicyCommand } from '../commands/policy/policy.ts';
import { addProfilesCommand } from '../commands/profiles/profiles.ts';
import { addProxyCommand } from '../commands/proxy/proxy.ts';
import { addPublishCommand } from '../commands/publish/publish.ts';
import { addReadyCommand } from '../commands/ready/ready.ts';
import { addRestoreCommand } from '../commands/restore/restore.ts';
import { addServerCommand, startServer } from '../commands/server/server.ts';
import { addServiceAccountsCommand } from '../commands/service-accounts/service-accounts.ts';
import { addShareCommand } from '../commands/share/share.ts';
import { addSiteCommand } from '../commands/site/site.ts';
import { addSshKeysCommand } from '../commands/ssh-keys/ssh-keys.ts';
import { addStatusCommand } from '../commands/status/status.ts';
import { addKubernetesTokensCommand } from '../commands/tokens/kubernetes-tokens.ts';
import { addTokensCommand } from '../commands/tokens/tokens.ts';
import { addTopCommand } from '../commands/top/top.ts';
import { addUninstallCommand } from '../commands/uninstall/uninstall.ts';
import { addUpCommand } from '../commands/up/up.ts';
import { addUsersCommand } from '../commands/users/users.ts';
import { addVersionCommand } from '../commands/version/version.ts';
import { addWhoamiCommand } from '../commands/whoami/whoami.ts';
import { addWorkloadRulesCommand } from '../commands/workload-rules/workload-rules.ts';
import { addFeatures, createBaseProgram, finishProgram } from './base-program.ts';
import type { AddCommand } from './base-program.ts';
import { useFirstScreen } from './first-screen.ts';
import { SERVICES } from '../shared/host/services.ts';
import { addHelpCommand } from './help.ts';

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
  ['Access:', ['up', 'down', 'ls', 'forward', 'proxy', 'connect', 'apps', 'share', 'publish', 'delegate', 'access']],
  ['Monitoring and troubleshooting:', ['doctor', 'ping', 'status', 'ready', 'top', 'kill']],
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
  ['Services:', ['registry', 'root-proxy', 'leaf-agent']],
  ['Other:', ['help', 'version', 'licenses']],
]);

const COMMANDS: readonly AddCommand[] = [
  addAccessCommand,
  addAddressesCommand,
  addApiCommand,
  addApiKeysCommand,
  addApplyCommand,
  addAppsCommand,
  addAuditCommands,
  addBackupCommand,
  addCaCommand,
  addCompletionCommand,
  addConnectCommand,
  addDelegateCommand,
  addDiffCommand,
  addDoctorCommand,
  addDownCommand,
  addExportCommand,
  addForwardCommand,
  addHelpCommand,
  addIdentitiesCommand,
  addJoinCommand,
  addKillCommand,
  addLicensesCommand,
  addListCommand,
  addLoginCommand,
  addLogoutCommand,
  addMachinesCommand,
  addMfaCommands,
  addNodesCommand,
  addNotificationsCommand,
  addPasskeyCommands,
  addPasswdCommand,
  addPingCommand,
  addPolicyCommand,
  addProfilesCommand,
  addProxyCommand,
  addPublishCommand,
  addReadyCommand,
  (program, terminal) => addRestoreCommand(program, terminal, startServer),
  addServerCommand,
  addServiceAccountsCommand,
  addShareCommand,
  addSiteCommand,
  addSshKeysCommand,
  addStatusCommand,
  addTopCommand,
  addUninstallCommand,
  addUpCommand,
  addUsersCommand,
  addVersionCommand,
  addWhoamiCommand,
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
