import type { AuditEntry } from './types.ts';

const MAX_TEXT_CHARACTERS = 256;
const MAX_DETAILS = 24;

/** Identifies the process that writes the log. */
export interface AuditWriter {
  readonly service: string;
  readonly instance: string;
}

/** Formats an entry as one line of JSON, without a trailing newline. */
export function formatAuditLine(atMs: number, writer: AuditWriter, entry: AuditEntry): string {
  return asciiJson({
    time: new Date(atMs).toISOString(),
    service: truncate(writer.service),
    instance: truncate(writer.instance),
    kind: entry.kind,
    actor: truncate(entry.actor),
    subject: truncate(entry.subject),
    outcome: entry.outcome,
    details: truncateDetails(entry.details ?? {}),
  });
}

function truncateDetails(
  details: Readonly<Record<string, string | number | boolean>>,
): Record<string, string | number | boolean> {
  const entries = Object.entries(details).slice(0, MAX_DETAILS);
  return Object.fromEntries(
    entries.map(([key, value]) => [truncate(key), typeof value === 'string' ? truncate(value) : value]),
  );
}

function truncate(text: string): string {
  return text.length > MAX_TEXT_CHARACTERS ? `${text.slice(0, MAX_TEXT_CHARACTERS)}...` : text;
}

/** Serializes to JSON in printable ASCII, so that untrusted names cannot inject terminal escape sequences. */
function asciiJson(value: unknown): string {
  return JSON.stringify(value).replace(
    /[^\x20-\x7e]/g,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}
