import { rmSync } from 'node:fs';
import { homedir, userInfo } from 'node:os';
import { resolve } from 'node:path';
import { isName, isDnsLabel } from '@xylem/base';
import { Option } from 'commander';
import type { Command } from 'commander';
import { listDnsPatterns, listSiteNames, readCachedNames } from '@xylem/client/cluster/name-cache';
import { listProfiles, profileAt, selectProfile } from '@xylem/client/profiles/profiles';
import { fetchNames } from '@xylem/client/cluster/root-proxy-client';
import { variable } from '@xylem/client/terminal/config';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { sshConfigPath, sshMatchCommand } from '@xylem/client/terminal/quoting';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { addClientCommand, connectionFlags } from '@xylem/client/options/common';
import { installedCommand } from '@xylem/client/host/self-command';
import { addSshInclude, removeSshInclude, userSshConfig } from '../openssh/include.ts';
import {
  addSshPatterns,
  formatPrepareBlock,
  joinPatterns,
  sshInstallationPath,
  writeSshInstallation,
  withFinalDots,
  installMatchLauncher,
} from '../openssh/installation.ts';
import { refreshProfiles, releaseShortNames } from '../openssh/host-names.ts';
import { findOpenSshProblem, isUsableShell } from '../openssh/program.ts';
import { formatExistenceCheck, hostFilesDirectory } from '../openssh/host-files.ts';
import type { SshSetup } from '../openssh/options.ts';
import { loadSshSetup, withConfigHome } from '../openssh/setup.ts';
import { setResidentEnabled } from '../openssh/launcher.ts';

interface SshConfigFlags {
  readonly install?: boolean;
  readonly uninstall?: boolean;
  readonly resident?: boolean;
}

export function addSshConfigCommand(program: Command, terminal: Terminal): void {
  addClientCommand(program, 'ssh-config [site...]', 'let ssh, scp, rsync, git and Ansible reach nodes')
    .option('--install', 'instead of printing entries, add one Include for all profiles to ~/.ssh/config')
    .addOption(new Option('--uninstall', 'remove the Include that --install added').conflicts('install'))
    .option('--resident', 'on Linux, let one background process carry all SSH connections (the default)')
    .option('--no-resident', 'start a process for each SSH connection from now on')
    .action(async (leaves: readonly string[], flags: SshConfigFlags, self: Command) => {
      if ((flags.install ?? flags.uninstall) === true && leaves.length > 0)
        throw new CommandError(STATUS.usage, `the installed configuration covers all sites; omit ${leaves.join(' ')}`);
      if (flags.resident !== undefined) {
        setResidentEnabled(flags.resident);
        terminal.note(`the resident process is turned ${flags.resident ? 'on' : 'off'} for new SSH connections\n`);
        if ((flags.install ?? flags.uninstall) !== true && leaves.length === 0) return;
      }
      if (flags.uninstall === true) return uninstall(terminal);
      const problem = findOpenSshProblem();
      if (problem !== undefined) throw new CommandError(STATUS.failed, problem);
      if (!isUsableShell(variable('SHELL')))
        terminal.note(
          `warning: ssh cannot start xylem with SHELL=${variable('SHELL')}; set SHELL=/bin/sh, or use xylem ssh\n`,
        );
      if (flags.install === true) return install(self, terminal);
      const setup = loadSshSetup(self);
      const known = leaves.length > 0 ? leaves : listSiteNames(await fetchNames(setup.config));
      terminal.out(formatEntries(setup, known));
    });
}

