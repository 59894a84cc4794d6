/** The hidden command that ssh runs through `Match exec`. Exit status 0 makes ssh apply the block. */
import type { Command } from 'commander';
import { promptInBackground } from '@xylem/client/background/control';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { LoginRequiredError, openIdentity } from '@xylem/client/cluster/root-proxy-client';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import type { Note, Terminal } from '@xylem/client/terminal/terminal';
import { savedConnectionFlags, withConnectionOptions } from '@xylem/client/options/common';
import { readIdentityMetadata } from '@xylem/pki';
import { findJump, skipJumpHost } from '../openssh/jump.ts';
import { saveSshLoginName } from '../openssh/login-announcement.ts';
import { prepareConnection } from '../openssh/preparation.ts';
import { findCallingSsh, isBatchMode } from '../openssh/processes.ts';
import { isGeneratedConfigOff, readUserSshSettings } from '../openssh/program.ts';

/**
 * If the login has expired, waits while `xylem up` prompts for a new login. Waiting in the ProxyCommand would be too
 * late to obtain a certificate.
 */
async function requireLogin(config: ClientConfig, note: Note): Promise<void> {
  try {
    openIdentity(config).close();
  } catch (error) {
    const hasExpired = error instanceof LoginRequiredError && readIdentityMetadata(config.identityDir) !== undefined;
    if (!hasExpired || isBatchMode()) throw error;
    const onWaiting = (): void => note(`xylem: waiting, because ${error.message}\n`);
    if ((await promptInBackground({ kind: 'login', directory: config.identityDir }, onWaiting)) !== true) throw error;
  }
}

export function addSshPrepareCommand(program: Command, terminal: Terminal): void {
  const note = (text: string): void => terminal.note(text);
  withConnectionOptions(program.command('ssh-prepare <user@host:port>', { hidden: true }))
    .option('--installed', 'choose the profile by the host name')
    .action(async (text: string, { installed }: { readonly installed?: boolean }, self: Command) => {
      if (isGeneratedConfigOff()) throw new CommandError(STATUS.failed, '');
      const ssh = findCallingSsh(process.pid);
      const jump = findJump(ssh);
      if (jump !== undefined) return skipJumpHost(jump);
      const flags = savedConnectionFlags(self);
      const isNode = await prepareConnection(text, installed === true ? undefined : flags, {
        ssh,
        note,
        readSettings: (host) => Promise.resolve(readUserSshSettings(host)),
        requireLogin: (config) => requireLogin(config, note),
        saveAccount: saveSshLoginName,
      });
      // Exit explicitly, because ssh waits for this process, which may still be connecting to an unreachable
      // deployment.
      process.stderr.write('', () => process.exit(isNode ? STATUS.ok : STATUS.failed));
    });
}
