import { escapeUnprintable, formatGroupList } from '@xylem/base';
import { formatHostPort } from '@xylem/net';
import { formatApproximateDuration, formatColumns } from '@xylem/status';
import { EnrolmentError, logIn, sendAccountRequest, readDelegation } from '@xylem/api';
import { hasIdentity, readIdentityDirectory } from '@xylem/pki';
import type { Secret } from '@xylem/pki';
import type { AccountRequest, AccountSummary } from '@xylem/api';
import type { Command } from 'commander';
import { loadClientConfig } from '@xylem/client/profiles/config';
import { commandFor, listProfiles, profileAt, selectLogin } from '@xylem/client/profiles/profiles';
import { proxyTo } from '@xylem/client/cluster/root-proxy-client';
import { canPromptForCode, createMfaPrompt, verifySecondFactor } from '@xylem/client/access/second-factor';
import { listAddressesInUse } from '@xylem/client/profiles/learned-addresses';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { canPromptSecret, promptSecret, readSecretInput } from '@xylem/client/terminal/prompt';
import { readPublicKeys } from '@xylem/client/terminal/public-keys';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { addCommandGroup, connectionFlags, PROFILE_OPTION } from '@xylem/client/options/common';
import { toRegistryRequestError } from '@xylem/client/cluster/registry-error';
import { formatJsonOutput } from '@xylem/client/terminal/json';
import { formatDelegation } from '../delegate/delegate.ts';

interface AccountFlags {
  readonly json?: boolean;
  readonly passwordFile?: string;
  readonly newPasswordFile?: string;
}

export const PASSWORD_FILE_HELP = 'read your current password from a file with mode 0600, or - for standard input';

/** Registers `xylem whoami`, `xylem passwd` and `xylem ssh-keys`, with which users manage their own account. */
export function addAccountCommands(program: Command, terminal: Terminal): void {
  addAccountCommand(program, 'whoami', 'show your user name, groups and SSH account names, and when your login expires')
    .option('--json', 'print as JSON')
    .action(async ({ json }: AccountFlags, self: Command) => printIdentity(loginDirectory(self), json, terminal));
  addAccountCommand(program, 'passwd', 'change your password and revoke your other logins')
    .option('--password-file <file>', PASSWORD_FILE_HELP)
    .option('--new-password-file <file>', 'read the new password from a file with mode 0600, or - for standard input')
    .action(async (flags: AccountFlags, self: Command) => changePassword(loginDirectory(self), flags, terminal));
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

export function addAccountCommand(parent: Command, usage: string, description: string): Command {
  return parent
    .command(usage)
    .description(description)
    .option(...PROFILE_OPTION)
    .option('--identity-dir <directory>', 'directory that contains your credentials (default: that of the profile)');
}

/** Returns the directory of the current login. Throws a CommandError if there is none or it has expired. */
export function loginDirectory(command: Command): string {
  const flags = connectionFlags(command);
  const { identityDir } = flags.identityDir === undefined ? loadClientConfig(flags) : selectLogin(flags);
  if (!hasIdentity(identityDir))
    throw new CommandError(STATUS.usage, `no login found in ${identityDir}; run: xylem login`);
  if (readIdentityDirectory(identityDir).facts.notAfterMs < Date.now())
    throw new CommandError(STATUS.denied, 'your login has expired; run: xylem login');
  return identityDir;
}

export function requestAccount(directory: string, request: AccountRequest): Promise<AccountSummary> {
  return sendAccountRequest(directory, request, proxyTo).catch((error: unknown) => {
    throw toAccountError(error, request.change);
  });
}

export function toAccountError(error: unknown, change?: AccountRequest['change']): unknown {
  if (!(error instanceof EnrolmentError && error.code === 'unknown'))
    return toRegistryRequestError(error, change && findAccountCheck(change.action));
  return new CommandError(STATUS.unavailable, 'the registry is too old to manage accounts; upgrade the root cluster');
}

function findAccountCheck(action: string): string {
  if (action.includes('password')) return 'login';
  return action.includes('ssh') ? 'ssh-keys ls' : 'mfa ls';
}

/** Applies a change, and asks for a second factor or the current password only if the registry requires it. */
export async function changeAccount(
  directory: string,
  change: NonNullable<AccountRequest['change']>,
  { passwordFile }: AccountFlags,
  terminal: Terminal,
): Promise<AccountSummary> {
  const send = (currentPassword?: string): Promise<AccountSummary> =>
    sendAccountRequest(directory, { change, currentPassword }, proxyTo).catch(async (error: unknown) => {
      if (!(error instanceof EnrolmentError && error.code === 'mfa-stale' && canPromptForCode())) throw error;
      await verifySecondFactor(
        directory,
        createMfaPrompt((text) => terminal.note(text)),
      );
      return sendAccountRequest(directory, { change, currentPassword }, proxyTo);
    });
  try {
    if (passwordFile === undefined) return await send();
  } catch (error) {
    if (!(error instanceof EnrolmentError && error.code === 'password-required')) throw toAccountError(error, change);
  }
  const password = await readPassword(passwordFile, '--password-file', 'current password', terminal);
  return send(password.reveal()).catch((error: unknown) => {
    throw toAccountError(error, change);
  });
}

async function readPassword(
  file: string | undefined,
  flag: string,
  question: string,
  terminal: Terminal,
): Promise<Secret<string>> {
  if (file !== undefined) return readSecretInput(file);
  if (canPromptSecret()) return promptSecret(question, (text) => terminal.note(text));
  throw new CommandError(STATUS.usage, `cannot prompt for the ${question} without a terminal; add ${flag}`);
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

function formatSshKeys({ sshKeys }: AccountSummary, json: boolean | undefined): string {
  if (json === true) return formatJsonOutput({ sshKeys });
  if (sshKeys.length === 0) return 'you have no SSH keys; add one: xylem ssh-keys add ~/.ssh/id_ed25519.pub\n';
  const rows = sshKeys.map(({ fingerprint, type, comment }) => [fingerprint, type, comment].map(escapeUnprintable));
  return `${formatColumns([['FINGERPRINT', 'TYPE', 'COMMENT'], ...rows]).join('\n')}\n`;
}
