import type { Command } from 'commander';
import { withRegistry } from '@xylem/client/admin/admin-client';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { adminFlags, append, withAdminOptions } from '@xylem/client/options/common';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { parseIdentityArgument } from '../identities/identities.ts';
import { explainUnlock } from './identities.ts';
import { joinService, skipRegistryJoin } from './join.ts';
import type { LegacyJoinFlags } from './join.ts';
import { LEGACY_COMMANDS } from './names.ts';
import { addLegacyOptions } from './options.ts';

/** Registers the hidden commands and options of 0.1. Call it after all current commands are registered. */
export function addLegacyCommands(program: Command, terminal: Terminal): void {
  program.command('agent', { hidden: true }).description('deprecated; use xylem join');
  addJoinCommands(program, terminal);
  addAdminCommands(program, terminal);
  refuseRegistryRevocation(commandAt(program, 'identities revoke'));
  addLegacyOptions(program, terminal);
}

function addJoinCommands(program: Command, terminal: Terminal): void {
  const note = (text: string): void => terminal.note(text);
  const join = (parent: 'agent' | 'root-proxy' | 'registry'): Command =>
    addHidden(program, terminal, `${parent} join`)
      .requiredOption('--token-file <file>', 'read the join token from a file with mode 0600, or - for standard input')
      .option('--identity-dir <directory>', 'identity directory (default /var/lib/xylem/<name>)')
      .option('--domain <name>', 'trust domain (default: the one in the token, or xylem.internal)');
  const joinAtRegistry = (parent: 'root-proxy' | 'registry'): Command =>
    join(parent)
      .requiredOption('--registry <host:port>', 'enrolment address of a registry (port 7101); repeatable', append)
      .option('--name <name>', 'name to join as (default: the host name)');
  join('agent')
    .option('--root <host:port>', 'load balancer in front of the root proxies; repeatable', append)
    .option('--agent <name>', 'name to join as (default: the host name)')
    .action(async (_: unknown, self: Command) => {
      terminal.out(await joinService('agent', self.optsWithGlobals<LegacyJoinFlags>(), note));
    });
  joinAtRegistry('root-proxy').action(async (_: unknown, self: Command) => {
    terminal.out(await joinService('proxy', self.optsWithGlobals<LegacyJoinFlags>(), note));
  });
  joinAtRegistry('registry').action(async (_: unknown, self: Command) => {
    terminal.out(await skipRegistryJoin(self.optsWithGlobals<LegacyJoinFlags>()));
  });
}

function addAdminCommands(program: Command, terminal: Terminal): void {
  withAdminOptions(addHidden(program, terminal, 'identities unlock'))
    .argument('<identity>')
    .action(async (text: string, _: unknown, self: Command) => {
      const identity = text.startsWith('registry/') ? text : parseIdentityArgument(text);
      terminal.out(await withRegistry(adminFlags(self), (registry) => explainUnlock(registry, identity)));
    });
}

/**
 * Rejects a request to revoke a registry. Revocation would have no effect, because a registry can issue itself a new
 * certificate.
 */
function refuseRegistryRevocation(revoke: Command): void {
  revoke.hook('preAction', ({ args: [identity = ''] }) => {
    if (!identity.startsWith('registry/')) return;
    throw new CommandError(
      STATUS.usage,
      `cannot revoke ${JSON.stringify(identity)}: a registry holds the CA key; remove its access to the store, then run xylem ca rotate`,
    );
  });
}

function addHidden(program: Command, terminal: Terminal, path: keyof typeof LEGACY_COMMANDS): Command {
  const [parent = '', name = ''] = path.split(' ');
  const warning = `xylem ${path} ${LEGACY_COMMANDS[path]}`;
  return commandAt(program, parent)
    .helpCommand(false)
    .command(name, { hidden: true })
    .description(warning)
    .hook('preAction', () => terminal.note(`warning: ${warning}\n`));
}

function commandAt(program: Command, path: string): Command {
  return path.split(' ').reduce((parent, name) => {
    const found = parent.commands.find((command) => command.name() === name);
    if (found === undefined) throw new Error(`assertion failed: there is no command ${path}`);
    return found;
  }, program);
}
