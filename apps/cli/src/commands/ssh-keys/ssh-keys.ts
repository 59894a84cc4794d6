import { escapeUnprintable } from '@xylem/base';
import { formatColumns } from '@xylem/status';
import type { AccountSummary } from '@xylem/api';
import type { Command } from 'commander';
import { commandFor } from '@xylem/client/profiles/profiles';
import { readPublicKeys } from '@xylem/client/terminal/public-keys';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { addCommandGroup } from '@xylem/client/options/common';
import { formatJsonOutput } from '@xylem/client/terminal/json';
import {
  PASSWORD_FILE_HELP,
  addAccountCommand,
  loginDirectory,
  requestAccount,
  changeAccount,
} from '../../shared/login/account.ts';
import type { AccountFlags } from '../../shared/login/account.ts';

export function addSshKeysCommand(program: Command, terminal: Terminal): void {
  const keys = addCommandGroup(program, 'ssh-keys', 'manage your public keys for SSH access without the xylem client');
  addAccountCommand(keys, 'ls', 'list your SSH keys')
    .option('--json', 'print as JSON')
    .action(async ({ json }: AccountFlags, self: Command) => {
      terminal.out(formatSshKeys(await requestAccount(loginDirectory(self), {}), json));
    });
  addAccountCommand(keys, 'add <file>', 'add the public keys in a file, such as ~/.ssh/id_ed25519.pub')
    .option('--password-file <file>', PASSWORD_FILE_HELP)
    .option('--json', 'print your keys as JSON')
    .action(async (file: string, flags: AccountFlags, self: Command) => {
      const change = { action: 'add-ssh-key', key: readPublicKeys(file, 'key file').join('\n') };
      terminal.out(formatSshKeys(await changeAccount(loginDirectory(self), change, flags, terminal), flags.json));
    });
  addAccountCommand(keys, 'rm <fingerprint>', 'remove an SSH key and revoke all of your logins')
    .option('--password-file <file>', PASSWORD_FILE_HELP)
    .action(async (fingerprint: string, flags: AccountFlags, self: Command) => {
      const directory = loginDirectory(self);
      await changeAccount(directory, { action: 'remove-ssh-key', fingerprint }, flags, terminal);
      terminal.note(
        `SSH key removed; you have been logged out on all devices; run: ${commandFor(directory, 'login')}\n`,
      );
    });
}

function formatSshKeys({ sshKeys }: AccountSummary, json: boolean | undefined): string {
  if (json === true) return formatJsonOutput({ sshKeys });
  if (sshKeys.length === 0) return 'you have no SSH keys; add one: xylem ssh-keys add ~/.ssh/id_ed25519.pub\n';
  const rows = sshKeys.map(({ fingerprint, type, comment }) => [fingerprint, type, comment].map(escapeUnprintable));
  return `${formatColumns([['FINGERPRINT', 'TYPE', 'COMMENT'], ...rows]).join('\n')}\n`;
}
