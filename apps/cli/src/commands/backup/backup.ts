import { Option } from 'commander';
import type { Command } from 'commander';
import { adminFlags, append, withAdminOptions } from '@xylem/client/options/common';
import type { Terminal } from '@xylem/client/terminal/terminal';
import type { BackupFlags } from './create-backup.ts';

/** Registers `xylem backup`. The implementation is loaded on demand because it imports the registry. */
export function addBackupCommand(program: Command, terminal: Terminal): void {
  withAdminOptions(program.command('backup'))
    .description('save the CA, users, policy and identities of a running deployment to one file')
    .argument('[file]', 'file or directory, or - for standard output (default: a dated name in the current directory)')
    .option('--encrypt', 'prompt for a passphrase and encrypt the backup (default in a terminal)')
    .option('--passphrase-file <file>', 'encrypt with the passphrase in this file, which must have mode 0600')
    .addOption(
      new Option('--recipient <key>', 'encrypt for this public age key, which starts with age1 (repeatable)')
        .argParser(append)
        .conflicts(['passphraseFile']),
    )
    .addOption(
      new Option('--unencrypted', 'do not encrypt the backup, although it contains the CA key').conflicts([
        'encrypt',
        'passphraseFile',
        'recipient',
      ]),
    )
    .option('--force', 'overwrite an existing file')
    .option('--json', 'print the file name and a summary as JSON')
    .action(async (file: string | undefined, _: unknown, self: Command) => {
      const { runBackup } = await import('./create-backup.ts');
      await runBackup(file, { ...self.opts<BackupFlags>(), ...adminFlags(self) }, terminal);
    });
}
