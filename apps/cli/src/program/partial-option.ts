/** The `--allow-partial` option, which all commands that call a root proxy or a registry share. */
import { Option } from 'commander';
import type { Command } from 'commander';
import { STATUS } from '@xylem/client/terminal/exit';
import { failIfPartial, markPartial, PARTIAL_OPTION } from '@xylem/client/terminal/partial';

/**
 * Commands that succeed without a confirmation. The first three report on something else than a change. The others only
 * add access, so a root proxy that has missed their change allows less, never more.
 */
const NEEDING_NO_CONFIRMATION = [
  'xylem server',
  'xylem login',
  'xylem delegate',
  'users add',
  'users enable',
  'users invite',
  'devices approve',
  'machines approve',
];

/** Adds the option, and applies it after each action. Call it once, after all commands have been added. */
export function addPartialOption(program: Command): void {
  addToCallingCommands(program);
  program.hook('postAction', (_, command) => failIfPartial(command));
}

/** Makes `command` fail at its end, because a root proxy has not confirmed its change. */
export function markUnconfirmed(command: Command | undefined): void {
  const path = `${command?.parent?.name()} ${command?.name()}`;
  if (!NEEDING_NO_CONFIRMATION.includes(path) || command?.getOptionValue('replace') === true)
    markPartial('the change is stored and need not be repeated, but it is not confirmed', STATUS.temporary);
}

/** The option is hidden, except on the commands that have declared it themselves. A failure names it. */
function addToCallingCommands(command: Command): void {
  const has = (flag: string): boolean => command.options.some(({ long }) => long === flag);
  if (['--root', '--identity-dir', '--admin-dir'].some(has) && !has(PARTIAL_OPTION[0]))
    command.addOption(new Option(...PARTIAL_OPTION).hideHelp());
  for (const subcommand of command.commands) addToCallingCommands(subcommand);
}
