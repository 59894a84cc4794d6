import { formatGroupList, normalizeGroupName, escapeUnprintable } from '@xylem/base';
import { formatApproximateDuration, formatColumns } from '@xylem/status';
import type { Secret } from '@xylem/pki';
import { AdminService, admin } from '@xylem/wire/admin';
import type { Command } from 'commander';
import { withRegistry } from '@xylem/client/admin/admin-client';
import type { Registry } from '@xylem/client/admin/admin-client';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { addCommandGroup, adminFlags, append, printFromRegistry, withAdminOptions } from '@xylem/client/options/common';
import { promptSecret, canPromptSecret, readSecretInput } from '@xylem/client/terminal/prompt';
import { readPublicKeys } from '@xylem/client/terminal/public-keys';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { formatJsonOutput } from '@xylem/client/terminal/json';
import { fetchUser, fetchUsers } from '../../shared/admin/admin-lists.ts';
import { USER_LOGIN_HELP, addInvitationCommands, EMAIL_OPTION, assertEmailStored } from './invitations.ts';
import { LAST_ADMIN_YES_HELP, confirmUserChange } from './last-admin.ts';
import { previewGroups, previewUser, warnIfManaged } from '../../shared/admin/preview.ts';
import { addScimCommand } from './scim.ts';
import { formatAccountLockNotice } from '../../shared/output/unix-accounts.ts';
import { addDelegationsCommand } from './delegations.ts';
import { readUserName, INHERIT_OPTION } from '../../shared/options/user-name.ts';
import { warningLines } from '../../shared/output/warnings.ts';
import { endedLoginsWarning, stillDisabledWarning, addUser, chooseDeadline } from '../../shared/admin/add-user.ts';
import type { AddUserOptions, AddedUser } from '../../shared/admin/add-user.ts';

const KEEP_PUBLICATIONS_OPTION = [
  '--keep-publications',
  "keep the user's published ports, share links and keys when the password changes (the default)",
] as const;

/** Rejects with a CommandError if the user already exists. */
async function assertUserIsNew(registry: Registry, name: string): Promise<void> {
  if ((await fetchUser(registry, name)) === undefined) return;
  throw new CommandError(STATUS.failed, `user ${name} already exists; use --replace to update it, or: xylem users set`);
}

function formatAddedUser(
  { name, groups = [], replace }: AddUserOptions,
  { loginCommand, warnings }: AddedUser,
): string {
  const reach =
    replace || groups.length > 0 ? '' : `the policy controls what ${name} can access; see: xylem policy --help\n`;
  const state = replace ? 'changed; to log in' : 'added; for the first login';
  return `user ${name} is ${state}:\n  ${loginCommand}\n${reach}${warningLines(warnings.filter((text) => text !== endedLoginsWarning(name)))}`;
}

const LISTED_WARNINGS = 20;

async function listUsers(registry: Registry, json: boolean, terminal: Terminal): Promise<string> {
  const users = await fetchUsers(registry);
  if (json) return formatJsonOutput({ users: users.map(summarizeUser) });
  if (users.length === 0) return 'there are no users; add one: xylem users add <name>\n';
  const warnings = users.flatMap(({ details }) => details?.warnings ?? []);
  const more = warnings.length - LISTED_WARNINGS;
  const rest = more > 0 ? [`${more} more warnings are not shown; see: xylem users ls --json`] : [];
  terminal.note(warningLines([...warnings.slice(0, LISTED_WARNINGS), ...rest]));
  const rows = users.map((user) => {
    const quoted = (group: string): string => formatGroupList([group]);
    const groups = [
      ...user.groups.map(quoted),
      ...user.externalGroups.map((group) => `${quoted(group)} (single sign-on)`),
    ];
    const key = user.sshKeys.length > 0 ? 'SSH key' : '';
    const methods = [
      user.hasPassword ? 'password' : '',
      (user.details?.passkeys ?? 0) > 0 ? 'passkey' : '',
      user.issuer,
      key,
    ].filter((method) => method !== '');
    return [
      user.name,
      formatState(user),
      groups.join(', ') || '-',
      methods.join(', ') || '-',
      user.details?.logins.join(', ') || '-',
      formatLastLogin(user),
      formatSecondFactors(user),
    ].map(escapeUnprintable);
  });
  return `${formatColumns([['USER', 'STATE', 'GROUPS', 'LOGS IN WITH', 'SSH LOGINS', 'LAST LOGIN', 'SECOND FACTOR'], ...rows]).join('\n')}\n`;
}

