/** All SSH commands, and the set-up of this machine's SSH server. */
import type { CliFeature } from '@xylem/client/feature';
import { addExecCommand } from '../commands/connect/exec.ts';
import { addSshConfigCommand } from '../commands/connect/ssh-config.ts';
import { addSshAuthorityCommand } from '../commands/host/ssh-authority.ts';
import { addCreateAccountCommand } from '../commands/host/create-account.ts';
import { fetchAnsibleInventory } from '../commands/connect/ansible-inventory.ts';
import { findOpenSshProblem } from '../client/ssh-program.ts';
import { updateSshTrust } from '../host/sshd-node-trust.ts';
import { SSH_JOIN } from '../host/ssh-join.ts';
import { SSH_UNINSTALL } from '../host/ssh-uninstall.ts';
import { FEATURE as CONNECT } from './ssh-connect.ts';

const COMMANDS = [
  CONNECT.addCommands,
  addExecCommand,
  addSshConfigCommand,
  addSshAuthorityCommand,
  addCreateAccountCommand,
];

export const FEATURE: CliFeature = {
  ...CONNECT,
  addCommands(program, terminal) {
    for (const add of COMMANDS) add(program, terminal);
  },
  listedAfter: { ls: ['ssh', 'scp', 'exec'], access: ['ssh-config', 'ssh-authority'] },
  listFormat: {
    name: 'ansible',
    description: 'print an Ansible inventory of the SSH nodes, with a group for each site and label',
    format: fetchAnsibleInventory,
  },
  diagnoseClient() {
    const text = findOpenSshProblem();
    return text === undefined ? [] : [{ state: 'warn', what: 'ssh', text }];
  },
  join: SSH_JOIN,
  beforeNodeChange: updateSshTrust,
  uninstall: SSH_UNINSTALL,
};
