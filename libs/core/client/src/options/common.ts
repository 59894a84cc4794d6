import type { Command } from 'commander';
import type { AdminFlags, Registry } from '../admin/admin-client.ts';
import type { ConnectionFlags } from '../profiles/config.ts';
import { namesProfile } from '../profiles/profiles.ts';
import type { Terminal } from '../terminal/terminal.ts';

export const DEFAULT_DOMAIN = 'xylem.internal';

/** The help group of the options that `xylem help connection` describes, and that each command's help leaves out. */
export const CONNECTION_GROUP = 'Connection options:';

const ROOT_OPTION = {
  '--root <host:port>':
    'address of a root proxy or its load balancer; repeat to add fallbacks (default: XYLEM_ROOT, or that of the profile)',
};

/** Collects the values of a repeatable option. */
export function append(value: string, earlier: readonly string[] | undefined): readonly string[] {
  return [...(earlier ?? []), value];
}

/** Adds connection options, given as descriptions by their flags. Every address option is repeatable. */
function addOptions(command: Command, options: Readonly<Record<string, string>>): Command {
  for (const [flags, description] of Object.entries(options)) {
    const option = command.createOption(flags, description).helpGroup(CONNECTION_GROUP);
    command.addOption(flags.endsWith('<host:port>') ? option.argParser(append) : option);
  }
  return command;
}

/** Adds the options that select a login. */
export function withLoginOptions(command: Command): Command {
  return addOptions(command, {
    '--profile <name>': 'profile to use (default: XYLEM_PROFILE, or the current one in xylem profiles ls)',
    '--identity-dir <directory>':
      'directory that contains ca.pem, cert.pem and key.pem (default: XYLEM_IDENTITY_DIR, or that of the profile)',
  });
}

/** Adds the options shared by all commands that connect to a root proxy. */
export function withConnectionOptions(command: Command): Command {
  return addOptions(withLoginOptions(command), {
    ...ROOT_OPTION,
    '--domain <name>': `trust domain (default: ${DEFAULT_DOMAIN})`,
    '--timeout-ms <number>': 'timeout for connecting to a root proxy and to a node (default: 10000)',
    '--config <file>': 'client configuration file (default: client.yaml of the profile)',
  });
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
  if (!command.options.some(({ long }) => long === '--root')) addOptions(withLoginOptions(command), ROOT_OPTION);
  return addOptions(withAdminDirOption(command), {
    '--registry <host:port>':
      'for administration, the gRPC address of a registry; repeat to add fallbacks (default: 127.0.0.1:7100)',
  });
}

export function withAdminDirOption(command: Command): Command {
  return addOptions(command, {
    '--admin-dir <directory>':
      "for administration, the directory with the local administrator's credentials (default: found under /var/lib/xylem; if there are none, your login is used)",
  });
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
