import { parseDuration } from '@xylem/base';
import { matchesLabelSelector, parseLabelSelector } from '@xylem/policy/labels';
import type { LabelSelector } from '@xylem/policy/labels';
import type { access } from '@xylem/wire/access';
import { CHANGE_PATTERN, isChange } from './changes.ts';
import { ANY_USER } from './types.ts';
import { describeAuditEvent, formatAuditSentence, isDeliveredLate, isInWording } from './wording.ts';
import type { AuditLine } from './wording.ts';

export type AuditQuery = Omit<access.SearchAuditRequest, 'enough'>;

/** Warning shown when a search by label encounters connections that were logged without labels. */
export const UNLABELLED_EVENTS =
  'some connections were logged without labels, so a search by label does not find those';

/** The accepted forms of a time, for help texts and errors. */
export const AUDIT_TIME_FORMS = 'a duration such as 2h or 7d, or a time such as 2026-03-01 or 2026-03-01T14:30Z';

const ABSOLUTE_TIME = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d(?::\d\d(?:\.\d+)?)?) ?(Z|UTC|[+-]\d\d:?\d\d)?)?$/;
/** The earliest lines start with their sequence number. */
const LINE_TIME = /^\{(?:"sequence":\d+,)?"time":"([^"]{24})"/;
/** These patterns cannot match text inside a JSON value, because quotation marks are escaped there. */
const SESSION_EVENT = /"kind":"(?:dial\.allowed",.*"outcome":"done"|dial\.closed"|recording\.started")/;
const ID_DETAIL = /"(?:session|connection)":"([^"]+)"/g;
const REQUEST_DETAIL = /"(?:requests?|extends)":"([^"]+)"/g;
const LABELS_DETAIL = /"labels":"([^"]*)"/;
const DURATION_DETAIL = /"durationMs":(\d+)/;
/** Text that JSON does not escape, and that a description cannot assemble from several fields. */
const LITERAL = /^[\w.:@-]{1,256}(?<!:)$/;
const ANY_USER_JSON = `"${ANY_USER}"`;
const WHOLE_DAY = /^(?:\d{4}-\d\d-\d\d|today|yesterday)$/i;
const DAYS_AGO: ReadonlyMap<string, number> = new Map([
  ['TODAY', 0],
  ['YESTERDAY', 1],
]);

/**
 * Parses a time into Unix milliseconds. Accepts a duration (counted back from `nowMs`), an ISO 8601 date or time,
 * `now`, `today` and `yesterday`, and returns undefined for anything else. A time without a zone is local, and a date
 * means the start of that day.
 */
export function parseAuditTime(input: string, nowMs: number): number | undefined {
  const text = input.trim().toUpperCase();
  const now = new Date(nowMs);
  const daysAgo = DAYS_AGO.get(text);
  if (daysAgo !== undefined) return new Date(now.getFullYear(), now.getMonth(), now.getDate() - daysAgo).getTime();
  const agoMs = text === 'NOW' ? 0 : parseDuration(text.replace(/^-| AGO$/, ''));
  // The result is at least 1, because 0 means "no limit" in a request.
  if (agoMs !== undefined) return Math.max(1, nowMs - agoMs);
  const [, date, time = '00:00', zone = ''] = ABSOLUTE_TIME.exec(text) ?? [];
  // Reject invalid dates. `Date` would silently turn 30 February into a day in March.
  if (date === undefined || new Date(date).getUTCDate() !== Number(date.slice(-2))) return undefined;
  const ms = Date.parse(`${date}T${time}${zone.replace('UTC', 'Z').replace(/(\d\d)(\d\d)$/, '$1:$2')}`);
  return Number.isNaN(ms) ? undefined : Math.max(1, ms);
}

/** Like `parseAuditTime`, but a date, `today` and `yesterday` mean the end of that day. */
export function parsePeriodEnd(input: string, nowMs: number): number | undefined {
  const ms = parseAuditTime(input, nowMs);
  if (ms === undefined || !WHOLE_DAY.test(input.trim())) return ms;
  const day = new Date(ms);
  return new Date(day.getFullYear(), day.getMonth(), day.getDate() + 1).getTime();
}

/** Returns the timestamp of an audit line, or NaN if the text is not an audit line. */
export function auditLineTime(text: string): number {
  return Date.parse(LINE_TIME.exec(text)?.[1] ?? '');
}

