/** Reads the options that searches of the audit log and of recordings share. Each function throws a CommandError. */
import { AUDIT_TIME_FORMS, parseAuditTime } from '@xylem/audit/view';
import { CommandError, STATUS } from '../terminal/exit.ts';
import type { Terminal } from '../terminal/terminal.ts';

const SCREEN_ROWS = 100;

/** Returns how many rows to print if the user has set no limit. Only text on a terminal is shortened. */
export function chooseDefaultLimit(
  { json, csv }: { readonly json?: boolean; readonly csv?: boolean },
  { rows }: Pick<Terminal, 'rows'>,
): number {
  return json === true || csv === true || rows === undefined ? Infinity : SCREEN_ROWS;
}

/** Returns Unix milliseconds, or 0 if the option is absent. */
export function readTimeOption(flag: string, text: string | undefined, nowMs: number): number {
  const ms = text === undefined ? 0 : parseAuditTime(text, nowMs);
  if (ms !== undefined) return ms;
  throw new CommandError(STATUS.usage, `invalid ${flag} ${JSON.stringify(text)}; write ${AUDIT_TIME_FORMS}`);
}

/** Returns Infinity for `--limit 0`. */
export function readLimitOption(text: string | undefined, defaultLimit: number): number {
  if (text === undefined) return defaultLimit;
  if (/^\d+$/.test(text)) return Number(text) || Infinity;
  throw new CommandError(STATUS.usage, `invalid --limit ${JSON.stringify(text)}; write a whole number, or 0 for all`);
}
