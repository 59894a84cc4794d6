/** `xylem users delegations`: the delegated logins of all users. */
import { escapeUnprintable } from '@xylem/base';
import type { Registry } from '@xylem/client/admin/admin-client';
import { addCommandGroup, printFromRegistry, withAdminOptions } from '@xylem/client/options/common';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { expandIdPrefix } from '@xylem/client/terminal/id-prefix';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { formatColumns } from '@xylem/status';
import { AdminService, fetchAllPages } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import type { Command } from 'commander';
import { fetchUser } from '../../shared/admin/admin-lists.ts';

interface DelegationFlags extends JsonFlag {
  readonly user?: string;
  readonly all?: boolean;
}

const UNLISTED =
  'a delegated login that is newer than a restored backup is not listed; to end it, run: xylem identities revoke user/NAME\n';

export function addDelegationsCommand(users: Command, terminal: Terminal): void {
  const group = addCommandGroup(users, 'delegations', 'list and revoke the delegated logins of all users');
  const add = (usage: string, description: string): Command =>
    withAdminOptions(group.command(usage).description(description))
      .option('--user <name>', 'only the delegated logins of this user')
      .option(...JSON_OPTION);
  add('ls', 'list delegated logins').action((flags: DelegationFlags, self: Command) =>
    printFromRegistry(terminal, self, async (registry) => format(await fetchDelegations(registry, flags), flags)),
  );
  add('rm [id]', 'revoke delegated logins, and close their connections')
    .option('--all', 'revoke every listed delegated login, or with --user those of one user')
    .action((text: string | undefined, flags: DelegationFlags, self: Command) => {
      if ((text !== undefined) === (flags.all === true))
        throw new CommandError(STATUS.usage, 'give either an ID or --all; see: xylem users delegations ls');
      return printFromRegistry(terminal, self, async (registry) => {
        const all = await fetchDelegations(registry, flags);
        const ids = all.map(({ id }) => id);
        const wanted =
          text === undefined ? ids : [expandIdPrefix(text, ids, 'delegated login', 'xylem users delegations ls')];
        const selected = all.filter(({ id }) => wanted.includes(id));
        for (const { user, id } of selected)
          await registry.channel.unary(AdminService.revokeDelegation, { user, id }, registry.deadlineMs);
        if (flags.all === true) terminal.note(UNLISTED);
        return format(selected, flags, 'revoked:\n');
      });
    });
}

async function fetchDelegations(
  { channel, deadlineMs }: Registry,
  { user }: DelegationFlags,
): Promise<readonly admin.Delegation[]> {
  // An unset shell variable must not select every user.
  if (user === '') throw new CommandError(STATUS.usage, '--user is empty; name a user, or leave the option out');
  if (user !== undefined && (await fetchUser({ channel, deadlineMs }, user)) === undefined)
    throw new CommandError(STATUS.noHost, `user ${user} not found; see: xylem users ls`);
  const pages = await fetchAllPages((page) =>
    channel.unary(AdminService.listDelegations, { ...page, user: user ?? '' }, deadlineMs),
  );
  return pages.flatMap(({ delegations }) => delegations);
}

function format(listed: readonly admin.Delegation[], { json }: JsonFlag, heading = ''): string {
  const delegations = listed.map(({ expiresAtMs, ...rest }) => ({
    ...rest,
    expiresAt: new Date(Number(expiresAtMs)).toISOString(),
  }));
  if (json === true) return formatJsonOutput({ delegations });
  if (delegations.length === 0) return 'no delegated logins\n';
  const list = (word: string, names: readonly string[]): string =>
    names.length === 0 ? '' : ` ${word} ${names.join(', ')}`;
  const rows = delegations.map(({ id, user, name, expiresAt, targets }) => {
    const access = targets.map(
      ({ target, privileges, databases }) => target + list('as', privileges) + list('in', databases),
    );
    return [id, user, name, expiresAt, access.join('; ')].map(escapeUnprintable);
  });
  return `${heading}${formatColumns([['ID', 'USER', 'NAME', 'UNTIL', 'ACCESS'], ...rows]).join('\n')}\n`;
}
