import { readFileSync } from 'node:fs';
import { getAsset, isSea } from 'node:sea';
import { VERSION } from '@xylem/service/version';
import type { Command } from 'commander';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { SERVICES, startService } from '../shared/host/services.ts';
import { useFullHelp } from './first-screen.ts';

/** Registers `xylem help`, `xylem version` and `xylem licenses`. */
export function addHelpCommands(program: Command, terminal: Terminal): void {
  program
    .command('help [command...]')
    .description('show help for a command')
    .option('--all', 'list all commands and global options')
    .action(async (path: readonly string[], { all }: { readonly all?: boolean }) => {
      if (all === true) useFullHelp(program);
      const [first = ''] = path;
      if (path.length === 1 && SERVICES.has(first)) return startService(first, ['--help']);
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
  program
    .command('version')
    .description('print the version')
    .option(...JSON_OPTION)
    .action(({ json }: JsonFlag) =>
      terminal.out(json === true ? formatJsonOutput({ version: VERSION }) : `${VERSION}\n`),
    );
  program
    .command('licenses')
    .description('print the licences of Xylem and of the software that it includes')
    .action(() => terminal.out(readLicences()));
}

function readLicences(): string {
  // `__dirname` is defined only in a bundle. In the npm package, the licence files are in the bundle's parent
  // directory.
  if (typeof __dirname === 'undefined')
    return 'xylem is running from source; see LICENSE and each package in node_modules\n';
  return ['LICENSE', 'THIRD-PARTY-NOTICES']
    .map((name) => (isSea() ? getAsset(name, 'utf8') : readFileSync(`${__dirname}/../${name}`, 'utf8')))
    .join('\n');
}
