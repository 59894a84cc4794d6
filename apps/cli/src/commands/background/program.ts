import type { Command } from 'commander';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { createBaseProgram, finishProgram } from '../base-program.ts';
import { addBackgroundCommands } from './commands.ts';

/** Builds a command tree for `xylem up` alone, because its process would keep every other command in memory. */
export function createProgram(terminal: Terminal): Command {
  const program = createBaseProgram(terminal);
  addBackgroundCommands(program, terminal);
  return finishProgram(program);
}
