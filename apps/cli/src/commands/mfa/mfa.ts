import { escapeUnprintable } from '@xylem/base';
import { formatColumns } from '@xylem/status';
import { answerMfaChallenge } from '@xylem/api';
import type { AccountSummary } from '@xylem/api';
import type { Command } from 'commander';
import { proxyTo } from '@xylem/client/cluster/root-proxy-client';
import {
  CODE_FILE_HELP,
  RECOVERY_NOTICE,
  createMfaPrompt,
  verifySecondFactor,
} from '@xylem/client/access/second-factor';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { addCommandGroup } from '@xylem/client/options/common';
import { formatJsonOutput } from '@xylem/client/terminal/json';
import {
  PASSWORD_FILE_HELP,
  addAccountCommand,
  changeAccount,
  loginDirectory,
  requestAccount,
  toAccountError,
} from '../../shared/login/account.ts';

interface MfaFlags {
  readonly json?: boolean;
  readonly codeFile?: string;
  readonly passwordFile?: string;
}

/** Registers `xylem mfa`, with which users present and manage their own second factors. */
export function addMfaCommands(program: Command, terminal: Terminal): void {
  const note = (text: string): void => terminal.note(text);
  const mfa = addCommandGroup(program, 'mfa', 'verify and manage your second factors');
  const change = (self: Command, action: string, flags: MfaFlags): Promise<AccountSummary> =>
    changeAccount(loginDirectory(self), { action }, flags, terminal);
  addAccountCommand(mfa, 'verify', 'verify a second factor, for nodes that require recent verification')
    .option('--code-file <file>', CODE_FILE_HELP)
    .action(async ({ codeFile }: MfaFlags, self: Command) => {
      await verifySecondFactor(loginDirectory(self), createMfaPrompt(note, codeFile)).catch(rethrow);
      note('second factor verified\n');
    });
  addAccountCommand(mfa, 'ls', 'list your second factors')
    .option('--json', 'print as JSON')
    .action(async ({ json }: MfaFlags, self: Command) => {
      const factors = await fetchFactors(loginDirectory(self));
      terminal.out(json === true ? formatJsonOutput(factors) : formatFactors(factors));
    });
  addAccountCommand(mfa, 'add', 'set up an authenticator app (TOTP), replacing the current one')
    .option('--password-file <file>', PASSWORD_FILE_HELP)
    .option(
      '--code-file <file>',
      'pass - as the file to read the first code of the new authenticator app from standard input',
    )
    .action(async (flags: MfaFlags, self: Command) => {
      const { mfaChallenge } = await change(self, 'add-totp', flags);
      if (mfaChallenge === undefined)
        throw new CommandError(STATUS.failed, 'the registry returned no key for the authenticator app; try again');
      await answerMfaChallenge(
        loginDirectory(self),
        mfaChallenge,
        createMfaPrompt(note, flags.codeFile),
        proxyTo,
      ).catch(rethrow);
    });
  addAccountCommand(mfa, 'rm', 'remove your authenticator app and recovery codes')
    .option('--password-file <file>', PASSWORD_FILE_HELP)
    .action(async (flags: MfaFlags, self: Command) => {
      const account = await change(self, 'remove-totp', flags);
      const mustEnrol = account.mfa.isRequired && account.passkeys.length === 0;
      note(
        `authenticator app removed, with your recovery codes${mustEnrol ? '; you must set up a new one at your next login' : ''}\n`,
      );
    });
  addAccountCommand(mfa, 'recovery-codes', 'replace your recovery codes and print the new ones')
    .option('--password-file <file>', PASSWORD_FILE_HELP)
    .option('--json', 'print as JSON')
    .action(async (flags: MfaFlags, self: Command) => {
      const { recoveryCodes = [] } = await change(self, 'new-recovery-codes', flags);
      note(RECOVERY_NOTICE);
      terminal.out(flags.json === true ? formatJsonOutput({ recoveryCodes }) : `${recoveryCodes.join('\n')}\n`);
    });
}

function rethrow(error: unknown): never {
  throw toAccountError(error);
}

type OwnFactors = AccountSummary['mfa'] & Pick<AccountSummary, 'passkeys'>;

async function fetchFactors(directory: string): Promise<OwnFactors> {
  const { mfa, passkeys } = await requestAccount(directory, {});
  return { ...mfa, passkeys };
}

function formatFactors({ totpAddedAtMs, recoveryCodesLeft, passkeys }: OwnFactors): string {
  const added = (atMs: number): string => `added ${new Date(atMs).toISOString().slice(0, 10)}`;
  const rows = [
    ...(totpAddedAtMs > 0 ? [['authenticator app', added(totpAddedAtMs)]] : []),
    ...passkeys.map(({ name, addedAtMs }) => ['passkey', `${escapeUnprintable(name)}, ${added(addedAtMs)}`]),
  ];
  if (rows.length === 0) return 'you have no second factor; add one: xylem mfa add\n';
  return `${formatColumns([['FACTOR', 'DETAILS'], ...rows, ['recovery codes', `${recoveryCodesLeft} left`]]).join('\n')}\n`;
}
