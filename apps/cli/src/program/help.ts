import type { Command } from 'commander';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { SERVICES, startService } from '../shared/host/services.ts';
import { useFullHelp } from './first-screen.ts';
import { formatConnectionHelp } from './connection-help.ts';

export function addHelpCommand(program: Command, terminal: Terminal): void {
  program
    .command('help [command...]')
    .description('show help for a command; xylem help connection shows the connection options')
    .option('--all', 'list all commands and global options')
    .action(async (path: readonly string[], { all }: { readonly all?: boolean }) => {
      if (all === true) useFullHelp(program);
      const [first = ''] = path;
      if (path.length === 1 && SERVICES.has(first)) return startService(first, ['--help']);
      if (path.length === 1 && first === 'connection') return terminal.out(`${formatConnectionHelp(program)}\n`);
      const command = path.reduce<Command | undefined>(
        (parent, name) => parent?.commands.find((child) => child.name() === name),
        program,
      );
      if (command === undefined) {
        throw new CommandError(
          STATUS.usage,
          `unknown command ${JSON.stringify(path.join(' '))}; run xylem help --all to list the commands`,
        );
      }
      command.outputHelp();
    });
}
