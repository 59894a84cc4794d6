/** Tells a user who has several profiles which deployment a command is about to change. */
import { dirname } from 'node:path';
import { escapeUnprintable } from '@xylem/base';
import type { Command } from 'commander';
import { adminFlags, connectionFlags } from '@xylem/client/options/common';
import { peekSettings } from '@xylem/client/profiles/client-file';
import { listAddressesInUse } from '@xylem/client/profiles/learned-addresses';
import { variable } from '@xylem/client/terminal/config';
import { listProfiles, selectLogin } from '@xylem/client/profiles/profiles';

/** Non-administrative commands that change a deployment. Administrative commands are detected by `--admin-dir`. */
const USER_COMMANDS = ['access', 'delegate', 'kill', 'mfa', 'passkeys', 'passwd', 'publish', 'share', 'ssh-keys'];
/** Names of read-only commands and subcommands. An unlisted command is assumed to change the deployment. */
const READING = 'audit backup check diff doctor export get history ls report show ssh-authority status verify'.split(
  ' ',
);

function isAdministrative({ options }: Command): boolean {
  return options.some(({ long }) => long === '--admin-dir');
}

export function changesDeployment(command: Command): boolean {
  const names = [command.name(), command.parent?.name() ?? ''];
  if (READING.includes(command.name()) || names.includes('recordings')) return false;
  return isAdministrative(command) || names.some((name) => USER_COMMANDS.includes(name));
}

/**
 * Returns a notice that names the deployment, if one is needed. Rejects with a CommandError if the options select no
 * login.
 */
export async function describeChangedDeployment(command: Command): Promise<string | undefined> {
  if (!changesDeployment(command) || listProfiles().length < 2) return undefined;
  const { selectAdminDirectory } = await import('@xylem/client/admin/admin-route');
  const adminDir = isAdministrative(command) ? selectAdminDirectory(adminFlags(command)) : undefined;
  if (adminDir !== undefined) return `using the server in ${dirname(adminDir)}\n`;
  const flags = connectionFlags(command);
  const { profile, identityDir, file } = selectLogin(flags);
  const configured = variable('XYLEM_ROOT')?.split(',') ?? peekSettings(file).root;
  const [root] = flags.root ?? listAddressesInUse(identityDir, configured);
  const login = profile === undefined ? `the login in ${identityDir}` : `profile ${profile.name}`;
  return `using ${escapeUnprintable(root === undefined ? login : `${login} (${root})`)}\n`;
}
