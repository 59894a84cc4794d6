import type { Command } from 'commander';
import type { Terminal } from '../../terminal/terminal.ts';
import { addFeatures, createBaseProgram, finishProgram } from '../base-program.ts';
import type { CliFeature } from '../../client/feature.ts';
import { addConnectCommand } from './connect.ts';

/** Builds a command tree for `xylem connect` and the features' commands that start as often as it does. */
export function createProgram(terminal: Terminal, features: readonly CliFeature[]): Command {
  const program = createBaseProgram(terminal);
  addConnectCommand(program, terminal, features);
  addFeatures(program, terminal, features);
  return finishProgram(program);
}
