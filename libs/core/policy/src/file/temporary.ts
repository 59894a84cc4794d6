/** The syntax of the rule keys for temporary access: `until` and `requestable`. */
import { parseDuration, quoteAscii } from '@xylem/base';
import * as z from 'zod';
import { formatAccessDuration, formatExpiry } from '../rules/expiry.ts';
import type { Rule, Subject } from '../rules/types.ts';
import { formatSubject, parseRuleSubject } from './grammar.ts';
import type { PolicyParseResult } from './grammar.ts';

export const REQUESTABLE_KEYS = ['approvers', 'maxDuration'];

const MIN_DURATION_MS = 1_000;
const MAX_DURATION_MS = 365 * 24 * 3_600_000;
const timestamp = z.iso.datetime({ offset: true });

/** Replaces a date without a time by the last second of that day in UTC. Other text is unchanged. */
function expandPlainDate(text: string): string {
  return /^\d{4}-\d\d-\d\d$/.test(text) ? `${text}T23:59:59Z` : text;
}

/** Parses a date or an RFC 3339 time to Unix milliseconds. In a time, the seconds are optional, but the zone is not. */
export function parseUntil(text: string): PolicyParseResult<number> {
  const full = expandPlainDate(text)
    .toUpperCase()
    .replace(
      /^([\d-]{10})[T ](\d\d:\d\d)(:\d\d(?:\.\d+)?)? ?/,
      (_, date, time, rest = ':00') => `${date}T${time}${rest}`,
    );
  const value = timestamp.safeParse(full).success ? Date.parse(full) : Number.NaN;
  if (value > 0 && new Date(value).getUTCFullYear() <= 9_999) return { ok: true, value };
  const why = `invalid time ${quoteAscii(text)}; write a date, as in 2030-01-31, or a date, a time and a time zone, as in 2030-01-31T18:00+01:00`;
  return { ok: false, why };
}

export function parseMaxDuration(text: string): PolicyParseResult<number> {
  const value = parseDuration(text) ?? 0;
  if (value >= MIN_DURATION_MS && value <= MAX_DURATION_MS && value % 1_000 === 0) return { ok: true, value };
  return { ok: false, why: `invalid duration ${quoteAscii(text)}; use 1s to 365d, such as 30m or 4h` };
}

export function parseApprover(text: string): PolicyParseResult<Subject> {
  const parsed = parseRuleSubject(text);
  if (!parsed.ok) return parsed;
  if (parsed.value !== undefined) return { ok: true, value: parsed.value };
  return { ok: false, why: 'anonymous cannot approve requests; list users and groups' };
}

/** Returns a rule's `until` and `requestable` keys in canonical form. */
export function formatTemporaryKeys({ untilMs, requestable }: Pick<Rule, 'untilMs' | 'requestable'>): object {
  return {
    ...(untilMs !== undefined && { until: formatExpiry(untilMs) }),
    ...(requestable && {
      requestable: {
        approvers: [...new Set(requestable.approvers.map(formatSubject))].sort(),
        maxDuration: formatAccessDuration(requestable.maxDurationMs),
      },
    }),
  };
}
