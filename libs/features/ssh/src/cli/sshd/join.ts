/** The options of `xylem join` that set up this machine's SSH server. */
import type { Command } from 'commander';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import type { JoinedAgent } from '@xylem/client/host/host-hooks';
import { offerSshLogins } from './server.ts';

interface SshJoinFlags {
  readonly ssh?: boolean;
  readonly createAccounts?: boolean;
}

function addOptions(command: Command): void {
  command
    .option('--ssh', "configure this machine's SSH server to accept Xylem logins, without prompting")
    .option(
      '--create-accounts',
      'with --ssh, create a missing Unix account at first login, and lock it when its user leaves',
    );
}

function check(flags: SshJoinFlags): void {
  if (flags.createAccounts === true && flags.ssh !== true)
    throw new CommandError(STATUS.usage, '--create-accounts requires --ssh');
  if (flags.createAccounts === true && process.platform !== 'linux')
    throw new CommandError(STATUS.usage, '--create-accounts is available only on Linux; create the accounts by hand');
}

async function configure(
  { directory, leaf, nodes, earlier }: JoinedAgent,
  { ssh, createAccounts }: SshJoinFlags,
  note: (text: string) => void,
): Promise<object | undefined> {
  const sshAccounts = await offerSshLogins({ ssh, createAccounts, nodes, leaf, directory }, note);
  const before: { readonly sshAccounts?: { readonly onUserRemoved?: string } } | null = earlier;
  return sshAccounts && { sshAccounts: { ...sshAccounts, onUserRemoved: before?.sshAccounts?.onUserRemoved } };
}

export const SSH_JOIN = { addOptions, check, configure };
