import { isCiJob } from '../profiles/config.ts';
import { canPrompt, isBackgroundJob } from '../terminal/prompt.ts';

/**
 * Reports whether a command that scripts run without `--yes` may ask a question.
 *
 * @param readsInput Whether the command has a file piped to it. The question can then still use the terminal.
 */
export function seemsInteractive(readsInput = false): boolean {
  return !isCiJob() && (process.stdin.isTTY || readsInput) && canPrompt() && !isBackgroundJob();
}