/** Parses an audit line. A damaged line becomes a `log.unreadable` event that contains the raw text. */
export function parseAuditLine(text: string): AuditLine {
  try {
    const line = JSON.parse(text) as Partial<AuditLine>;
    const { time, service, instance, kind, actor, subject, outcome } = line;
    const lists = [line.summary, line.diff, line.affected].map((list) => list ?? []);
    if (lists.every(isTextList) && isTextList([time, service, instance, kind, actor, subject, outcome]))
      return { ...(line as AuditLine), details: line.details ?? {} };
  } catch {
    // A crash can leave a partial line.
  }
  const time = new Date(auditLineTime(text) || 0).toISOString();
  const unknown = { service: '', instance: '', actor: '', subject: '' };
  return { time, ...unknown, kind: 'log.unreadable', outcome: 'failed', details: { text } };
}

function isTextList(list: unknown): boolean {
  return Array.isArray(list) && list.every((item) => typeof item === 'string');
}

/**
 * Returns a predicate that tests whether a line matches a search request. Each search word may occur in the line's JSON
 * or in its description. Throws a LabelError if the selector is invalid.
 *
 * @param onUnlabelled Called for each connection that might have matched if its labels were on record.
 */
export function createAuditMatcher(request: AuditQuery, onUnlabelled?: () => void): (text: string) => boolean {
  const matchesText = createTextMatcher(request);
  const ids = new Set(request.ids ? request.ids.split(',') : []);
  const selector = request.labels ? parseLabelSelector([request.labels]) : undefined;
  const startedBeforeMs = Number(request.startedBeforeMs ?? 0n) || Infinity;
  return (text) => {
    if (text.includes('"kind":"log.continued"')) return false;
    if (request.changesOnly === true && !isChange(text)) return false;
    if (request.sessionsOnly === true && !SESSION_EVENT.test(text)) return false;
    if (ids.size > 0 && ![...text.matchAll(ID_DETAIL)].some(([, id = '']) => ids.has(id) || matchesId(id, request.ids)))
      return false;
    if (request.request && !listRequests(text).some((id) => matchesId(id, request.request))) return false;
    if (startedBeforeMs < Infinity && findStartMs(text) >= startedBeforeMs) return false;
    if (request.occurredAfterMs !== undefined && !isLateFor(text, request.occurredAfterMs, request.afterMs))
      return false;
    if (!matchesText(text)) return false;
    if (selector === undefined) return true;
    // Skip the label filter for recordings: the labels may have changed since the recording's session began.
    if (request.sessionsOnly === true && text.includes('"kind":"recording.started"')) return true;
    const labels = LABELS_DETAIL.exec(text)?.[1];
    if (labels === undefined && text.includes('"kind":"dial.allowed"')) onUnlabelled?.();
    const pairs = labels?.split(',').map((pair) => pair.split(/=(.*)/, 2) as [string, string]);
    // A host with several nodes may have several values for a key.
    const meets = (requirement: LabelSelector[number]): boolean => {
      const own = pairs?.filter(([key]) => key === requirement.key) ?? [];
      const sets = own.length === 0 ? [{}] : own.map((pair) => Object.fromEntries([pair]));
      return sets.some((set) => matchesLabelSelector([requirement], set));
    };
    return pairs !== undefined && selector.every(meets);
  };
}

/** Matches an ID exactly, or by a prefix of at least four characters. */
function matchesId(id: string, wanted = ''): boolean {
  return wanted.length < 4 ? id === wanted : id.startsWith(wanted);
}

/** Returns the IDs of the access requests that a line mentions, including the originals of extended requests. */
function listRequests(text: string): readonly string[] {
  return [...text.matchAll(REQUEST_DETAIL)].flatMap(([, ids = '']) => ids.split(','));
}

/** Returns when the session of a connection event began, or NaN if the event does not say. */
function findStartMs(text: string): number {
  if (!text.includes('"kind":"dial.') || !text.includes('"session":') || text.includes('"resumed":true')) return NaN;
  return auditLineTime(text) - Number(DURATION_DETAIL.exec(text)?.[1] ?? 0);
}

