import { Option } from 'commander';
import type { Command } from 'commander';
import { append, printFromRegistry, withAdminOptions } from '@xylem/client/options/common';
import { PARTIAL_OPTION } from '@xylem/client/terminal/partial';
import type { Terminal } from '@xylem/client/terminal/terminal';
import type { RestoreFlags } from './restore-command.ts';

/** Runs `xylem server`, with which `--drill` serves the restored copy. */
type StartServer = (flags: { readonly dir: string }, terminal: Terminal) => Promise<void>;

const OFFLINE_OPTIONS = ['dir', 'config', 'auditLog', 'replay', 'force', 'snapshotTime'];
const ONLINE_OPTIONS = ['profile', 'root', 'identityDir', 'adminDir', 'registry'];

/** Registers `xylem restore`. The implementation is loaded on demand because it imports the registry. */
export function addRestoreCommand(program: Command, terminal: Terminal, startServer: StartServer): void {
  const restore = program
    .command('restore')
    .description('restore a backup while xylem server or the registries are stopped')
    .argument('[file]', 'file written by xylem backup, or - for standard input')
    .option(
      '--dir <directory>',
      'data directory of xylem server (default: /var/lib/xylem/server or ~/.local/state/xylem/server)',
    )
    .option('--config <file>', 'restore into the store named in this registry configuration file')
    .option('--passphrase-file <file>', 'read the passphrase from a file with mode 0600 (default: prompt for it)')
    .addOption(
      new Option(
        '-i, --identity <file>',
        'private age key for a backup that was encrypted for a recipient, or - for standard input (repeatable)',
      )
        .argParser(append)
        .conflicts(['passphraseFile', 'acceptRollback', 'snapshotTime']),
    )
    .option(
      '--audit-log <path>',
      "also replay revocations and other removals of access from this audit file or directory, such as another registry's (repeatable)",
      append,
    )
    .option('--no-replay', 'do not read any audit log, so that removed users and revoked access come back')
    .option('--policy <file>', 'restore with this policy instead of the latest one in the audit logs')
    .option('--force', 'overwrite an existing deployment, saving a copy of its records first')
    .option(PARTIAL_OPTION[0], 'exit with status 0 even if entries are UNDECIDED (default: XYLEM_ALLOW_PARTIAL)')
    .option(
      '--check',
      'verify the backup and show which revocations and other removals of access would be replayed, without restoring',
    )
    .addOption(
      new Option(
        '--drill',
        'test the backup: restore it into ./xylem-drill or --dir, and run a copy that cannot affect the original',
      ).conflicts(['config', 'check', 'acceptRollback', 'snapshotTime']),
    )
    .option('--address <host>', "with --drill, the copy's host name or IP address (default: only this machine)")
    .option('--port <number>', "with --drill, the copy's port (default: 7400, or a free one)")
    .option('--accept-rollback', 'accept a store that was rolled back to a snapshot, instead of restoring a backup')
    .addOption(
      new Option(
        '--snapshot-time <time>',
        'with --accept-rollback, when the snapshot was taken (default: the time of the last write in the snapshot)',
      ).implies({ acceptRollback: true }),
    )
    .addOption(
      new Option(
        '--online',
        'with --accept-rollback, let the only registry accept it while it runs; the connection options select that registry',
      )
        .implies({ acceptRollback: true })
        .conflicts([...OFFLINE_OPTIONS, 'passphraseFile', 'identity', 'drill']),
    );
  withAdminOptions(restore).action((file: string | undefined, _: unknown, self: Command) =>
    run(file, self, terminal, startServer),
  );
}

async function run(
  file: string | undefined,
  self: Command,
  terminal: Terminal,
  startServer: StartServer,
): Promise<void> {
  if (file === undefined && self.getOptionValue('acceptRollback') !== true)
    self.error("error: missing required argument 'file'", { code: 'commander.missingArgument' });
  const flags = self.optsWithGlobals<RestoreFlags>();
  if (self.getOptionValue('online') === true) {
    if (file !== undefined) self.error('error: --online takes no backup file');
    const { acceptRollbackOnline } = await import('./accept-rollback-online.ts');
    return printFromRegistry(terminal, self, (registry) => acceptRollbackOnline(registry, flags));
  }
  // Otherwise the command would rewrite the store on this machine, although the user has named another.
  if (ONLINE_OPTIONS.some((name) => self.getOptionValue(name) !== undefined))
    self.error('error: --profile, --root, --identity-dir, --admin-dir and --registry need --online');
  const { runRestore, serverDirectory } = await import('./restore-backup.ts');
  await runRestore(file, flags, terminal);
  if (flags.drill === true) await startServer({ dir: serverDirectory(flags) }, terminal);
}