function formatState({ disabled, details }: admin.User): string {
  if (disabled) return 'disabled';
  const expiresAtMs = Number(details?.linkExpiresAtMs ?? 0);
  if (expiresAtMs === 0) return 'active';
  return expiresAtMs > Date.now() ? 'invited' : 'link expired';
}

function formatSecondFactors({ details }: admin.User): string {
  const factors = [details?.hasTotp === true && 'TOTP', (details?.passkeys ?? 0) > 0 && 'passkey'].filter(Boolean);
  return factors.join(', ') || (details?.isMfaRequired === true ? 'none (required)' : '-');
}

function formatLastLogin({ details }: admin.User): string {
  if (details === undefined) return '-';
  const atMs = Number(details.lastLoginMs);
  return atMs === 0 ? 'never' : `${formatApproximateDuration(Math.max(0, Date.now() - atMs))} ago`;
}

function summarizeUser(user: admin.User): object {
  const { name, groups, hasPassword, disabled, externalGroups, issuer, sshKeys, details } = user;
  const more = details && {
    ...details,
    explainedWarnings: undefined,
    lastLoginMs: Number(details.lastLoginMs),
    linkExpiresAtMs: Number(details.linkExpiresAtMs),
  };
  return { name, groups, hasPassword, disabled, externalGroups, issuer, sshKeys, ...more };
}

/** Rejects with a CommandError if the user does not exist. */
async function requireUser(registry: Registry, name: string): Promise<admin.User> {
  const user = await fetchUser(registry, name);
  if (user === undefined) throw new CommandError(STATUS.noHost, `user ${name} not found; see: xylem users ls`);
  return user;
}

/** Removes a user and returns the confirmation message. */
async function removeUser({ channel, deadlineMs }: Registry, name: string): Promise<string> {
  const { removed, warnings, unconfirmed } = await channel.unary(AdminService.removeUser, { name }, deadlineMs);
  if (!removed) throw new CommandError(STATUS.noHost, `user ${name} not found; see: xylem users ls`);
  return `user ${name} removed; ${describeRevocation(unconfirmed === undefined)}\n${formatAccountLockNotice([name])}${warningLines(warnings)}`;
}

/** Disables or enables a user and returns the confirmation message. */
async function setUserDisabled(
  registry: Registry,
  name: string,
  disabled: boolean,
  terminal: Terminal,
): Promise<string> {
  const { channel, deadlineMs } = registry;
  const user = await requireUser(registry, name);
  if (!disabled) await previewUser(registry, user, { ...user, disabled }, terminal);
  const request = admin.UpdateUserRequest.fromPartial({ name, disabled, expectedId: user.details?.id });
  const { unconfirmed, warnings } = await channel.unary(AdminService.updateUser, request, deadlineMs);
  return disabled
    ? `user ${name} disabled; ${describeRevocation(unconfirmed === undefined)}\n${formatAccountLockNotice([name])}${warningLines(warnings)}`
    : `user ${name} may log in again\n`;
}

function describeRevocation(isConfirmed: boolean): string {
  return isConfirmed
    ? 'their connections have been closed and their logins revoked'
    : 'their logins are revoked, but some connections may still be open';
}

