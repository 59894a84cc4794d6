import { isName, normalizeUserName, parseTarget, suggest } from '@xylem/base';
import { invalidError } from '@xylem/operations/errors';
import { parseLabelSelector } from '@xylem/policy/labels';
import type { Period, ReportFilter } from '@xylem/policy/report';
import type { admin } from '@xylem/wire/admin';
import * as z from 'zod';
import { rejectInvalidLabels } from '../../machines/joining/token-labels.ts';

export interface ReportInput extends ReportFilter {
  readonly user: string | undefined;
  /** Undefined for a report of current access. */
  readonly period: Period | undefined;
  readonly isMoment: boolean;
}

const timestamp = z.iso.datetime({ offset: true });
/** A requested time may be this far in the future, to allow for a client whose clock runs fast. */
const CLOCK_TOLERANCE_MS = 60_000;

/** Throws a RegistryRequestError for invalid input. A period ends at `nowMs` at the latest. */
export function readReportInput(request: admin.GetAccessReportRequest, nowMs: number): ReportInput {
  const user = request.user === '' ? undefined : normalizeUserName(request.user.replace(/^user[/:]/, ''));
  if (user === undefined && request.user !== '') throw invalidError('invalid user name', suggest('see-users'));
  const labels = rejectInvalidLabels(() => parseLabelSelector(request.labels));
  return {
    user,
    labels,
    ...readTarget(request.target),
    period: readPeriod(request, nowMs),
    isMoment: request.since === '',
  };
}

function readTarget(text: string): ReportFilter {
  if (text === '') return {};
  if (isName(text.toLowerCase())) return { leaf: text.toLowerCase() };
  const parsed = parseTarget(text, 'optional');
  if (!parsed.ok) throw invalidError(parsed.problem, 'a site name alone selects all of its nodes');
  const { leaf, node, port } = parsed.target;
  return { leaf, node, port: port === 0 ? undefined : port };
}

function readPeriod({ at, since, until }: admin.GetAccessReportRequest, nowMs: number): Period | undefined {
  if (at !== '' && (since !== '' || until !== ''))
    throw invalidError('"at" cannot be combined with "since" or "until"', 'specify either a time or a period');
  if (since === '' && until !== '') throw invalidError('the period has an end but no start', 'also specify "since"');
  if (at === '' && since === '') return undefined;
  const fromMs = at === '' ? readTime('since', since) : readTime('at', at);
  if (fromMs > nowMs + CLOCK_TOLERANCE_MS)
    throw invalidError(`${at || since} is in the future`, 'choose an earlier time');
  const untilMs = at === '' ? (until === '' ? Infinity : readTime('until', until)) : fromMs + 1;
  if (untilMs <= fromMs)
    throw invalidError(
      `the period ends at ${until}, which is not after its start`,
      'choose an end that is later than the start',
    );
  return { fromMs: Math.min(fromMs, nowMs), untilMs: Math.min(untilMs, nowMs + 1) };
}

function readTime(field: string, text: string): number {
  if (timestamp.safeParse(text).success) return Date.parse(text);
  throw invalidError(`invalid time in "${field}"`, 'write a time such as 2026-03-01T14:30:00Z');
}
