/** The hidden command that ssh runs through `Match exec` in the configuration that earlier releases printed. */
import { randomUUID } from 'node:crypto';
import { renameSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import type { Command } from 'commander';
import { canUseSymlinks } from '@xylem/platform';
import { makePrivateDirectory } from '@xylem/pki';
import { loadClientConfig } from '@xylem/client/profiles/config';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { movedDefaultDirectory, standardDirectory } from '@xylem/client/profiles/profiles';
import { openIdentity } from '@xylem/client/cluster/root-proxy-client';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { savedConnectionFlags, withConnectionOptions } from '@xylem/client/options/common';
import { saveSshLoginName } from '../openssh/login-announcement.ts';
import { isGeneratedConfigOff } from '../openssh/program.ts';
import { assertLoginAllowed, sshLogin } from '../openssh/certificates.ts';
import { normalizeTarget, sshFilePath } from '../openssh/node-files.ts';

/**
 * Links a node's SSH files into the standard directory, where the ssh_config entries of releases 0.2 and 0.3 expect the
 * default profile's files.
 */
function linkMovedFiles(config: ClientConfig, target: string): void {
  if (config.identityDir !== movedDefaultDirectory() || !canUseSymlinks()) return;
  const standard = { identityDir: standardDirectory() };
  makePrivateDirectory(join(standard.identityDir, 'ssh'));
  for (const suffix of ['', '-cert.pub', '.known_hosts']) {
    const link = sshFilePath(standard, target, suffix);
    const temporary = `${link}.${randomUUID()}.tmp`;
    symlinkSync(sshFilePath(config, target, suffix), temporary);
    renameSync(temporary, link);
  }
}

/** @param text Such as `alice@web.berlin:22`, on Windows without the user. */
async function prepareCertificate(config: ClientConfig, text: string, note: (text: string) => void): Promise<void> {
  openIdentity(config).close();
  const at = text.lastIndexOf('@');
  const target = text.slice(at + 1);
  linkMovedFiles(config, normalizeTarget(target));
  const login = await sshLogin(config, target, note, at > 0 ? text.slice(0, at) : undefined);
  if (login === undefined) throw new CommandError(STATUS.unavailable, 'falling back to your own SSH keys');
  if (at === -1) return;
  const user = text.slice(0, at);
  await assertLoginAllowed(config, login, target, user);
  saveSshLoginName(config.identityDir, target, user);
}

export function addSshLoginCommand(program: Command, terminal: Terminal): void {
  withConnectionOptions(program.command('ssh-login <user@node.site:port>', { hidden: true })).action(
    async (login: string, _: unknown, self: Command) => {
      if (isGeneratedConfigOff()) throw new CommandError(STATUS.failed, '');
      await prepareCertificate(loadClientConfig(savedConnectionFlags(self)), login, (text) => terminal.note(text));
    },
  );
}
