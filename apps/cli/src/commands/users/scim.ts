import { escapeUnprintable } from '@xylem/base';
import { formatColumns } from '@xylem/status';
import { ScimService } from '@xylem/wire/admin';
import type { scim } from '@xylem/wire/admin';
import type { Command } from 'commander';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { addCommandGroup, printFromRegistry, withAdminOptions } from '@xylem/client/options/common';

const MAX_LISTED_USERS = 20;

export function addScimCommand(users: Command, terminal: Terminal): void {
  const group = addCommandGroup(users, 'scim', 'let an identity provider deactivate users, with SCIM');
  withAdminOptions(group.command('add <name>'))
    .description('create a SCIM token for an identity provider and print it to standard output')
    .option('--json', 'print as JSON, including the token')
    .action((name: string, { json }: JsonFlag, self: Command) =>
      printFromRegistry(terminal, self, async ({ channel, deadlineMs }) => {
        const { secret, url } = await channel.unary(ScimService.addScimToken, { name }, deadlineMs);
        if (json === true) return formatJsonOutput({ name, url: url || null, token: secret });
        const base = escapeUnprintable(url || 'https://<root>/scim/v2');
        terminal.note(`SCIM token ${name} is shown only once; enter it at the provider, with the base URL ${base}\n`);
        return `${escapeUnprintable(secret)}\n`;
      }),
    );
  withAdminOptions(group.command('ls'))
    .description('list SCIM tokens, with their last use')
    .option(...JSON_OPTION)
    .action(({ json }: JsonFlag, self: Command) =>
      printFromRegistry(terminal, self, async ({ channel, deadlineMs }) => {
        const tokens = (await channel.unary(ScimService.listScimTokens, {}, deadlineMs)).tokens.map(describeToken);
        return json === true ? formatJsonOutput({ tokens }) : formatTokenTable(tokens);
      }),
    );
  withAdminOptions(group.command('status'))
    .description(
      'show what has been provisioned, and the single sign-on users that the provider cannot deactivate because no provisioned user matches them',
    )
    .option(...JSON_OPTION)
    .action(({ json }: JsonFlag, self: Command) =>
      printFromRegistry(terminal, self, async ({ channel, deadlineMs }) => {
        const status = await channel.unary(ScimService.getScimStatus, {}, deadlineMs);
        return json === true ? formatJsonOutput(status) : formatStatus(status);
      }),
    );
  withAdminOptions(group.command('rm <name>'))
    .description('remove a SCIM token; the users that it deactivated stay disabled')
    .option(...JSON_OPTION)
    .action((name: string, { json }: JsonFlag, self: Command) =>
      printFromRegistry(terminal, self, async ({ channel, deadlineMs }) => {
        const { removed } = await channel.unary(ScimService.removeScimToken, { name }, deadlineMs);
        // The error does not quote the name, which may be the token itself.
        if (!removed) throw new CommandError(STATUS.noHost, 'no SCIM token has that name; see: xylem users scim ls');
        return json === true ? formatJsonOutput({ name, removed }) : `SCIM token ${name} removed\n`;
      }),
    );
}

function describeToken({ name, createdBy, createdAtMs, lastUsedAtMs }: scim.ScimToken) {
  const toTime = (ms: bigint): string => new Date(Number(ms)).toISOString();
  const lastUsedAt = lastUsedAtMs === 0n ? null : toTime(lastUsedAtMs);
  return { name, createdBy, createdAt: toTime(createdAtMs), lastUsedAt };
}

function formatTokenTable(tokens: readonly ReturnType<typeof describeToken>[]): string {
  if (tokens.length === 0) return 'no SCIM tokens; create one: xylem users scim add NAME\n';
  const toMinute = (time: string | null): string => (time === null ? 'never' : `${time.slice(0, 16)}Z`);
  const rows = tokens.map(({ name, createdAt, lastUsedAt, createdBy }) =>
    [name, toMinute(createdAt), toMinute(lastUsedAt), createdBy].map(escapeUnprintable),
  );
  return `${formatColumns([['NAME', 'CREATED', 'LAST USED', 'CREATED BY'], ...rows]).join('\n')}\n`;
}

function formatStatus({ users, inactiveUsers, groups, unmatchedUsers }: scim.GetScimStatusResponse): string {
  const counts = `provisioned users: ${users} (${inactiveUsers} inactive)\nprovisioned groups: ${groups}\n`;
  if (unmatchedUsers.length === 0) return `${counts}every single sign-on user matches a provisioned user\n`;
  const names = unmatchedUsers.slice(0, MAX_LISTED_USERS).map((name) => `  ${escapeUnprintable(name)}\n`);
  const omitted = unmatchedUsers.length - names.length;
  return (
    `${counts}the provider cannot deactivate these single sign-on users, because no provisioned user matches them:\n` +
    `${names.join('')}${omitted > 0 ? `  and ${omitted} more; add --json to list them all\n` : ''}` +
    'assign them to the SCIM application, or map the SCIM attribute userName to the same value as oidc.userClaim\n'
  );
}
