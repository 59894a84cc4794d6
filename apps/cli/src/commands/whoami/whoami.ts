import { escapeUnprintable, formatGroupList } from '@xylem/base';
import { formatHostPort } from '@xylem/net';
import { formatApproximateDuration, formatColumns } from '@xylem/status';
import { readDelegation } from '@xylem/api';
import { readIdentityDirectory } from '@xylem/pki';
import type { AccountSummary } from '@xylem/api';
import type { Command } from 'commander';
import { listProfiles, profileAt } from '@xylem/client/profiles/profiles';
import { listAddressesInUse } from '@xylem/client/profiles/learned-addresses';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { formatJsonOutput } from '@xylem/client/terminal/json';
import { formatDelegation } from '../../shared/output/delegation.ts';
import { addAccountCommand, loginDirectory, requestAccount } from '../../shared/login/account.ts';
import type { AccountFlags } from '../../shared/login/account.ts';

export function addWhoamiCommand(program: Command, terminal: Terminal): void {
  addAccountCommand(program, 'whoami', 'show your user name, groups and SSH account names, and when your login expires')
    .option('--json', 'print as JSON')
    .action(async ({ json }: AccountFlags, self: Command) => printIdentity(loginDirectory(self), json, terminal));
}

async function printIdentity(directory: string, json: boolean | undefined, terminal: Terminal): Promise<void> {
  const delegated = readDelegation(directory);
  if (delegated !== undefined) {
    terminal.note('xylem: this is the most that the delegated login allows; xylem ls shows what it can reach now\n');
    return terminal.out(formatDelegation(delegated.user, delegated.delegation, json));
  }
  const { identity, notAfterMs, enrol } = readIdentityDirectory(directory).facts;
  const account = await requestAccount(directory, {}).catch((error: unknown) => {
    if (!(error instanceof CommandError) || error.status !== STATUS.unavailable) throw error;
    terminal.note(`xylem: showing only the login details saved on this machine: ${error.message}\n`);
    return undefined;
  });
  const user = account?.user ?? identity.replace(/^user\//, '');
  const [root, expiresAt] = [enrol.map(formatHostPort), new Date(notAfterMs).toISOString()];
  const profile = profileAt(directory)?.name;
  if (json === true) return terminal.out(formatJsonOutput({ user, ...account, root, expiresAt, profile }));
  const rows = [
    ['user', account?.isAdmin === true ? `${user} (administrator)` : user],
    ...(account === undefined ? [] : describeAccess(account)),
    ...(profile !== undefined && listProfiles().length > 1 ? [['profile', profile]] : []),
    ['root cluster', listAddressesInUse(directory, root).join(', ')],
    ['login expires', `in ${formatApproximateDuration(notAfterMs - Date.now())}, at ${expiresAt}`],
  ];
  terminal.out(`${formatColumns(rows.map((row) => row.map(escapeUnprintable))).join('\n')}\n`);
}

function describeAccess(account: AccountSummary): string[][] {
  const { groups, sshAccounts, moreSshAccounts, hasPassword, issuer, passkeys, sshKeys } = account;
  const more = moreSshAccounts === undefined ? '' : ` and ${moreSshAccounts} more`;
  const methods = [
    hasPassword && 'password',
    issuer,
    passkeys.length > 0 && 'passkey',
    sshKeys.length > 0 && 'SSH key',
  ];
  return [
    ['groups', formatGroupList(groups) || '-'],
    ...(sshAccounts === undefined ? [] : [['SSH accounts', sshAccounts.join(', ') + more || '-']]),
    ['logs in with', methods.filter(Boolean).join(', ') || '-'],
  ];
}
