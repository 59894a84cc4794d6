import type { admin } from '@xylem/wire/admin';
import { AUDIT_TIME_FORMS, parseAuditTime, parsePeriodEnd } from '../filter.ts';

type ReportTimes = Pick<admin.GetAccessReportRequest, 'at' | 'since' | 'until'>;

export class ReportTimeError extends Error {}

const PRESENT: ReportTimes = { at: '', since: '', until: '' };

/**
 * Converts user-entered times to the time fields of a report request. A date in `at` selects that whole day, in the
 * local time zone, and so does the same date in `since` and `until`. Throws a ReportTimeError.
 *
 * @param includesLastDay Whether a date in `until` always belongs to the period.
 */
export function readReportTimes(typed: Partial<ReportTimes>, nowMs: number, includesLastDay = false): ReportTimes {
  const read = (text: string | undefined, parse = parseAuditTime): string => {
    if (text === undefined) return '';
    const date = new Date(parse(text, nowMs) ?? Number.NaN);
    if (!Number.isNaN(date.getTime())) return date.toISOString();
    throw new ReportTimeError(`invalid time ${JSON.stringify(text)}; write ${AUDIT_TIME_FORMS}`);
  };
  const { at, since, until } = typed;
  if (at === undefined) {
    if (since === undefined && until !== undefined)
      throw new ReportTimeError('the period has an end but no start; give its start as well');
    const isInclusive = includesLastDay || read(since) === read(until);
    return { at: '', since: read(since), until: read(until, isInclusive ? parsePeriodEnd : parseAuditTime) };
  }
  if (since !== undefined || until !== undefined)
    throw new ReportTimeError('a day or moment cannot be combined with a period; give only one of them');
  // Send no time for "now", so that the registry uses its own clock.
  if (at.trim().toLowerCase() === 'now') return PRESENT;
  const [start, end] = [read(at), read(at, parsePeriodEnd)];
  return start === end ? { ...PRESENT, at: start } : { at: '', since: start, until: end };
}
