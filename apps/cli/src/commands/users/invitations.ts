import { escapeUnprintable, parseDuration } from '@xylem/base';
import { formatApproximateDuration } from '@xylem/status';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import type { Command } from 'commander';
import { withRegistry } from '@xylem/client/admin/admin-client';
import { outdatedServerError } from '@xylem/client/cluster/status-error';
import { seemsInteractive } from '@xylem/client/options/interactive';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { promptYesNoIfAttended } from '@xylem/client/terminal/prompt';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { adminFlags, append, withAdminOptions } from '@xylem/client/options/common';
import { formatJsonOutput } from '@xylem/client/terminal/json';
import { previewGroups, warnIfManaged } from '../../shared/admin/preview.ts';
import { fetchUser } from '../../shared/admin/admin-lists.ts';
import { INHERIT_OPTION } from '../../shared/options/user-name.ts';
import { warningLines } from '../../shared/output/warnings.ts';

interface LinkFlags {
  readonly email?: string;
  readonly group?: string[];
  readonly login?: string[];
  readonly inherit?: boolean;
  readonly ttl: string;
  readonly json?: boolean;
}

export const USER_LOGIN_HELP =
  "Unix account that the user may log in to wherever a policy rule grants '{user}'; the first is the default (repeatable)";
/** The request stores the lifetime as a 32-bit number of seconds. The registry enforces its own, lower limit. */
const MAX_SECONDS = 2 ** 31;

const KEEP_PUBLICATIONS_OPTION = [
  '--keep-publications',
  "keep the user's published ports, share links and keys; do not use this if a credential was stolen",
] as const;
const RESET_YES_OPTION = ['--yes', "in a terminal, do not ask before removing the user's publications"] as const;

export const EMAIL_OPTION = ['--email <address>', "email address that web apps receive; '' removes it"] as const;

/** Rejects with a CommandError if the registry has ignored `--email`. */
export async function assertEmailStored(command: Command, name: string): Promise<void> {
  if (!command.getOptionValue('email')) return;
  const user = await withRegistry(adminFlags(command), (registry) => fetchUser(registry, name));
  if (user === undefined || user.details?.email !== undefined) return;
  throw outdatedServerError(`the email address of ${name} was not saved`);
}

/**
 * Returns whether a reset keeps the user's publications. In a terminal it asks, because only the administrator knows
 * whether a credential was forgotten or stolen. Rejects with a CommandError if the registry cannot keep them.
 */
async function chooseKeepPublications(command: Command, name: string, terminal: Terminal): Promise<boolean> {
  const { keepPublications, yes, json } = command.opts<{ keepPublications?: true; yes?: true; json?: true }>();
  if (keepPublications !== true && (yes ?? json ?? !seemsInteractive())) return false;
  const answer = await withRegistry(adminFlags(command), ({ channel, deadlineMs }) =>
    channel.unary(AdminService.checkUserChange, { name, deactivate: false, groups: [] }, deadlineMs),
  );
  if (!answer.canKeepPublications) throw outdatedServerError('nothing was changed');
  if (keepPublications === true || answer.publications.length === 0) return keepPublications === true;
  terminal.note(`${escapeUnprintable(`${name} has published: ${answer.publications.join('; ')}`)}\n`);
  const question = 'remove these for good, because a credential may have been stolen?';
  if ((await promptYesNoIfAttended(question, (text) => terminal.note(text))) === true) return false;
  terminal.note('keeping them; to remove one later, run: xylem publish rm\n');
  return true;
}

