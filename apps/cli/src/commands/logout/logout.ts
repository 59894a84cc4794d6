import { hasIdentity } from '@xylem/pki';
import type { Command } from 'commander';
import { clientFile, peekSettings } from '@xylem/client/profiles/client-file';
import { recordDeployment } from '@xylem/client/profiles/deployment';
import { missingProfileError, profileExists } from '@xylem/client/profiles/profiles';
import { withLoginOptions, connectionFlags } from '@xylem/client/options/common';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { logOutUser } from '../../shared/login/log-out.ts';
import { selectOwnLogin } from '../../shared/login/own-login.ts';

export function addLogoutCommand(program: Command, terminal: Terminal): void {
  withLoginOptions(program.command('logout'))
    .description('revoke your login and delete its certificate, keys and access token')
    .action(async (_: unknown, self: Command) => {
      const flags = connectionFlags(self);
      const { identityDir, profile, named } = selectOwnLogin(flags);
      if (named === 'profile' && profile !== undefined && !profileExists(profile)) throw missingProfileError(profile);
      // The environment or --config may point to certificates from an external CA. Keep those: a login cannot restore
      // them.
      const isForeign = profile === undefined && flags.identityDir === undefined && !hasIdentity(identityDir);
      // The oldest release saved no pin in client.yaml, so record the pin before the logout deletes the certificates.
      if (profile !== undefined && peekSettings(clientFile(identityDir)).pin === undefined)
        recordDeployment(identityDir);
      terminal.note(isForeign ? 'you were not logged in\n' : await logOutUser(identityDir));
    });
}
