import { VERSION } from '@xylem/service/version';
import { CommanderError, Option } from 'commander';
import type { Command } from 'commander';
import { append } from '@xylem/client/options/common';
import { STATUS } from '@xylem/client/terminal/exit';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { FORMAT_1_COMMANDS, GLOBAL_OPTIONS } from './names.ts';

/** Lets the commands of 0.1 accept that release's global options. */
export function addLegacyOptions(program: Command, terminal: Terminal): void {
  for (const command of program.commands) {
    for (const each of [command, ...command.commands]) {
      const path = each === command ? command.name() : `${command.name()} ${each.name()}`;
      if (FORMAT_1_COMMANDS.some((name) => name === path || name === command.name())) addGlobalOptions(each, terminal);
    }
  }
}

function addGlobalOptions(command: Command, terminal: Terminal): void {
  for (const { flags, repeatable } of GLOBAL_OPTIONS) {
    const option = new Option(flags).hideHelp();
    if (command.options.some(({ long }) => long === option.long)) continue;
    command.addOption(repeatable ? option.argParser(append) : option);
  }
  command.addOption(new Option('--version').hideHelp()).on('option:version', () => {
    terminal.out(`${VERSION}\n`);
    throw new CommanderError(STATUS.ok, 'commander.version', VERSION);
  });
}