/** Registers `xylem users invite` and `xylem users reset`. */
export function addInvitationCommands(users: Command, terminal: Terminal): void {
  withAdminOptions(users.command('invite <name>'))
    .description('add a user and print a single-use link for choosing a password or passkey')
    .option('--group <name>', 'add the user to a group that policy rules can refer to (repeatable)', append)
    .option('--login <account>', USER_LOGIN_HELP, append)
    .option(...EMAIL_OPTION)
    .option(...INHERIT_OPTION)
    .option('--ttl <lifetime>', 'lifetime of the link; at most 30d', '3d')
    .option('--json', 'print as JSON, including the link')
    .action(async (name: string, flags: LinkFlags, self: Command) => {
      const request = {
        name,
        groups: flags.group ?? [],
        logins: flags.login ?? [],
        email: flags.email,
        inherit: flags.inherit,
        ttlSeconds: readSeconds(flags),
      };
      const { link } = await withRegistry(adminFlags(self), async (registry) => {
        if (flags.group !== undefined) await previewGroups(registry, name, flags.group, terminal);
        return registry.channel.unary(AdminService.inviteUser, request, registry.deadlineMs);
      });
      printLink(link, `user ${escapeUnprintable(name)} invited`, flags, terminal);
      await assertEmailStored(self, name);
    });
  withAdminOptions(users.command('reset <name>'))
    .description(
      "remove a user's password, second factors, SSH keys and publications, revoke their logins, and print a single-use reset link",
    )
    .option('--ttl <lifetime>', 'lifetime of the link; at most 30d', '1d')
    .option(...KEEP_PUBLICATIONS_OPTION)
    .option(...RESET_YES_OPTION)
    .option('--json', 'print as JSON, including the link')
    .action(async (name: string, flags: LinkFlags, self: Command) => {
      const request = {
        name,
        ttlSeconds: readSeconds(flags),
        keepPublications: await chooseKeepPublications(self, name, terminal),
      };
      const { link } = await withRegistry(adminFlags(self), async (registry) => {
        // Warn, because the next `xylem apply` would restore the SSH keys that the resource files declare.
        await warnIfManaged(registry, { kind: 'User', name }, terminal);
        return registry.channel.unary(AdminService.resetUser, request, registry.deadlineMs);
      });
      const summary = `the credentials of ${escapeUnprintable(name)} have been removed, and their logins revoked`;
      printLink(link, summary, flags, terminal);
    });
  withAdminOptions(users.command('reset-mfa <name>'))
    .description(
      "remove a user's authenticator app, recovery codes, passkeys and published ports, and revoke their logins",
    )
    .option(...KEEP_PUBLICATIONS_OPTION)
    .option(...RESET_YES_OPTION)
    .action(async (name: string, _: unknown, self: Command) => {
      const keepPublications = await chooseKeepPublications(self, name, terminal);
      const { warnings } = await withRegistry(adminFlags(self), ({ channel, deadlineMs }) =>
        channel.unary(AdminService.resetUserMfa, { name, keepPublications }, deadlineMs),
      );
      terminal.out(`the second factors of ${escapeUnprintable(name)} have been removed, and their logins revoked\n`);
      terminal.note(warningLines(warnings));
    });
}

function readSeconds({ ttl }: LinkFlags): number {
  const ms = parseDuration(ttl) ?? 0;
  if (ms > 0) return Math.min(Math.ceil(ms / 1_000), MAX_SECONDS);
  throw new CommandError(STATUS.usage, `invalid --ttl ${JSON.stringify(ttl)}; use a value such as 3d, 12h or 30m`);
}

/** Prints only the link to standard output, so that it can be piped into a message. */
function printLink(
  link: admin.InvitationLink | undefined,
  summary: string,
  { json }: LinkFlags,
  terminal: Terminal,
): void {
  if (link === undefined) throw new CommandError(STATUS.failed, 'the registry returned no link; try again');
  const { root, path } = link;
  const url = escapeUnprintable(`https://${root === '' ? 'ROOT-PROXY:7200' : root}${path}`);
  const noAddress =
    "replace ROOT-PROXY:7200 in the link with the web UI's address, or set the 'root' key in the registry's configuration file";
  const warnings = root === '' ? [...link.warnings, noAddress] : link.warnings;
  const expiresAtMs = Number(link.expiresAtMs);
  if (json === true) return terminal.out(formatJsonOutput({ url, expiresAtMs, warnings }));
  const lifetime = formatApproximateDuration(expiresAtMs - Date.now());
  terminal.note(`${summary}; send them this link, which works once and expires in ${lifetime}:\n`);
  terminal.out(`${url}\n`);
  terminal.note(warningLines(warnings));
}
