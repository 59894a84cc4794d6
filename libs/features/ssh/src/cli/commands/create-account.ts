import type { Command } from 'commander';
import type { Terminal } from '@xylem/client/terminal/terminal';

/**
 * Registers the hidden `xylem create-account`. systemd runs it as root, with a connection from the agent as standard
 * input.
 */
export function addCreateAccountCommand(program: Command, terminal: Terminal): void {
  program
    .command('create-account', { hidden: true })
    .requiredOption('--authorities <file>', "TrustedUserCAKeys file of this machine's SSH server")
    .option('--lock-only', 'lock and unlock accounts, but create none')
    .action(async ({ authorities, lockOnly }: { readonly authorities: string; readonly lockOnly?: boolean }) => {
      const { serveAccountRequest } = await import('../../agent/accounts/unix-accounts.ts');
      terminal.out(await serveAccountRequest(process.stdin, authorities, { lockOnly: lockOnly === true }));
    });
}
