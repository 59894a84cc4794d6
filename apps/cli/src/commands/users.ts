import { USER_NAME_RULE, formatGroupList, normalizeUserName, printable } from '@xylem/base';
import type { Secret } from '@xylem/trust/pki';
import { table } from '@xylem/status';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import type { Registry } from '../admin-client.ts';
import { fetchUser, fetchUsers } from '../admin-lists.ts';
import { CommandError, STATUS } from '../exit.ts';

export interface AddUserOptions {
  readonly name: string;
  /** undefined with `replace`: those there are. */
  readonly groups: readonly string[] | undefined;
  /** undefined: single sign-on only, or the one there is. */
  readonly password: Secret<string> | undefined;
  /** undefined: those there are. */
  readonly sshKeys: readonly string[] | undefined;
  readonly replace: boolean;
}

/** Throws a CommandError with the remedy. */
export function readUserName(text: string): string {
  const name = normalizeUserName(text);
  if (name !== undefined) return name;
  throw new CommandError(STATUS.usage, `${JSON.stringify(text)} is not a user name; ${USER_NAME_RULE}`);
}

function warningLines(warnings: readonly string[]): string {
  return warnings.map((warning) => `warning: ${printable(warning)}\n`).join('');
}

/** Rejects with a CommandError where there is a user of that name. */
export async function assertNew(registry: Registry, name: string): Promise<void> {
  if ((await fetchUser(registry, name)) === undefined) return;
  throw new CommandError(STATUS.failed, `there is a user ${name} already; to change it: --replace`);
}

/** The text of `xylem users add`: what the new user needs for the first login. */
export async function addUser(registry: Registry, options: AddUserOptions): Promise<string> {
  const { channel, deadlineMs } = registry;
  const { name, groups, password, sshKeys, replace } = options;
  const request: admin.PutUserRequest = {
    name,
    groups: [...(groups ?? [])],
    keepGroups: replace && groups === undefined,
    password: password?.reveal() ?? '',
    disabled: false,
    replace,
    sshKeys: sshKeys && { lines: [...sshKeys] },
  };
  const wasDisabled = replace && (await fetchUser(registry, name))?.disabled === true;
  const { pin, root, warnings } = await channel.unary(AdminService.putUser, request, deadlineMs);
  if (wasDisabled) warnings.push(`${name} was disabled and can now log in again; to undo that: xylem users disable`);
  const word = name.includes("'") ? `"${name}"` : name;
  const how = password === undefined && !replace ? '--oidc' : `--user ${word}`;
  const pinned = pin === '' ? '' : ` --pin ${printable(pin)}`;
  const reach =
    replace || request.groups.length > 0
      ? ''
      : `what ${name} may reach, the policy says; to change it: xylem policy --help\n`;
  return `user ${name} is ${replace ? 'changed; to log in' : 'added; for the first login'}:\n  xylem login --root ${root === '' ? '<load balancer>:7200' : printable(root)} ${how}${pinned}\n${reach}${warningLines(warnings)}`;
}

/** The text of `xylem users ls`. */
export async function listUsers(registry: Registry, json: boolean): Promise<string> {
  const users = await fetchUsers(registry);
  if (json) return usersJson(users);
  if (users.length === 0) return 'there are no users; add one: xylem users add <name>\n';
  const rows = users.map((user) => {
    const quoted = (group: string): string => formatGroupList([group]);
    const groups = [
      ...user.groups.map(quoted),
      ...user.externalGroups.map((group) => `${quoted(group)} (single sign-on)`),
    ];
    const key = user.sshKeys.length > 0 ? 'SSH key' : '';
    const ways = [user.hasPassword ? 'password' : '', user.issuer, key].filter((way) => way !== '');
    return [user.name, user.disabled ? 'disabled' : 'active', groups.join(', ') || '-', ways.join(', ') || '-'].map(
      printable,
    );
  });
  return `${table([['USER', 'STATE', 'GROUPS', 'LOGS IN WITH'], ...rows]).join('\n')}\n`;
}

function usersJson(users: readonly admin.User[]): string {
  const shown = users.map(({ name, groups, hasPassword, disabled, externalGroups, issuer, sshKeys }) => {
    return { name, groups, hasPassword, disabled, externalGroups, issuer, sshKeys };
  });
  return `${JSON.stringify({ users: shown }, null, 2)}\n`;
}

/** The text of `xylem users rm`. */
export async function removeUser({ channel, deadlineMs }: Registry, name: string): Promise<string> {
  const { removed, warnings } = await channel.unary(AdminService.removeUser, { name }, deadlineMs);
  if (!removed) throw new CommandError(STATUS.noHost, `there is no user ${name}; see: xylem users ls`);
  return `user ${name} is removed: connections are cut, certificate and access token count no longer\n${warningLines(warnings)}`;
}

/** The text of `xylem users disable` and `enable`. */
export async function setDisabled(registry: Registry, name: string, disabled: boolean): Promise<string> {
  const { channel, deadlineMs } = registry;
  if ((await fetchUser(registry, name)) === undefined) {
    throw new CommandError(STATUS.noHost, `there is no user ${name}; see: xylem users ls`);
  }
  const request = { name, groups: [], keepGroups: true, password: '', disabled, replace: true };
  await channel.unary(AdminService.putUser, request, deadlineMs);
  return disabled
    ? `user ${name} is disabled: connections are cut, certificate and access token count no longer\n`
    : `user ${name} may log in again\n`;
}