interface AddUserFlags {
  readonly email?: string;
  readonly json?: boolean;
  readonly group?: readonly string[];
  readonly passwordFile?: string;
  readonly password: boolean;
  readonly replace?: boolean;
  readonly inherit?: boolean;
  readonly sshKey?: readonly string[];
  /** False for `--no-login`. */
  readonly login?: readonly string[] | false;
}

export function addUsersCommand(program: Command, terminal: Terminal): void {
  const users = addCommandGroup(program, 'users', 'manage users');
  addInvitationCommands(users, terminal);
  addScimCommand(users, terminal);
  addUsersAddCommand(users, terminal);
  addUsersSetCommand(users, terminal);
  addUserLifecycleCommands(users, terminal);
  addDelegationsCommand(users, terminal);
}

function addUsersAddCommand(users: Command, terminal: Terminal): void {
  withAdminOptions(users.command('add <name>'))
    .description('add a user, prompting for a password')
    .option('--group <name>', 'add the user to a group that policy rules can refer to (repeatable)', append)
    .option('--password-file <file>', 'read the password from a file with mode 0600, or - for standard input')
    .option('--no-password', 'create the user without a password, for single sign-on')
    .option(
      '--ssh-key <file>',
      'public key for SSH access without the xylem client, such as ~/.ssh/id_ed25519.pub (repeatable)',
      append,
    )
    .option('--login <account>', USER_LOGIN_HELP, (login, earlier: readonly string[] | false | undefined) =>
      append(login, earlier || []),
    )
    .option('--no-login', 'remove all SSH account names that were given to the user with --login')
    .option(
      '--replace',
      'update an existing user: replace the given groups, SSH logins or SSH keys; if none are given, replace the password',
    )
    .option(...EMAIL_OPTION)
    .option(...INHERIT_OPTION)
    .option(...KEEP_PUBLICATIONS_OPTION)
    .option('--yes', LAST_ADMIN_YES_HELP)
    .option('--json', 'print as JSON')
    .action(async (name: string, options: AddUserFlags, self: Command) => {
      const known = readUserName(name);
      const { group: groups, replace = false, email, inherit } = options;
      // This also verifies the administrator credentials before prompting for a password.
      if (!replace) await withRegistry(adminFlags(self), (registry) => assertUserIsNew(registry, known));
      if (replace && groups !== undefined)
        await confirmUserChange(self, { name: known, deactivate: false, groups: [...groups] }, terminal);
      const logins = options.login === false ? [] : options.login;
      const password = await newPassword(options, known, terminal);
      const sshKeys = options.sshKey?.flatMap((file) => readPublicKeys(file));
      const user = { name: known, groups, password, sshKeys, logins, email, replace, inherit };
      await printFromRegistry(terminal, self, async (registry) => {
        if (replace && (groups ?? sshKeys ?? logins) !== undefined)
          await warnIfManaged(registry, { kind: 'User', name: known }, terminal);
        if (groups !== undefined) await previewGroups(registry, known, groups, terminal);
        const added = await addUser(registry, user);
        if (options.json === true) return formatJsonOutput({ name: known, ...added });
        // Print this warning to standard error, because scripts read the login command from the last line of standard
        // output.
        terminal.note(warningLines(added.warnings.filter((text) => text === endedLoginsWarning(known))));
        return formatAddedUser(user, added);
      });
      await assertEmailStored(self, known);
    });
}

interface SetUserFlags {
  readonly email?: string;
  readonly addGroup?: string[];
  readonly removeGroup?: string[];
  readonly addLogin?: string[];
  readonly removeLogin?: string[];
  readonly addSshKey?: string[];
  readonly removeSshKey?: string[];
  readonly password?: boolean;
  readonly passwordFile?: string;
  readonly json?: boolean;
}

