import type { Command } from 'commander';
import { addAgentCommand } from '@xylem/client/host/installations';
import { addCommandGroup } from '@xylem/client/options/common';
import { PARTIAL_OPTION } from '@xylem/client/terminal/partial';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { printLog, printSessions } from './activity.ts';
import type { LogFlags } from './activity.ts';
import { lockSite, unlockSite } from './lock.ts';
import type { LockFlags } from './lock.ts';
import { addPinCommands } from './pin.ts';
import { printState } from './state.ts';
import type { SiteFlags } from './state.ts';
import { closeSite, openSite } from './switch.ts';
import type { OpenFlags } from './switch.ts';

const EXAMPLES = `
Except for pin and unpin, run these commands on the agent's machine. They apply whatever the policy says.

Examples:
  xylem site close                            cut all connections and refuse new ones
  xylem site open web --for 2h                open one node of a closed site for two hours
  xylem site lock --signers allowed_signers   admit only logins that a listed SSH key has signed
  xylem site pin berlin                       as a user, refuse site berlin if its key changes`;

export function addSiteCommand(program: Command, terminal: Terminal): void {
  const group = addCommandGroup(program, 'site', "close, open or lock this machine's agent, and see who connects");
  group.addHelpText('after', EXAMPLES);
  const command = (usage: string, description: string): Command => addAgentCommand(group, usage, description);
  command('status', "show what is closed or locked, and the site's key").action((flags: SiteFlags) =>
    printState(flags, terminal, { isChange: false }),
  );
  command(
    'close [node]',
    'close all connections and refuse new ones; if a node is given, only undo xylem site open for that node',
  ).action((node: string | undefined, flags: SiteFlags) => closeSite(node, flags, terminal));
  command('open [node]', 'open the site, or one node of a closed site')
    .option('--for <duration>', 'close the site or node again after this time, such as 30m or 2h')
    .action((node: string | undefined, flags: OpenFlags) => openSite(node, flags, terminal));
  command('sessions', 'list the open connections').action((flags: SiteFlags) => printSessions(flags, terminal));
  command('log', 'show who connected to what, and who was refused')
    .option(
      '--since <duration>',
      'show every entry of this period, such as 7d (default: all; on a terminal, 100 recent entries)',
    )
    .option(...PARTIAL_OPTION)
    .action((flags: LogFlags) => printLog(flags, terminal));
  command(
    'lock [node...]',
    'admit only logins that a listed SSH key has signed; if nodes are given, lock only their hosts',
  )
    .option('--signers <file>', "keys in OpenSSH's allowed_signers format (default: the keys of the current lock)")
    .option(
      '--revoked <file>',
      'revoke the public keys in this file, one per line, in addition to those already revoked',
    )
    .option(
      '--site-key <file>',
      "use a copy of another agent's site-key (default: keep this agent's key, or create one)",
    )
    .option('--touch-required', 'refuse signatures that a FIDO key made without a touch')
    .option('--no-touch-required', 'accept signatures made without a touch again')
    .option('--all', 'lock every node again, after only some were locked')
    .option('--force', 'lock even if no recent connection came from a login that a listed key has signed')
    .option('--yes', 'do not ask for confirmation')
    .action((nodes: readonly string[], flags: LockFlags) => lockSite(nodes, flags, terminal));
  command('unlock', 'remove the lock, so that the policy alone decides')
    .option('--yes', 'do not ask for confirmation')
    .action((flags: LockFlags) => unlockSite(flags, terminal));
  addPinCommands(group, terminal);
}
