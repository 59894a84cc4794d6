import { toAsciiJson, truncate } from '@xylem/base';
import { MAX_LINE_CHARACTERS } from './chain.ts';
import { ANY_USER } from './types.ts';
import type { AuditEntry, ChangeSummary } from './types.ts';
import { isVisitorEntry } from './visitors.ts';

const MAX_TEXT_CHARACTERS = 256;
export const MAX_DETAILS = 28;
/** Maximum number of characters of a `change` per line. JSON escaping can double this length. */
const MAX_CHANGE_CHARACTERS = 16_384;
/**
 * Maximum length of a site's and a node's labels combined. They are exempt from the usual truncation, because searches
 * filter on them.
 */
export const MAX_LABELS_CHARACTERS = 8_192;
const LABELS = new RegExp(`^[\\w.:/@+=, -]{0,${MAX_LABELS_CHARACTERS}}$`);
/** The mark of a visitor's line is followed only by the sequence number and the hash. */
const VISITOR_MARK_CHARACTERS = 128;

/** Maximum length, as JSON, of each of an event's `summary`, `diff` and `affected`. */
const MAX_LIST_CHARACTERS = 12_288;
/** Room for the keys of those lists, the notes that they were cut, and the fields of the hash chain. */
const SPARE_CHARACTERS = 512;

export interface AuditWriter {
  readonly service: string;
  readonly instance: string;
}

/**
 * Formats an entry as lines of JSON, without trailing newlines. A long `change` goes into `log.continued` lines before
 * the event, because every release treats a line of more than 64 KiB as damaged.
 */
export function formatAuditLines(atMs: number, writer: AuditWriter, entry: AuditEntry): readonly string[] {
  const line = {
    time: new Date(atMs).toISOString(),
    service: truncateText(writer.service),
    instance: truncateText(writer.instance),
    kind: entry.kind,
    actor: truncateText(entry.actor),
    subject: truncateText(entry.subject),
    outcome: entry.outcome,
    details: truncateDetails(entry.details ?? {}),
    revision: entry.revision,
  };
  const { change } = entry;
  const text = change === undefined ? '' : toAsciiJson(change);
  const words =
    (entry.summary ?? entry.affected) &&
    cutSummary(entry, MAX_LINE_CHARACTERS - toAsciiJson(line).length - MAX_CHANGE_CHARACTERS - SPARE_CHARACTERS);
  // Searches rely on the order of the fields.
  if (text.length <= MAX_CHANGE_CHARACTERS)
    return [toAsciiJson({ ...line, ...words, change, visitor: isVisitorEntry(entry) || undefined })];
  const parts = Array.from({ length: Math.ceil(text.length / MAX_CHANGE_CHARACTERS) }, (_, index) => {
    const changePart = text.slice(index * MAX_CHANGE_CHARACTERS, (index + 1) * MAX_CHANGE_CHARACTERS);
    return toAsciiJson({ ...line, kind: 'log.continued', outcome: 'done', details: {}, changePart });
  });
  return [...parts, toAsciiJson({ ...line, ...words, changeParts: parts.length })];
}

function cutSummary({ summary, diff, affected }: ChangeSummary, room: number): ChangeSummary {
  const countFitting = (list: readonly string[]): number => {
    let left = Math.min(MAX_LIST_CHARACTERS, room / 3);
    const index = list.findIndex((item) => (left -= toAsciiJson([item]).length - 1) < 0);
    return index < 0 ? list.length : index;
  };
  const cut = (list: readonly string[], prefix: string): readonly string[] => {
    const kept = countFitting(list);
    return kept === list.length
      ? list
      : [...list.slice(0, kept), `${prefix}${list.length - kept} more, too many to log`];
  };
  return {
    summary: summary && cut(summary, 'and '),
    diff: diff && cut(diff, ' ... '),
    affected: affected && (countFitting(affected) < affected.length ? [ANY_USER] : affected),
  };
}

/** Whether a chained line records the event of a visitor. */
export function isVisitorLine(text: string): boolean {
  return text.includes(',"visitor":true,"sequence":', text.length - VISITOR_MARK_CHARACTERS);
}

export function truncateDetails(
  details: Readonly<Record<string, string | number | boolean>>,
): Record<string, string | number | boolean> {
  const entries = Object.entries(details).slice(0, MAX_DETAILS);
  return Object.fromEntries(
    entries.map(([key, value]) => [
      truncateText(key),
      typeof value !== 'string' || (key === 'labels' && LABELS.test(value)) ? value : truncateText(value),
    ]),
  );
}

export function truncateText(text: string): string {
  return truncate(text, MAX_TEXT_CHARACTERS);
}

export function isTruncatedText(text: string): boolean {
  return text.length === MAX_TEXT_CHARACTERS + '...'.length && text.endsWith('...');
}
