/** Reads the options that searches of the audit log and of recordings share. Each function throws a CommandError. */
import { AUDIT_TIME_FORMS, parseAuditTime, parsePeriodEnd } from '@xylem/audit/view';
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

/**
 * Returns Unix milliseconds, with 0 for an absent option. `--until` is exclusive, but the same date in both options
 * selects that day.
 */
export function readPeriodOptions({ since, until }: { readonly since?: string; readonly until?: string }): {
  readonly sinceMs: number;
  readonly untilMs: number;
} {
  const nowMs = Date.now();
  const [sinceMs, endMs] = [readTimeOption('--since', since, nowMs), readTimeOption('--until', until, nowMs)];
  const untilMs = sinceMs === endMs ? readTimeOption('--until', until, nowMs, parsePeriodEnd) : endMs;
  if (untilMs === 0 || sinceMs < untilMs) return { sinceMs, untilMs };
  throw new CommandError(
    STATUS.usage,
    `--since ${since} is not before --until ${until}; swap them or widen the period`,
  );
}

function readTimeOption(flag: string, text: string | undefined, nowMs: number, parse = parseAuditTime): number {
  const ms = text === undefined ? 0 : parse(text, nowMs);
  if (ms !== undefined) return ms;
  throw new CommandError(STATUS.usage, `invalid ${flag} ${JSON.stringify(text)}; write ${AUDIT_TIME_FORMS}`);
}

/** Returns Infinity for `--limit 0`. */
export function readLimitOption(text: string | undefined, defaultLimit: number): number {
  if (text === undefined) return defaultLimit;
  if (/^\d+$/.test(text)) return Number(text) || Infinity;
  throw new CommandError(STATUS.usage, `invalid --limit ${JSON.stringify(text)}; write a whole number, or 0 for all`);
}
