import { randomInt } from 'node:crypto';
import { join } from 'node:path';
import { isUserName, readSecret, Secret, writeKeyFile } from '@xylem/pki';
import { AdminService } from '@xylem/wire/admin';
import type { Registry } from '@xylem/client/admin/admin-client';
import { invokingUserName } from '@xylem/client/profiles/config';
import { hasUsers } from '../../shared/admin/admin-lists.ts';
import { readUserName } from '../../shared/options/user-name.ts';
import { addUser } from '../../shared/admin/add-user.ts';

export interface FirstUserOptions {
  /** User name. Defaults to the account that starts the server. */
  readonly user?: string;
  readonly passwordFile?: string;
  /** The content of `passwordFile`, if it has been read. A pipe can be read only once. */
  readonly password?: Secret<string> | undefined;
  /** Whether output goes to a terminal. If not, the password is written to a file so that it stays out of logs. */
  readonly isInteractive: boolean;
  /** Directory for the password file, which is written if output is not a terminal. */
  readonly directory: string;
}

/** Omits characters that are easily confused. Sixteen characters give 80 bits of entropy. */
const ALPHABET = 'abcdefghijkmnpqrstuvwxyz23456789';
const GROUPS = 4;
const GROUP_LENGTH = 4;

/** Checks the options before a server is set up, and resolves with the given password. */
export async function checkFirstUser({
  user,
  passwordFile,
}: Partial<FirstUserOptions>): Promise<Secret<string> | undefined> {
  if (user !== undefined) readUserName(user);
  return passwordFile === undefined ? undefined : readSecret(passwordFile, 'password');
}

/**
 * Creates the first user and the initial policy. Returns the login instructions, or undefined if users already exist.
 */
export async function createFirstUser(
  registry: Registry,
  options: FirstUserOptions,
): Promise<readonly string[] | undefined> {
  if (await hasUsers(registry)) return undefined;
  const name = readUserName(options.user ?? usableName(invokingUserName()));
  const { version, yaml } = await registry.channel.unary(AdminService.getPolicy, { version: 0n }, registry.deadlineMs);
  // A failed earlier attempt may have stored the initial policy for a different user. If so, replace that policy.
  const [, earlier = name] = /^admins: \["(.+)"\]/.exec(yaml) ?? [];
  if (version === 0n || (earlier !== name && yaml === firstPolicy(earlier))) {
    const request = { yaml: firstPolicy(name), expectedVersion: version, checkOnly: false };
    const { problems } = await registry.channel.unary(AdminService.setPolicy, request, registry.deadlineMs);
    if (problems.length > 0) throw new Error(`the registry refuses the initial policy: ${problems.join('; ')}`);
  }
  const own = options.password ?? (await checkFirstUser(options));
  const password = own ?? new Secret(makePassword());
  // Write the password file before adding the user, so that an interruption cannot leave a user with an unknown
  // password.
  const hint = own === undefined ? [whereIs(password, options)] : [];
  const added = await addUser(registry, { name, groups: [], password, sshKeys: undefined, replace: false });
  return [added.loginCommand, ...hint];
}

/**
 * Returns the initial policy. The first user and the group `team` can reach every node under their own login name. The
 * first user can also log in as root and publish ports.
 */
function firstPolicy(user: string): string {
  const name = JSON.stringify(user);
  const everywhere = "sites: ['*']\n    nodes: ['*']\n    logins:";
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

function whereIs(password: Secret<string>, { isInteractive, directory }: FirstUserOptions): string {
  if (isInteractive) return `password: ${password.reveal()}   (shown only once)`;
  const file = join(directory, 'first-password');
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
