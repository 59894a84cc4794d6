import { escapeUnprintable } from '@xylem/base';
import { approvePasskey } from '@xylem/api';
import type { Command } from 'commander';
import { proxyTo } from '@xylem/client/cluster/root-proxy-client';
import { selectLogin } from '@xylem/client/profiles/profiles';
import { connectionFlags, withLoginOptions, addCommandGroup } from '@xylem/client/options/common';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { toRegistryRequestError } from '@xylem/client/cluster/registry-error';

export function addPasskeyCommands(program: Command, terminal: Terminal): void {
  const passkeys = addCommandGroup(program, 'passkeys', 'manage passkeys for the web UI');
  withLoginOptions(passkeys.command('approve <code>'))
    .description('activate the passkey that you have just added in the web UI')
    .action(async (code: string, _: unknown, self: Command) => {
      if (!/^[0-9a-f-]{20,24}$/i.test(code)) {
        throw new CommandError(STATUS.usage, `invalid code ${JSON.stringify(code)}; copy it from the web UI`);
      }
      const directory = selectLogin(connectionFlags(self)).identityDir;
      const { user, name } = await approvePasskey(directory, code, proxyTo).catch((error: unknown) => {
        throw toRegistryRequestError(error, 'mfa ls');
      });
      terminal.out(`passkey "${escapeUnprintable(name)}" can now sign in as ${escapeUnprintable(user)}\n`);
    });
}
