import { randomInt } from 'node:crypto';
import { join } from 'node:path';
import { isUserName, readSecret, Secret, writeKeyFile } from '@xylem/trust/pki';
import { AdminService } from '@xylem/wire/admin';
import type { Registry } from '../client/admin-client.ts';
import { hasUsers } from '../client/admin-lists.ts';
import { addUser, readUserName } from './users.ts';
import { setPolicy } from './policy.ts';
import { ownUserName } from '../client/config.ts';

export interface FirstUserWish {
  /** Default: the name of the person who starts the server. */
  readonly user?: string;
  readonly passwordFile?: string;
  /** Whether output goes to a terminal. A log must not hold the password. */
  readonly isSeen: boolean;
  /** Where the password goes otherwise. */
  readonly folder: string;
}

/** Without those that are read for one another: 80 bits in 16 characters. */
const ALPHABET = 'abcdefghijkmnpqrstuvwxyz23456789';
const GROUPS = 4;
const GROUP_LENGTH = 4;

/** Makes the first user, whom the first policy lets reach everything. The lines that tell how to log in; undefined where there are users already. */
export async function makeFirstUser(registry: Registry, wish: FirstUserWish): Promise<readonly string[] | undefined> {
  if (await hasUsers(registry)) return undefined;
  const name = readUserName(wish.user ?? usableName(ownUserName()));
  const { versions } = await registry.channel.unary(AdminService.listPolicies, {}, registry.deadlineMs);
  if (versions.length === 0) {
    await setPolicy(registry, { text: firstPolicy(name), expected: undefined, checkOnly: false });
  }
  const own = wish.passwordFile === undefined ? undefined : await readSecret(wish.passwordFile, 'password');
  const password = own ?? new Secret(makePassword());
  const added = await addUser(registry, { name, groups: [], password, sshKeys: undefined, replace: false });
  const login = added.split('\n')[1]?.trim() ?? '';
  return own === undefined ? [login, whereIs(password, wish)] : [login];
}

/** The first user and those of the group `team` reach everything, all under their own name, and the first user as root, too, and may publish. */
function firstPolicy(user: string): string {
  const name = JSON.stringify(user);
  const everywhere = "leaves: ['*']\n    nodes: ['*']\n    logins:";
  return `admins: [${name}]
rules:
  - name: first-user
    allow: [${name}]
    ${everywhere} ['{user}', root]
    publish: [20000-20099]
  - name: team
    allow: [group:team]
    ${everywhere} ['{user}']
`;
}

function whereIs(password: Secret<string>, { isSeen, folder }: FirstUserWish): string {
  if (isSeen) return `password: ${password.reveal()}   (shown this once)`;
  const file = join(folder, 'first-password');
  writeKeyFile(file, `${password.reveal()}\n`);
  return `password: in ${file}; remove the file after the first login`;
}

function makePassword(): string {
  const group = (): string => Array.from({ length: GROUP_LENGTH }, () => ALPHABET[randomInt(ALPHABET.length)]).join('');
  return Array.from({ length: GROUPS }, group).join('-');
}

function usableName(name: string): string {
  const lower = name.toLowerCase();
  return isUserName(lower) ? lower : 'admin';
}
