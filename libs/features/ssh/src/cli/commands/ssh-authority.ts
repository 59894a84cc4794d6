import type { Command } from 'commander';
import { loadClientConfig } from '@xylem/client/profiles/config';
import { addClientCommand, connectionFlags } from '@xylem/client/options/common';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { fetchSshAuthorities } from '../openssh/certificates.ts';
import { installAuthorities } from '../sshd/refresh.ts';
import { parseTrustedNode } from '../sshd/trust.ts';

const AUTHORITY_HINT = `# On NODE, run: sshd -T | grep trustedusercakeys
# If that names a file, append the output below to it: sshd uses only one such file.
# If it says none, save the output as /etc/ssh/xylem_authority, add the line
#   TrustedUserCAKeys /etc/ssh/xylem_authority
# at the top of /etc/ssh/sshd_config, and reload the SSH server.
`;

const SPARE_KEYS_HINT = `# Of the keys with the same comment, only the first is in use. The others take over if
# you replace the SSH keys. If the site's name was reused, the last one is
# the removed site's key, which signs nothing.
`;

/** Returns the comments that go to standard error before the keys. */
export function explainAuthorities(node: string, lines: readonly string[]): string {
  const hasSpareKeys = new Set(lines.map(parseTrustedNode)).size < lines.length;
  return `${AUTHORITY_HINT.replace('NODE', node)}${hasSpareKeys ? SPARE_KEYS_HINT : ''}`;
}

export function addSshAuthorityCommand(program: Command, terminal: Terminal): void {
  addClientCommand(
    program,
    'ssh-authority [node.site[:port]]',
    "print the CA public keys that a node's SSH server must trust to accept Xylem logins",
  )
    .option('--install', "instead of printing, update the keys that xylem join --ssh gave this machine's SSH server")
    .option(...JSON_OPTION)
    .action(async (node: string | undefined, { json, install }: JsonFlag & { install?: boolean }, self: Command) => {
      if (install === true && (node !== undefined || json === true))
        throw new CommandError(
          STATUS.usage,
          '--install updates every node of this machine; give no node and no --json',
        );
      if (install === true) return installAuthorities((text) => terminal.note(text));
      if (node === undefined) throw new CommandError(STATUS.usage, 'name a node, such as web.berlin, or add --install');
      const lines = await fetchSshAuthorities(loadClientConfig(connectionFlags(self)), node);
      if (json === true) return terminal.out(formatJsonOutput({ node, keys: lines }));
      terminal.note(explainAuthorities(node, lines));
      terminal.out(lines.map((line) => `${line}\n`).join(''));
    });
}
