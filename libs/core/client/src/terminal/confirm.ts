import { CommandError, STATUS } from './exit.ts';
import { canPrompt, promptYesNo } from './prompt.ts';
import type { Terminal } from './terminal.ts';

/** Asks before a destructive change. Rejects with a CommandError unless the user agrees or `--yes` was given. */
export async function confirmOrCancel(question: string, yes: boolean | undefined, terminal: Terminal): Promise<void> {
  if (yes === true) return;
  if (!canPrompt())
    throw new CommandError(STATUS.usage, 'cannot ask for confirmation without a terminal; add --yes to proceed');
  if (await promptYesNo(question, (text) => terminal.note(text))) return;
  throw new CommandError(STATUS.failed, 'cancelled; nothing was changed');
}
