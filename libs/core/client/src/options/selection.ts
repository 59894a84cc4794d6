import { parseLabelSelector } from '@xylem/policy/labels';
import type { Command } from 'commander';
import type { NodeSelection } from '../cluster/node-selection.ts';
import { readLabelInput } from '../terminal/label-input.ts';
import { append } from './common.ts';

export interface SelectionFlags {
  readonly label?: readonly string[];
  readonly reported?: boolean;
}

/** Adds the options that select nodes by label. */
export function withSelectionOptions(command: Command): Command {
  return command
    .option(
      '--label <selector>',
      'select the nodes with this label, such as env=prod, env!=prod, region=eu-* or "env=dev|test" (repeatable; all must match)',
      append,
    )
    .option('--reported', 'let --label also match the labels that machines report about themselves');
}

export function readSelection({ label = [], reported = false }: SelectionFlags): NodeSelection {
  return { selector: readLabelInput(() => parseLabelSelector(label)), includesReported: reported };
}
