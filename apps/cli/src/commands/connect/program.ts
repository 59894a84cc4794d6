import type { Command } from 'commander';
import type { Terminal } from '@xylem/client/terminal/terminal';
import type { CliFeature } from '@xylem/client/feature';
import { addFeatures, createBaseProgram, finishProgram } from '../base-program.ts';
import { addConnectCommand } from './connect.ts';

/** Builds a command tree for `xylem connect` and the features' commands that start as often as it does. */
export function createProgram(terminal: Terminal, features: readonly CliFeature[]): Command {
  const program = createBaseProgram(terminal);
  addConnectCommand(program, terminal, features);
  addFeatures(program, terminal, features);
  return finishProgram(program);
}
