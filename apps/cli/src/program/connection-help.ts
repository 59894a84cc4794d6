/** `xylem help connection`, which describes the options that the help of each command leaves out. */
import { Help } from 'commander';
import type { Command, Option } from 'commander';
import { CONNECTION_GROUP } from '@xylem/client/options/common';

const NOTE =
  'On the server, --profile, --root and --identity-dir make an administrative command use that login instead of the local administrator.';

export function formatConnectionHelp(program: Command): string {
  const help = new Help();
  help.prepareContext({ helpWidth: program.configureOutput().getOutHelpWidth?.() ?? 80 });
  const options = [...new Map(listOptions(program).map((option) => [option.flags, option])).values()];
  const width = Math.max(...options.map(({ flags }) => flags.length));
  const rows = options.map((option) => help.formatItem(option.flags, width, help.optionDescription(option), help));
  return [CONNECTION_GROUP, ...rows, '', help.boxWrap(NOTE, help.helpWidth ?? 80)].join('\n');
}

function listOptions({ options, commands }: Command): readonly Option[] {
  return [
    ...options.filter(({ helpGroupHeading }) => helpGroupHeading === CONNECTION_GROUP),
    ...commands.flatMap(listOptions),
  ];
}
