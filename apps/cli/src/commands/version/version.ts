import { VERSION } from '@xylem/service/version';
import type { Command } from 'commander';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';

export function addVersionCommand(program: Command, terminal: Terminal): void {
  program
    .command('version')
    .description('print the version')
    .option(...JSON_OPTION)
    .action(({ json }: JsonFlag) =>
      terminal.out(json === true ? formatJsonOutput({ version: VERSION }) : `${VERSION}\n`),
    );
}
