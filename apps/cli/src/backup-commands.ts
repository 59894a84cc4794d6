import type { Command } from 'commander';
import type { BackupFlags } from './commands/backup.ts';
import type { RestoreFlags } from './commands/restore.ts';
import { withAdminOptions } from './options.ts';
import type { Terminal } from './options.ts';

/** `xylem backup` and `xylem restore`. Their modules load late, because they bring the registry's code with them. */
export function addBackupCommands(program: Command, terminal: Terminal): void {
  withAdminOptions(program.command('backup'))
    .description('save the CA, users, policy and identities of a running deployment to one file')
    .argument('[file]', 'file or directory, or - for standard output (default: a dated name in the current directory)')
    .option('--encrypt', 'encrypt with a passphrase, asked for at a prompt')
    .option('--passphrase-file <file>', 'encrypt with the passphrase in this file, mode 0600')
    .option('--force', 'replace an existing file')
    .action(async (file: string | undefined, _: unknown, self: Command) => {
      const { runBackup } = await import('./commands/backup.ts');
      await runBackup(file, self.optsWithGlobals<BackupFlags>(), terminal);
    });
  program
    .command('restore')
    .description('restore a backup while xylem server or the registries are stopped')
    .argument('<file>', 'file written by xylem backup, or - for standard input')
    .option(
      '--dir <folder>',
      'directory of xylem server (default /var/lib/xylem/server or ~/.local/state/xylem/server)',
    )
    .option('--config <file>', 'configuration of a registry; restore into the store that it names')
    .option(
      '--passphrase-file <file>',
      'file with the passphrase of an encrypted backup, mode 0600 (default: a prompt)',
    )
    .option('--force', 'replace an existing deployment; a copy of its records is kept')
    .option('--check', 'only verify the file and describe it')
    .action(async (file: string, _: unknown, self: Command) => {
      const { runRestore } = await import('./commands/restore.ts');
      await runRestore(file, self.optsWithGlobals<RestoreFlags>(), terminal);
    });
}
