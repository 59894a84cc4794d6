import type { Command } from 'commander';
import type { AdminFlags, Registry } from '../admin/admin-client.ts';
import type { ConnectionFlags } from '../profiles/config.ts';
import { namesProfile } from '../profiles/profiles.ts';
import type { Terminal } from '../terminal/terminal.ts';

export const DEFAULT_DOMAIN = 'xylem.internal';

export const PROFILE_OPTION = [
  '--profile <name>',
  'profile to use (default: XYLEM_PROFILE, or the current one in xylem profiles ls)',
] as const;

/** Collects the values of a repeatable option. */
export function append(value: string, earlier: readonly string[] | undefined): readonly string[] {
  return [...(earlier ?? []), value];
}

/** Adds the options shared by all commands that connect to a root proxy. */
export function withConnectionOptions(command: Command): Command {
  return command
    .option(...PROFILE_OPTION)
    .option('--root <host:port>', 'address of a root proxy or its load balancer; repeat to add fallbacks', append)
    .option('--identity-dir <directory>', 'directory that contains ca.pem, cert.pem and key.pem')
    .option('--domain <name>', `trust domain (default: ${DEFAULT_DOMAIN})`)
    .option('--timeout-ms <number>', 'timeout for connecting to a root proxy and to a node (default: 10000)')
    .option('--config <file>', 'client configuration file (default: client.yaml of the profile)');
}

/** Adds a subcommand that connects to a root proxy. */
export function addClientCommand(parent: Command, usage: string, description: string): Command {
  return withConnectionOptions(parent.command(usage)).description(description);
}

/** Adds a subcommand that only groups other subcommands. */
export function addCommandGroup(parent: Command, name: string, description: string): Command {
  return parent.command(name).description(description).helpCommand(false);
}

/** Returns the connection options of a command. An option after the command name overrides the same one before it. */
export function connectionFlags(command: Command): ConnectionFlags {
  return { ...(command.parent && connectionFlags(command.parent)), ...command.opts<ConnectionFlags>() };
}

/**
 * Like `connectionFlags`, for a command that ssh or kubectl runs from its configuration. Older releases saved command
 * lines without a profile, and such a command line selects the default profile.
 */
export function savedConnectionFlags(command: Command): ConnectionFlags {
  // Store the flag on the command, because the transport is later selected from the same options.
  command.setOptionValue('isSaved', true);
  return connectionFlags(command);
}

export function withAdminOptions(command: Command): Command {
  if (!command.options.some(({ long }) => long === '--root')) {
    command
      .option(...PROFILE_OPTION)
      .option(
        '--root <host:port>',
        'send the command through this root proxy or load balancer, as the logged-in user',
        append,
      )
      .option('--identity-dir <directory>', 'authenticate with the login saved in this directory');
  }
  return command
    .option(
      '--admin-dir <directory>',
      "directory with the local administrator's credentials (default: found under /var/lib/xylem; if there are none, your login is used)",
    )
    .option(
      '--registry <host:port>',
      'gRPC address of a registry; repeat to add fallbacks (default: 127.0.0.1:7100)',
      append,
    );
}

/** Returns the administration options of a command, whether they come before or after its name. */
export function adminFlags(command: Command): AdminFlags {
  const { root, identityDir } = command.opts<AdminFlags>();
  const prefersLogin = (root ?? identityDir) !== undefined || namesProfile(connectionFlags(command));
  return { ...command.optsWithGlobals<AdminFlags>(), ...connectionFlags(command), prefersLogin };
}

/** Connects to the registry that the command's options select, and prints the text that `run` returns. */
export async function printFromRegistry(
  terminal: Terminal,
  command: Command,
  run: (registry: Registry) => Promise<string>,
): Promise<void> {
  const { withRegistry } = await import('../admin/admin-client.ts');
  terminal.out(await withRegistry(adminFlags(command), run));
}
