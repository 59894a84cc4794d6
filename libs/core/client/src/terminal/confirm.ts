import { CommandError, STATUS } from './exit.ts';
import { UNATTENDED_SECONDS, canPrompt, promptYesNo, promptYesNoIfAttended } from './prompt.ts';
import type { Terminal } from './terminal.ts';

/** Asks before a destructive change. Rejects with a CommandError unless the user agrees or `--yes` was given. */
export async function confirmOrCancel(question: string, yes: boolean | undefined, terminal: Terminal): Promise<void> {
  if (yes === true) return;
  if (!canPrompt())
    throw new CommandError(STATUS.usage, 'cannot ask for confirmation without a terminal; add --yes to proceed');
  if (await promptYesNo(question, (text) => terminal.note(text))) return;
  throw new CommandError(STATUS.failed, 'cancelled; nothing was changed');
}

/** Like `confirmOrCancel`, for a terminal at which nobody may sit. Silence means no. */
export async function confirmInTime(question: string, terminal: Terminal): Promise<void> {
  const isConfirmed = await promptYesNoIfAttended(question, (text) => terminal.note(text));
  if (isConfirmed === true) return;
  const silence = `no answer within ${UNATTENDED_SECONDS} s, so nothing was changed; in a script, add --yes`;
  throw new CommandError(STATUS.failed, isConfirmed === false ? 'cancelled; nothing was changed' : silence);
}
