import { escapeUnprintable, formatGroupList } from '@xylem/base';
import { formatColumns } from '@xylem/status';
import { WorkloadService } from '@xylem/wire/admin';
import type { Command } from 'commander';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { addCommandGroup, append, printFromRegistry, withAdminOptions } from '@xylem/client/options/common';
import { formatAccountLockNotice } from '../../shared/output/unix-accounts.ts';
import { warnIfManaged } from '../../shared/admin/preview.ts';
import { INHERIT_OPTION } from '../../shared/options/user-name.ts';
import { previewGroups } from '../../shared/admin/preview.ts';
import { warningLines } from '../../shared/output/warnings.ts';

interface AddFlags extends JsonFlag {
  readonly group?: string[];
  readonly inherit?: boolean;
}

export function addServiceAccountsCommand(program: Command, terminal: Terminal): void {
  const warn = (warnings: readonly string[]): void => terminal.note(warningLines(warnings));
  const accounts = addCommandGroup(program, 'service-accounts', 'manage the users that CI jobs and scripts log in as');
  withAdminOptions(accounts.command('add <name>'))
    .description('create a service account, which logs in with an ID token or an API key')
    .option('--group <name>', 'add the account to a group that policy rules can refer to (repeatable)', append)
    .option(...INHERIT_OPTION)
    .option(...JSON_OPTION)
    .action((name: string, { group = [], inherit, json }: AddFlags, self: Command) =>
      printFromRegistry(terminal, self, async ({ channel, deadlineMs }) => {
        if (group.length > 0) await previewGroups({ channel, deadlineMs }, name, group, terminal);
        const added = await channel.unary(
          WorkloadService.addServiceAccount,
          { name, groups: group, inherit },
          deadlineMs,
        );
        if (json === true) return formatJsonOutput({ ...added.account, warnings: added.warnings });
        warn(added.warnings);
        const stored = escapeUnprintable(added.account?.name ?? name);
        return `service account ${stored} created; to let it log in, run xylem workload-rules add or xylem api-keys add\n`;
      }),
    );
  withAdminOptions(accounts.command('ls'))
    .description('list service accounts')
    .option(...JSON_OPTION)
    .action(({ json }: JsonFlag, self: Command) =>
      printFromRegistry(terminal, self, async ({ channel, deadlineMs }) => {
        const listed = await channel.unary(WorkloadService.listServiceAccounts, {}, deadlineMs);
        if (json === true) return formatJsonOutput(listed);
        if (listed.accounts.length === 0) return 'no service accounts; create one: xylem service-accounts add NAME\n';
        const rows = listed.accounts.map(({ name, disabled, groups }) =>
          [name, disabled ? 'disabled' : 'active', formatGroupList(groups) || '-'].map(escapeUnprintable),
        );
        return `${formatColumns([['NAME', 'STATE', 'GROUPS'], ...rows]).join('\n')}\n`;
      }),
    );
  withAdminOptions(accounts.command('rm <name>'))
    .description('remove a service account with its API keys and workload rules, and end its logins')
    .option(...JSON_OPTION)
    .action((name: string, { json }: JsonFlag, self: Command) =>
      printFromRegistry(terminal, self, async ({ channel, deadlineMs }) => {
        await warnIfManaged({ channel, deadlineMs }, { kind: 'User', name }, terminal);
        const result = await channel.unary(WorkloadService.removeServiceAccount, { name }, deadlineMs);
        const shown = escapeUnprintable(name);
        if (!result.removed)
          throw new CommandError(STATUS.noHost, `service account ${shown} not found; see: xylem service-accounts ls`);
        if (json === true) return formatJsonOutput(result);
        warn(result.warnings);
        return `service account ${shown} removed; its API keys, workload rules and logins are revoked\n${formatAccountLockNotice([shown])}`;
      }),
    );
}