function addUsersSetCommand(users: Command, terminal: Terminal): void {
  withAdminOptions(users.command('set <name>'))
    .description("change a user's groups, email address, SSH logins, SSH keys or password, and leave the rest alone")
    .option('--add-group <name>', 'add the user to a group (repeatable)', append)
    .option('--remove-group <name>', 'remove the user from a group (repeatable)', append)
    .option(
      '--add-login <account>',
      "add a Unix account that the user may log in to wherever a policy rule grants '{user}' (repeatable)",
      append,
    )
    .option('--remove-login <account>', 'remove an SSH account name (repeatable)', append)
    .option('--add-ssh-key <file>', 'add a public key, such as ~/.ssh/id_ed25519.pub (repeatable)', append)
    .option('--remove-ssh-key <file|fingerprint>', "remove a public key and end the user's logins (repeatable)", append)
    .option(
      '--password',
      "prompt for a new password; ends the user's logins, and removes their passkeys; after a theft, use xylem users reset",
    )
    .option('--password-file <file>', 'read the new password from a file with mode 0600, or - for standard input')
    .option(...EMAIL_OPTION)
    .option(...KEEP_PUBLICATIONS_OPTION)
    .option('--yes', LAST_ADMIN_YES_HELP)
    .option('--json', 'print as JSON')
    .action(async (text: string, flags: SetUserFlags, self: Command) => {
      const name = readUserName(text);
      const edit = readUserEdit(flags);
      // This also verifies the administrator credentials before prompting for a password.
      const before = await withRegistry(adminFlags(self), (registry) => requireUser(registry, name));
      const groups = [...before.groups.filter((group) => !edit.removeGroups.includes(group)), ...edit.addGroups];
      await withRegistry(adminFlags(self), async (registry) => {
        if (edit.addGroups.length + edit.removeGroups.length > 0)
          await previewUser(registry, before, { ...before, groups }, terminal);
        if (Object.values(edit).flat().length > 0) await warnIfManaged(registry, { kind: 'User', name }, terminal);
      });
      if (edit.removeGroups.length > 0) await confirmUserChange(self, { name, deactivate: false, groups }, terminal);
      const password = await readChangedPassword(flags, name, terminal);
      const expectedId = before.details?.id;
      const request = { name, expectedId, ...edit, keepPublications: true, password: password?.reveal() ?? '' };
      await printFromRegistry(terminal, self, (registry) => updateUser(registry, request, before, flags.json === true));
      await assertEmailStored(self, name);
    });
}

/** Throws a CommandError if the flags change nothing, or if a key file is invalid. */
function readUserEdit(flags: SetUserFlags): Omit<admin.UpdateUserRequest, 'name' | 'password'> {
  const readGroups = (groups: readonly string[] = []): string[] =>
    groups.map((group) => normalizeGroupName(group) ?? group);
  const edit = {
    ...(flags.email !== undefined && { email: flags.email }),
    addGroups: readGroups(flags.addGroup),
    removeGroups: readGroups(flags.removeGroup),
    addLogins: flags.addLogin ?? [],
    removeLogins: flags.removeLogin ?? [],
    addSshKeys: (flags.addSshKey ?? []).flatMap((file) => readPublicKeys(file, '--add-ssh-key')),
    removeSshKeys: (flags.removeSshKey ?? []).flatMap((key) =>
      key.startsWith('SHA256:') ? key : readPublicKeys(key, '--remove-ssh-key'),
    ),
  };
  if (Object.values(edit).flat().length > 0 || (flags.password ?? flags.passwordFile) !== undefined) return edit;
  throw new CommandError(STATUS.usage, 'nothing to change; add an option such as --add-group or --remove-group');
}

async function readChangedPassword(
  { password, passwordFile }: SetUserFlags,
  name: string,
  terminal: Terminal,
): Promise<Secret<string> | undefined> {
  if (passwordFile !== undefined) return readSecretInput(passwordFile);
  return password === true ? promptNewPassword(name, 'use --password-file', terminal) : undefined;
}

