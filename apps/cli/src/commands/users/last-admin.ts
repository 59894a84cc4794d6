import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import type { Command } from 'commander';
import { withRegistry } from '@xylem/client/admin/admin-client';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { canPrompt, promptYesNo } from '@xylem/client/terminal/prompt';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { adminFlags } from '@xylem/client/options/common';
import { warningLines } from '../../shared/output/warnings.ts';

export const LAST_ADMIN_YES_HELP = 'do not ask for confirmation if no administrator would remain';

/**
 * Warns if a change would leave no administrator. On a terminal without `--yes`, also asks for confirmation and rejects
 * with a CommandError if the user declines. Non-interactive runs only print the warning.
 */
export async function confirmUserChange(
  command: Command,
  change: admin.CheckUserChangeRequest,
  terminal: Terminal,
): Promise<void> {
  const { warnings } = await withRegistry(adminFlags(command), ({ channel, deadlineMs }) =>
    channel.unary(AdminService.checkUserChange, change, deadlineMs),
  );
  terminal.note(warningLines(warnings));
  if (warnings.length === 0 || command.opts<{ yes?: boolean }>().yes === true || !canPrompt()) return;
  if (await promptYesNo('continue?', (text) => terminal.note(text))) return;
  throw new CommandError(STATUS.failed, `cancelled; user ${change.name} is unchanged`);
}
