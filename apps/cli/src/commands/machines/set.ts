/** `xylem machines set`. */
import { escapeUnprintable } from '@xylem/base';
import { AdminService } from '@xylem/wire/admin';
import type { Command } from 'commander';
import { withRegistry } from '@xylem/client/admin/admin-client';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { formatJsonOutput } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { adminFlags } from '@xylem/client/options/common';
import { fetchSiteAgents } from '../../shared/admin/admin-lists.ts';
import { findMachine, parseMachineName, unknownMachineError } from './names.ts';

export async function setMachine(text: string, command: Command, terminal: Terminal): Promise<void> {
  const name = parseMachineName(text);
  const { unattendedReturn, json } = command.opts<{ readonly unattendedReturn?: boolean; readonly json?: boolean }>();
  if (unattendedReturn === undefined)
    throw new CommandError(STATUS.usage, 'nothing to change; add --unattended-return or --no-unattended-return');
  await withRegistry(adminFlags(command), async (registry) => {
    // Look the agent up only if its name was omitted. The cached list may lack a machine that has just joined.
    const agents = name.agent === undefined ? await fetchSiteAgents(registry, name.leaf) : [];
    const { leaf, agent } = findMachine(agents, name) ?? name;
    if (agent === undefined) throw unknownMachineError(agents, name);
    await registry.channel.unary(AdminService.updateMachine, { leaf, agent, unattendedReturn }, registry.deadlineMs);
    if (json === true) return terminal.out(formatJsonOutput({ leaf, agent, unattendedReturn }));
    const effect = unattendedReturn
      ? 'can now reconnect with an earlier key without approval; so can a copy of its disk, while the machine is offline'
      : 'needs approval to return with an earlier key';
    terminal.out(`machine ${escapeUnprintable(`${leaf}/${agent}`)} ${effect}\n`);
  });
}