/** Whether an agent delivered the event late, and the event occurred in the given period. */
function isLateFor(text: string, fromMs: bigint, untilMs: bigint): boolean {
  const line = parseAuditLine(text);
  const occurredMs = Date.parse(String(line.details['occurredAt']));
  return isDeliveredLate(line) && occurredMs >= fromMs && occurredMs < untilMs;
}

/**
 * Returns a global pattern that occurs in every line that matches a request, if the request implies one. Looking for it
 * is much faster than testing each line.
 */
export function findRequiredText(query: AuditQuery): RegExp | undefined {
  const { user, words, request, ids, occurredAfterMs, changesOnly } = query;
  if (changesOnly === true) return new RegExp(CHANGE_PATTERN, 'g');
  const choices = [
    occurredAfterMs === undefined ? [] : ['occurredAt'],
    ids?.split(',') ?? [],
    [request ?? ''],
    [user],
    ...words.filter((word) => !isInWording(word)).map((word) => [word]),
  ];
  const texts = choices.find((each) => each.length > 0 && each.every((text) => LITERAL.test(text)));
  if (texts === undefined) return undefined;
  const all = texts.includes(user) ? [...texts, ANY_USER_JSON] : texts;
  return new RegExp(all.join('|').replaceAll(/[.*]/g, '\\$&'), 'gi');
}

function createTextMatcher(request: AuditQuery): (text: string) => boolean {
  const words = request.words.map((word) => word.toLowerCase());
  const afterMs = Number(request.afterMs);
  const beforeMs = request.beforeMs === 0n ? Infinity : Number(request.beforeMs);
  const user = request.user.toLowerCase();
  return (text) => {
    const atMs = auditLineTime(text);
    if (!(atMs >= afterMs && atMs < beforeMs)) return false;
    const json = selectSearchedJson(text).toLowerCase();
    const mayInvolve = json.includes(user) || json.includes(ANY_USER_JSON);
    if (user !== '' && !(mayInvolve && involvesUser(parseAuditLine(text), user))) return false;
    const missing = words.filter((word) => !json.includes(word));
    if (missing.length === 0) return true;
    const line = parseAuditLine(text);
    // Search the decoded values only if the JSON contains escapes. Otherwise, the raw JSON already contains the same
    // text.
    const values = text.includes('\\') ? [...Object.values(line.details), ...(line.diff ?? [])] : [];
    const inCsv = line.kind === 'user.put' ? describeAuditEvent(line, { namesEffect: false }) : [];
    const shown = [formatAuditSentence(line), ...inCsv, ...values].join(' ').toLowerCase();
    return missing.every((word) => shown.includes(word));
  };
}

/**
 * Leaves out the end of a line, which no list shows: the hash, and the `change` if a summary puts it into words. The
 * `change` of a policy is its whole text, so every version would match every name in it.
 */
function selectSearchedJson(text: string): string {
  const summary = text.indexOf(',"summary":[');
  const change = summary < 0 ? -1 : text.indexOf(',"change":', summary);
  const end = change < 0 ? text.lastIndexOf(',"chain":"') : change;
  return end < 0 ? text : text.slice(0, end);
}

function involvesUser({ actor, subject, details, affected = [] }: AuditLine, user: string): boolean {
  const names = ['user', 'of', 'requester'].flatMap((key) =>
    details[key] === undefined ? [] : `user/${details[key]}`,
  );
  const isUser = (name: string): boolean => name.toLowerCase() === `user/${user}`;
  return affected.includes(ANY_USER) || [actor, subject, ...names, ...affected].some(isUser);
}

/**
 * Returns a key for deduplicating an event that an agent reported, or undefined for any other line. The key includes
 * the content, so that an agent cannot hide an event by reusing an event ID.
 */
export function identifyAgentEvent(text: string): string | undefined {
  if (!text.includes('"eventId":')) return undefined;
  const { kind, actor, subject, outcome, details } = parseAuditLine(text);
  const { labels: _labels, ...reported } = details;
  return details['reportedBy'] === undefined ? undefined : JSON.stringify([kind, actor, subject, outcome, reported]);
}

/** Returns a predicate that filters out duplicates of agent events, also across pages. */
export function createCopyFilter(): (text: string) => boolean {
  const seen = new Set<string>();
  return (text) => {
    const key = identifyAgentEvent(text);
    return key === undefined || seen.size < seen.add(key).size;
  };
}
