import type { Registry } from '@xylem/client/admin/admin-client';
import { printFromRegistry, withAdminOptions } from '@xylem/client/options/common';
import { JSON_OPTION } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import type { Command } from 'commander';

type AddCommand = (
  usage: string,
  description: string,
  run: (registry: Registry, self: Command) => Promise<string>,
) => Command;

/** Returns a function that adds an administrator's command to `group`. The command prints the result of `run`. */
export function createCommandAdder(group: Command, terminal: Terminal): AddCommand {
  return (usage, description, run) => {
    const command = withAdminOptions(group.command(usage))
      .description(description)
      .option(...JSON_OPTION);
    return command.action(() => printFromRegistry(terminal, command, (registry) => run(registry, command)));
  };
}
