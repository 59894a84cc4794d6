import type { AuditEntry } from './types.ts';

const MAX_TEXT_CHARACTERS = 256;
const MAX_DETAILS = 12;

/** Identifies the process that writes the log. */
export interface AuditWriter {
  readonly service: string;
  readonly instance: string;
}

/** Formats an entry as one line of JSON, without a trailing newline. */
export function auditLine(atMs: number, writer: AuditWriter, entry: AuditEntry): string {
  return asciiJson({
    time: new Date(atMs).toISOString(),
    service: cut(writer.service),
    instance: cut(writer.instance),
    kind: entry.kind,
    actor: cut(entry.actor),
    subject: cut(entry.subject),
    outcome: entry.outcome,
    details: bounded(entry.details ?? {}),
  });
}

function bounded(
  details: Readonly<Record<string, string | number | boolean>>,
): Record<string, string | number | boolean> {
  const entries = Object.entries(details).slice(0, MAX_DETAILS);
  return Object.fromEntries(entries.map(([key, value]) => [cut(key), typeof value === 'string' ? cut(value) : value]));
}

function cut(text: string): string {
  return text.length > MAX_TEXT_CHARACTERS ? `${text.slice(0, MAX_TEXT_CHARACTERS)}...` : text;
}

/** Serializes to JSON in printable ASCII, so that untrusted names cannot inject terminal escape sequences. */
function asciiJson(value: unknown): string {
  return JSON.stringify(value).replace(
    /[^\x20-\x7e]/g,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}
