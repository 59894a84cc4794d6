/** Adds or replaces a user, for `xylem users add` and the first start of `xylem server`. */
import { formatGroupList, normalizeGroupName, escapeUnprintable } from '@xylem/base';
import type { Secret } from '@xylem/pki';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import type { Registry } from '@xylem/client/admin/admin-client';
import { outdatedServerError } from '@xylem/client/cluster/status-error';
import { fetchUser } from './admin-lists.ts';

export interface AddUserOptions {
  readonly name: string;
  /** The user's groups. If undefined, `replace` keeps the current ones. */
  readonly groups: readonly string[] | undefined;
  /** If undefined, a new user has no password and an existing user keeps the current one. */
  readonly password: Secret<string> | undefined;
  /** If undefined, the current keys are kept. */
  readonly sshKeys: readonly string[] | undefined;
  /** If undefined, the current logins are kept. */
  readonly logins?: readonly string[] | undefined;
  readonly email?: string | undefined;
  readonly replace: boolean;
  readonly inherit?: boolean | undefined;
}

export interface AddedUser {
  /** The command with which the user logs in. */
  readonly loginCommand: string;
  /** The host:port at which users log in, or null if the registry does not know it. */
  readonly root: string | null;
  /** The pin of the root certificate. */
  readonly pin: string | null;
  readonly warnings: readonly string[];
}

export function endedLoginsWarning(name: string): string {
  return `all logins of ${name} have ended, including delegated ones`;
}

export function stillDisabledWarning(name: string): string {
  return `${name} is still disabled; to allow logins, run: xylem users enable ${name}`;
}

export async function addUser(registry: Registry, options: AddUserOptions): Promise<AddedUser> {
  const { name, groups, password, sshKeys, logins, replace } = options;
  const before = replace ? await fetchUser(registry, name) : undefined;
  const request: admin.PutUserRequest = {
    name,
    groups: [...(groups ?? [])],
    keepGroups: replace && groups === undefined,
    password: password?.reveal() ?? '',
    disabled: before?.disabled ?? false,
    keepDisabled: true,
    email: options.email,
    inherit: options.inherit,
    keepPublications: true,
    replace,
    sshKeys: sshKeys && { lines: [...sshKeys] },
    logins: logins && { names: [...logins] },
  };
  const deadlineMs = chooseDeadline(registry, request.password);
  const {
    pin,
    root,
    warnings,
    logins: stored,
  } = await registry.channel.unary(AdminService.putUser, request, deadlineMs);
  if (logins !== undefined && stored === undefined)
    throw outdatedServerError(`user ${name} was saved without the requested SSH logins`);
  const dropped = before?.groups.filter((group) => groups?.every((kept) => normalizeGroupName(kept) !== group)) ?? [];
  if (dropped.length > 0) {
    const remedy = 'to add a group and keep the others, use: xylem users set --add-group';
    warnings.push(`--group replaced all groups, so ${name} is no longer in ${formatGroupList(dropped)}; ${remedy}`);
  }
  if (before?.hasPassword === true && password !== undefined) warnings.push(endedLoginsWarning(name));
  if (before?.disabled === true) warnings.push(stillDisabledWarning(name));
  const word = name.includes("'") ? `"${name}"` : name;
  const how = password === undefined && !replace ? '--oidc' : `--user ${word}`;
  const pinned = pin === '' ? '' : ` --pin ${escapeUnprintable(pin)}`;
  const address = root === '' ? '<load balancer>:7200' : escapeUnprintable(root);
  return {
    loginCommand: `xylem login --root ${address} ${how}${pinned}`,
    root: root || null,
    pin: pin || null,
    warnings,
  };
}

export function chooseDeadline({ deadlineMs, passwordDeadlineMs = deadlineMs }: Registry, password: string): number {
  return password === '' ? deadlineMs : passwordDeadlineMs;
}
