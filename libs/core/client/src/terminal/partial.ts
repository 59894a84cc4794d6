/**
 * The outcome of a command that gave only a part of its answer, or whose change is not enforced everywhere yet. Such a
 * command runs to its end and prints what it has. It then fails, unless its caller accepts a part.
 */
import type { Command } from 'commander';
import { variable } from './config.ts';
import { CommandError, STATUS } from './exit.ts';

export const PARTIAL_OPTION = [
  '--allow-partial',
  'exit with status 0 even if the answer is incomplete (default: XYLEM_ALLOW_PARTIAL)',
] as const;

let partial: { readonly summary: string; readonly status: number } | undefined;

/** Makes the running command fail at its end. The caller prints what is missing. The first call decides the status. */
export function markPartial(summary = 'the answer is incomplete', status: number = STATUS.unavailable): void {
  partial ??= { summary, status };
}

/** Throws a CommandError if `markPartial` was called since the last call, and `command` does not accept a part. */
export function failIfPartial(command?: Command): void {
  const found = partial;
  partial = undefined;
  if (found === undefined) return;
  const { allowPartial, requireComplete } =
    command?.optsWithGlobals<{ allowPartial?: true; requireComplete?: true }>() ?? {};
  if (requireComplete) throw new CommandError(found.status, found.summary);
  if (allowPartial ?? ['1', 'true'].includes(variable('XYLEM_ALLOW_PARTIAL') ?? '')) return;
  throw new CommandError(found.status, `${found.summary} (with --allow-partial, the exit status is 0)`);
}
