import { escapeUnprintable } from '@xylem/base';
import { formatHostPort } from '@xylem/net';
import { logIn } from '@xylem/api';
import { readIdentityDirectory } from '@xylem/pki';
import type { Secret } from '@xylem/pki';
import type { Command } from 'commander';
import { commandFor } from '@xylem/client/profiles/profiles';
import { proxyTo } from '@xylem/client/cluster/root-proxy-client';
import { canPromptForCode, createMfaPrompt } from '@xylem/client/access/second-factor';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import type { Terminal } from '@xylem/client/terminal/terminal';
import {
  PASSWORD_FILE_HELP,
  addAccountCommand,
  loginDirectory,
  requestAccount,
  readPassword,
} from '../../shared/login/account.ts';
import type { AccountFlags } from '../../shared/login/account.ts';

export function addPasswdCommand(program: Command, terminal: Terminal): void {
  addAccountCommand(program, 'passwd', 'change your password and revoke your other logins')
    .option('--password-file <file>', PASSWORD_FILE_HELP)
    .option('--new-password-file <file>', 'read the new password from a file with mode 0600, or - for standard input')
    .action(async (flags: AccountFlags, self: Command) => changePassword(loginDirectory(self), flags, terminal));
}

async function changePassword(directory: string, flags: AccountFlags, terminal: Terminal): Promise<void> {
  const { passwordFile, newPasswordFile } = flags;
  if (passwordFile === '-' && newPasswordFile === '-')
    throw new CommandError(STATUS.usage, 'only one password can be read from standard input; use a file for the other');
  const { user, issuer, hasPassword } = await requestAccount(directory, {});
  if (issuer !== '') {
    const remedy = `change your password at ${escapeUnprintable(issuer)}`;
    throw new CommandError(STATUS.denied, `you log in with single sign-on; ${remedy}`);
  }
  const current = hasPassword
    ? await readPassword(passwordFile, '--password-file', 'current password', terminal)
    : undefined;
  const readNew = (question: string): Promise<Secret<string>> =>
    readPassword(newPasswordFile, '--new-password-file', question, terminal);
  const password = await readNew('new password');
  if (newPasswordFile === undefined && (await readNew('confirm new password')).reveal() !== password.reveal())
    throw new CommandError(STATUS.usage, 'the passwords do not match; try again');
  const change = { action: 'set-password', password: password.reveal() };
  await requestAccount(directory, { change, currentPassword: current?.reveal() });
  // Changing the password also revoked the current login.
  const { facts, material } = readIdentityDirectory(directory);
  const addresses = facts.enrol.map((address) => ({ ...address, via: proxyTo(formatHostPort(address)) }));
  const proof = { kind: 'password', user, password } as const;
  const prompt = canPromptForCode() && { promptMfa: createMfaPrompt((text) => terminal.note(text)) };
  const outcome = await logIn({
    directory,
    addresses,
    domain: facts.domain,
    trust: material.ca,
    proof,
    ...prompt,
  }).then(
    () => 'you have been logged out on your other devices, and any delegated logins have ended',
    () => `you have been logged out on all devices; run: ${commandFor(directory, 'login')}`,
  );
  terminal.note(`the password has been changed, and ${outcome}\n`);
}
