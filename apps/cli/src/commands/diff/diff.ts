import type { Command } from 'commander';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { withDesiredOptions, diff } from '../../shared/resources/plan.ts';
import type { DesiredFlags } from '../../shared/resources/plan.ts';

export function addDiffCommand(program: Command, terminal: Terminal): void {
  withDesiredOptions(program.command('diff <path...>'))
    .description('show what xylem apply would change; exits with 1 if the files differ')
    .action((paths: string[], flags: DesiredFlags, self: Command) => diff(terminal, paths, flags, self));
}