async function install(self: Command, terminal: Terminal): Promise<void> {
  if (selectProfile(connectionFlags(self)) === undefined) {
    const remedy =
      'omit --install to print entries for this login, or create a profile with xylem login --profile NAME';
    throw new CommandError(
      STATUS.usage,
      `--install works only with profiles, and this login is not in a profile; ${remedy}`,
    );
  }
  const xylem = installedCommand();
  const command = sshMatchCommand([...installMatchLauncher(), ...withConfigHome(xylem)]);
  writeSshInstallation(`${formatExistenceCheck(xylem)}${command} ssh-prepare --installed`);
  for (const { directory } of listProfiles()) {
    const names = readCachedNames(directory);
    addSshPatterns(directory, listSiteNames(names), listDnsPatterns(names));
  }
  const file = userSshConfig(homedir());
  const { isChanged, backup } = addSshInclude(homedir());
  const kept = backup === undefined ? '' : ` (backup: ${backup})`;
  terminal.out(isChanged ? `added an Include at the top of ${file}${kept}\n` : `${file} is already set up\n`);
  for (const name of releaseShortNames()) terminal.out(`${name} no longer belongs to a removed profile\n`);
  for (const { name, suffix } of listProfiles()) terminal.out(`profile ${name}: ssh NODE.SITE.${suffix}\n`);
  if (resolve(homedir()) !== resolve(userInfo().homedir))
    terminal.note(`warning: ssh ignores HOME and reads ${userSshConfig(userInfo().homedir)}; use ssh -F ${file}\n`);
  await refreshProfiles();
}

function uninstall(terminal: Terminal): void {
  const file = userSshConfig(homedir());
  const isChanged = removeSshInclude(homedir());
  rmSync(sshInstallationPath(), { recursive: true, force: true });
  terminal.out(isChanged ? `removed the Include from ${file}\n` : `${file} has no Include from Xylem\n`);
}

function formatEntries({ config, xylem }: SshSetup, leaves: readonly string[]): string {
  // A Host or Match line without a valid pattern makes ssh reject the whole file.
  if (leaves.length === 0) {
    const remedy = 'check xylem ls, or name the sites: xylem ssh-config berlin';
    throw new CommandError(STATUS.noHost, `no SSH configuration was printed: you have access to no nodes; ${remedy}`);
  }
  // ssh compares host names in lower case.
  const invalid = leaves.find(
    (leaf) =>
      !leaf
        .split('.')
        .every((label, at, all) =>
          (at === all.length - 1 ? isName : isDnsLabel)(label.toLowerCase().replaceAll(/[*?]/g, 'x')),
        ),
  );
  if (invalid !== undefined) {
    throw new CommandError(STATUS.usage, `invalid site name ${JSON.stringify(invalid)}; use a-z, 0-9 and -`);
  }
  // Throws if the directory's path cannot be written in ssh_config. It is better to fail now than at each connection.
  sshConfigPath(resolve(config.identityDir), '');
  const hosts = leaves.map((leaf) => `*.${leaf.toLowerCase()}`);
  const isSite = (pattern: string): boolean => pattern.split('.').length === 2;
  const suffix = profileAt(config.identityDir)?.suffix;
  const longer = [
    ...(suffix === undefined ? [] : [`*.*.${suffix}`]),
    ...hosts.filter((pattern) => !isSite(pattern)),
    ...listDnsPatterns(readCachedNames(config.identityDir)).filter((pattern) =>
      hosts.some((host) => pattern.endsWith(host.slice(1))),
    ),
  ];
  const lists = [...joinPatterns(longer), ...joinPatterns(hosts.filter(isSite)).map((list) => `${list},!*.*.*`)];
  const command = `${sshMatchCommand(withConfigHome(xylem))} ssh-prepare`;
  return [
    // Start with a newline, because the user may append this output to a file that does not end with one.
    '\n# Generated by xylem ssh-config for ~/.ssh/config. Regenerate these lines when a site is added.\n',
    ...lists.flatMap(withFinalDots).map((list) => formatPrepareBlock(list, command, hostFilesDirectory(config))),
    // End with a Host line, because scripts append settings such as User. Without this line, those settings would fall
    // inside the Match block, where `xylem ssh-prepare` does not see them.
    `Host ${hosts.join(' ')}\n`,
  ].join('');
}
