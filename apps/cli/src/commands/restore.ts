import type { Command } from 'commander';
import type { Terminal } from '../terminal/terminal.ts';
import type { RestoreFlags } from '../host/restore-backup.ts';

/** Registers `xylem restore`. The implementation is loaded on demand because it imports the registry. */
export function addRestoreCommand(program: Command, terminal: Terminal): void {
  program
    .command('restore')
    .description('restore a backup while xylem server or the registries are stopped')
    .argument('<file>', 'file written by xylem backup, or - for standard input')
    .option(
      '--dir <directory>',
      'data directory of xylem server (default: /var/lib/xylem/server or ~/.local/state/xylem/server)',
    )
    .option('--config <file>', 'restore into the store named in this registry configuration file')
    .option('--passphrase-file <file>', 'read the passphrase from a file with mode 0600 (default: prompt for it)')
    .option('--force', 'overwrite an existing deployment, saving a copy of its records first')
    .option('--check', 'verify and describe the backup without restoring it')
    .action(async (file: string, _: unknown, self: Command) => {
      const { runRestore } = await import('../host/restore-backup.ts');
      await runRestore(file, self.optsWithGlobals<RestoreFlags>(), terminal);
    });
}
