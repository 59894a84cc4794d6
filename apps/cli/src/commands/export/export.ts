import { escapeUnprintable } from '@xylem/base';
import { ResourceService } from '@xylem/wire/admin';
import type { Command } from 'commander';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { withAdminOptions } from '@xylem/client/options/common';
import { isExportPartial } from '@xylem/client/profiles/config';
import { writeResourceFiles } from '../../shared/resources/files.ts';
import { formatLines } from '../../shared/resources/format-plan.ts';
import { EXAMPLE, call, printWarnings } from '../../shared/resources/plan.ts';

interface ExportFlags {
  readonly out?: string;
  readonly owner?: string;
  readonly partial?: boolean;
}
/** Terminal control and bidirectional override characters. */
const ACTING = /[^\P{Cc}\n\t]|[\u2028\u2029\u202a-\u202e\u2066-\u2069]/gu;

export function addExportCommand(program: Command, terminal: Terminal): void {
  withAdminOptions(program.command('export'))
    .description('print the policy, users and other resources as YAML for xylem apply, without secrets')
    .option('--out <directory>', 'write one file for each kind into a new or empty directory')
    .option('--owner <name>', 'export only the resources of this owner')
    .option(
      '--partial',
      'omit the Deployment document; the files can then be applied to any deployment, and xylem apply removes resources that are not in the files only with --prune (default: XYLEM_EXPORT_PARTIAL)',
    )
    .addHelpText('after', EXAMPLE)
    .action(async ({ out, owner = '', partial = isExportPartial() }: ExportFlags, self: Command) => {
      const { files, warnings } = await call(self, ({ channel, deadlineMs }) =>
        channel.unary(ResourceService.exportResources, { owner, declareDeployment: !partial }, deadlineMs),
      );
      printWarnings(terminal, warnings);
      if (files.length === 0) terminal.note('there are no resources to export\n');
      else if (out === undefined) terminal.out(escapeForTerminal(files.map(({ text }) => text).join('')));
      else {
        writeResourceFiles(out, files);
        terminal.out(formatLines([`wrote ${files.map(({ path }) => path).join(', ')} to ${out}`]));
      }
    });
}

/** Escapes control characters only on a terminal, so that redirected output is unmodified. */
function escapeForTerminal(text: string): string {
  return process.stdout.isTTY ? text.replaceAll(ACTING, escapeUnprintable) : text;
}
