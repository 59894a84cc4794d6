import { toAsciiJson, truncate } from '@xylem/base';
import type { AuditEntry } from './types.ts';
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
  if (text.length <= MAX_CHANGE_CHARACTERS)
    return [toAsciiJson({ ...line, change, visitor: isVisitorEntry(entry) || undefined })];
  const parts = Array.from({ length: Math.ceil(text.length / MAX_CHANGE_CHARACTERS) }, (_, index) => {
    const changePart = text.slice(index * MAX_CHANGE_CHARACTERS, (index + 1) * MAX_CHANGE_CHARACTERS);
    return toAsciiJson({ ...line, kind: 'log.continued', outcome: 'done', details: {}, changePart });
  });
  return [...parts, toAsciiJson({ ...line, changeParts: parts.length })];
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
