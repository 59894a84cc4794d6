/** The commands that run for every SSH connection. */
import { formatTarget } from '@xylem/base';
import type { CliFeature } from '@xylem/client/feature';
import { addSshCommands } from './commands/ssh.ts';
import { addSshPrepareCommand } from './commands/ssh-prepare.ts';
import { addSshConnectOptions, isSshUnattended, runSshConnect } from './commands/connect.ts';
import { fetchAnsibleInventory } from './fleet/ansible-inventory.ts';
import { forgetSshLogin } from './openssh/certificate-file.ts';
import { addSshPatterns } from './openssh/installation.ts';
import { findCallingSsh, isBatchMode } from './openssh/processes.ts';

const CONNECTING: ReadonlySet<string> = new Set(['exec', 'scp', 'ssh']);

export const FEATURE = {
  addCommands: (program, terminal) => {
    for (const add of [addSshCommands, addSshPrepareCommand]) add(program, terminal);
  },
  loginUse(command) {
    if (command.name() === 'connect') return command.getOptionValue('ssh') === true ? 'for-program' : undefined;
    if (command.name() === 'ssh-config') return command.args.length > 0 ? 'none' : undefined;
    return CONNECTING.has(command.name()) ? 'connects' : undefined;
  },
  isUnattended(command) {
    if (command.name() === 'ssh') return isBatchMode(command.args);
    if (command.name() === 'scp') return command.args.some((word) => /^(?:-B|(?:-o)?BatchMode[= ]+yes)$/i.test(word));
    return command.name() === 'connect' && findCallingSsh(process.pid) !== undefined && isSshUnattended();
  },
  connectMode: { name: 'ssh', addOptions: addSshConnectOptions, run: runSshConnect },
  onAccessEnded: (identityDir, target) => forgetSshLogin(identityDir, formatTarget(target)),
  onNamesCached: (...names) => addSshPatterns(...names),
  listFormat: {
    name: 'ansible',
    description: 'print an Ansible inventory of the SSH nodes, with a group for each site and label',
    format: (config, nodes) => fetchAnsibleInventory(config, nodes),
  },
} satisfies CliFeature;
