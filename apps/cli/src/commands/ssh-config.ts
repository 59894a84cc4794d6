import { isName } from '@xylem/base';
import type { Command } from 'commander';
import { learnNames } from '../client/root-proxy-client.ts';
import { loadClientConfig } from '../client/config.ts';
import { CommandError, STATUS } from '../terminal/exit.ts';
import { addClientCommand, flagsOf } from './options.ts';
import { sshMatchCommand } from '../terminal/quoting.ts';
import type { Terminal } from '../terminal/terminal.ts';
import { loginOption, setupOf, sshOptions } from './ssh.ts';
import type { SshSetup } from './ssh.ts';

/** Registers `xylem ssh-config`. */
export function addSshConfigCommand(program: Command, terminal: Terminal): void {
  addClientCommand(
    program,
    'ssh-config [site...]',
    'print ~/.ssh/config entries that let ssh, scp, rsync, git and Ansible reach nodes',
  ).action(async (leaves: readonly string[], _: unknown, self: Command) => {
    const config = loadClientConfig(flagsOf(self));
    const known = leaves.length > 0 ? leaves : leavesOf((await learnNames(config)).nodes);
    terminal.out(sshConfiguration(setupOf(self), known));
  });
}

/** @param nodes `<node>.<leaf>` */
function leavesOf(nodes: readonly string[]): readonly string[] {
  return [...new Set(nodes.map((name) => name.slice(name.indexOf('.') + 1)))].sort();
}

function sshConfiguration(setup: SshSetup, leaves: readonly string[]): string {
  // A Host or Match line without a valid pattern makes ssh reject the whole file.
  if (leaves.length === 0) {
    const remedy = 'check xylem ls, or name the leaf clusters: xylem ssh-config berlin';
    throw new CommandError(STATUS.noHost, `no SSH configuration was printed: you have access to no nodes; ${remedy}`);
  }
  // ssh compares host names in lower case.
  const invalid = leaves.find(
    (leaf) => !leaf.split('.').every((label) => isName(label.toLowerCase().replaceAll(/[*?]/g, 'x'))),
  );
  if (invalid !== undefined) {
    throw new CommandError(STATUS.usage, `invalid leaf cluster name ${JSON.stringify(invalid)}; use a-z, 0-9 and -`);
  }
  const hosts = leaves.map((leaf) => `*.${leaf.toLowerCase()}`);
  const lines = (options: readonly (readonly [string, string])[]): string =>
    options.map(([name, value]) => `  ${name} ${value}\n`).join('');
  return [
    // The file that this is appended to may lack a final newline.
    '\n# Of xylem ssh-config, for ~/.ssh/config. When there is a new leaf cluster, replace these lines.\n',
    `Match host ${hosts.join()} exec "${sshMatchCommand(setup.xylem)} ssh-login '%r'@%h:%p"\n`,
    lines([loginOption(setup)]),
    `Host ${hosts.join(' ')}\n`,
    lines(sshOptions(setup)),
  ].join('');
}
