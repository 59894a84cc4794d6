import { accessSync, constants } from 'node:fs';
import { join } from 'node:path';
import { isName } from '@xylem/base';
import type { Command } from 'commander';
import { learnNames } from './client.ts';
import { askForAuthorities, loginOption, prepareLogin, runScp, runSsh, sshOptions } from './commands/ssh.ts';
import type { SshSetup } from './commands/ssh.ts';
import { flagArguments, loadClientConfig, searchPath } from './config.ts';
import { CommandError, STATUS } from './exit.ts';
import { program as ownProgram } from './machine/unit.ts';
import { flagsOf, withConnectionOptions } from './options.ts';
import type { Terminal } from './options.ts';
import { sshMatchCommand } from './quoting.ts';

/** The system's own ssh, and what else uses it, without a question about keys. */
export function addSshCommands(program: Command, terminal: Terminal): void {
  const note = (text: string): void => terminal.note(text);
  program
    .command('ssh')
    .usage('[options of ssh] [user@]<node.leaf> [command]')
    .description('log in to a node with the system\'s ssh; options of xylem stand before "ssh"')
    .argument('<[user@]node.leaf...>')
    .allowUnknownOption()
    .passThroughOptions()
    .action(async (args: readonly string[], _: unknown, self: Command) => {
      process.exitCode = await runSsh(setupOf(self), args, note);
    });
  program
    .command('scp')
    .usage('[options of scp] <from...> <to>')
    .description("copy files with the system's scp: xylem scp report.pdf web.berlin:")
    .argument('<file...>')
    .allowUnknownOption()
    .passThroughOptions()
    .action(async (args: readonly string[], _: unknown, self: Command) => {
      process.exitCode = await runScp(setupOf(self), args);
    });
  const command = (name: string, description: string): Command => {
    return withConnectionOptions(program.command(name)).description(description);
  };
  command(
    'ssh-config [leaf...]',
    'print the lines of ~/.ssh/config with which ssh, scp, rsync, git and Ansible do the same',
  ).action(async (leaves: readonly string[], _: unknown, self: Command) => {
    const config = loadClientConfig(flagsOf(self));
    const known = leaves.length > 0 ? leaves : leavesOf((await learnNames(config)).nodes);
    terminal.out(sshConfiguration(setupOf(self), known));
  });
  command('ssh-authority <node.leaf>', "print the line that makes a node's SSH server take Xylem's logins").action(
    async (node: string, _: unknown, self: Command) => {
      const lines = await askForAuthorities(loadClientConfig(flagsOf(self)), node);
      terminal.note(AUTHORITY_HINT.replace('NODE', node));
      terminal.out(lines.map((line) => `${line}\n`).join(''));
    },
  );
  withConnectionOptions(program.command('ssh-login <user@node.leaf:port>', { hidden: true })).action(
    async (login: string, _: unknown, self: Command) => prepareLogin(loadClientConfig(flagsOf(self)), login, note),
  );
}

const AUTHORITY_HINT = `# On NODE, run: sshd -T | grep trustedusercakeys
# If that names a file, append the output below to it: sshd uses only one such file.
# If it says none, save the output as /etc/ssh/xylem_authority, add the line
#   TrustedUserCAKeys /etc/ssh/xylem_authority
# at the top of /etc/ssh/sshd_config, and reload the SSH server.
`;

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

function setupOf(self: Command): SshSetup {
  const flags = flagsOf(self);
  const xylem = [...ownCommand(), ...flagArguments(flags)];
  return { config: loadClientConfig(flags), xylem };
}

/** How another program starts this one: by its name where PATH has it, so that an update changes nothing. */
function ownCommand(): readonly string[] {
  const found = searchPath()
    .map((folder) => join(folder, 'xylem'))
    .find(isExecutable);
  if (found !== undefined) return [found];
  return ownProgram();
}

function isExecutable(file: string): boolean {
  try {
    accessSync(file, constants.X_OK);
    return true;
  } catch {
    return false;
  }
}
