/** Reads and changes the user's own account, for `xylem whoami`, `passwd`, `ssh-keys` and `mfa`. */
import { EnrolmentError, sendAccountRequest } from '@xylem/api';
import type { AccountRequest, AccountSummary } from '@xylem/api';
import { hasIdentity, readIdentityDirectory } from '@xylem/pki';
import type { Secret } from '@xylem/pki';
import type { Command } from 'commander';
import { loadClientConfig } from '@xylem/client/profiles/config';
import { selectLogin } from '@xylem/client/profiles/profiles';
import { proxyTo } from '@xylem/client/cluster/root-proxy-client';
import { canPromptForCode, createMfaPrompt, verifySecondFactor } from '@xylem/client/access/second-factor';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { canPromptSecret, promptSecret, readSecretInput } from '@xylem/client/terminal/prompt';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { connectionFlags, withLoginOptions } from '@xylem/client/options/common';
import { toRegistryRequestError } from '@xylem/client/cluster/registry-error';

export interface AccountFlags {
  readonly json?: boolean;
  readonly passwordFile?: string;
  readonly newPasswordFile?: string;
}

export const PASSWORD_FILE_HELP = 'read your current password from a file with mode 0600, or - for standard input';

export function addAccountCommand(parent: Command, usage: string, description: string): Command {
  return withLoginOptions(parent.command(usage)).description(description);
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
  return toRegistryRequestError(error, change && findAccountCheck(change.action));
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

export async function readPassword(
  file: string | undefined,
  flag: string,
  question: string,
  terminal: Terminal,
): Promise<Secret<string>> {
  if (file !== undefined) return readSecretInput(file);
  if (canPromptSecret()) return promptSecret(question, (text) => terminal.note(text));
  throw new CommandError(STATUS.usage, `cannot prompt for the ${question} without a terminal; add ${flag}`);
}