/** Applies an edit and returns the output of `xylem users set`. */
async function updateUser(
  registry: Registry,
  request: admin.UpdateUserRequest,
  before: admin.User,
  json: boolean,
): Promise<string> {
  const { name } = request;
  const deadlineMs = chooseDeadline(registry, request.password);
  const { user, warnings } = await registry.channel.unary(AdminService.updateUser, request, deadlineMs);
  if ((before.hasPassword && request.password !== '') || request.removeSshKeys.length > 0)
    warnings.push(endedLoginsWarning(name));
  if (user?.disabled === true) warnings.push(stillDisabledWarning(name));
  if (json) return formatJsonOutput({ ...(user && summarizeUser(user)), warnings });
  const [groups, logins] = [formatGroupList(user?.groups ?? []), user?.details?.logins.join(', ')];
  const state = `groups: ${groups || 'none'}; SSH logins: ${logins || 'none'}; SSH keys: ${user?.sshKeys.length ?? 0}`;
  const email = request.email === undefined ? '' : `; email: ${user?.details?.email ?? 'none'}`;
  return `user ${name} is changed; ${escapeUnprintable(state + email)}\n${warningLines(warnings)}`;
}

function addUserLifecycleCommands(users: Command, terminal: Terminal): void {
  withAdminOptions(users.command('ls'))
    .description('list users')
    .option('--json', 'print as JSON')
    .action(async (options: { json?: boolean }, self: Command) => {
      await printFromRegistry(terminal, self, (registry) => listUsers(registry, options.json === true, terminal));
    });
  withAdminOptions(users.command('rm <name>'))
    .description('remove a user, close their connections and lock the Unix accounts created for them')
    .option('--yes', LAST_ADMIN_YES_HELP)
    .action(async (name: string, _: unknown, self: Command) => {
      await confirmUserChange(self, { name: readUserName(name), deactivate: true, groups: [] }, terminal);
      await printFromRegistry(terminal, self, async (registry) => {
        await warnIfManaged(registry, { kind: 'User', name: readUserName(name) }, terminal);
        return removeUser(registry, readUserName(name));
      });
    });
  for (const [command, disabled] of [
    ['disable', true],
    ['enable', false],
  ] as const) {
    const subcommand = withAdminOptions(users.command(`${command} <name>`));
    if (disabled) subcommand.option('--yes', LAST_ADMIN_YES_HELP);
    subcommand
      .description(
        disabled
          ? 'disable a user, close their connections and lock the Unix accounts created for them'
          : 're-enable a disabled user',
      )
      .action(async (name: string, _: unknown, self: Command) => {
        if (disabled)
          await confirmUserChange(self, { name: readUserName(name), deactivate: true, groups: [] }, terminal);
        await printFromRegistry(terminal, self, (registry) =>
          setUserDisabled(registry, readUserName(name), disabled, terminal),
        );
      });
  }
}

async function newPassword(
  { passwordFile, password, replace, group, sshKey, login, email }: AddUserFlags,
  name: string,
  terminal: Terminal,
): Promise<Secret<string> | undefined> {
  if (!password) {
    if (passwordFile === undefined) return undefined;
    throw new CommandError(STATUS.usage, '--password-file and --no-password cannot be used together');
  }
  if (passwordFile !== undefined) return readSecretInput(passwordFile);
  if (replace === true && (group ?? sshKey ?? login ?? email) !== undefined) return undefined;
  return promptNewPassword(name, 'add --password-file or --no-password', terminal);
}

async function promptNewPassword(name: string, remedy: string, terminal: Terminal): Promise<Secret<string>> {
  if (!canPromptSecret())
    throw new CommandError(STATUS.usage, `cannot prompt for a password without a terminal; ${remedy}`);
  const note = (text: string): void => terminal.note(text);
  const first = await promptSecret(`password for ${name}`, note);
  const second = await promptSecret('confirm password', note);
  if (first.reveal() === second.reveal()) return first;
  throw new CommandError(STATUS.usage, 'the passwords do not match; try again');
}
