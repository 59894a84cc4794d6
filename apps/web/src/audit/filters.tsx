import { signal } from '@preact/signals';
import type { Signal } from '@preact/signals';
import { AUDIT_TIME_FORMS, parseAuditTime } from '@xylem/audit/view';
import type { AuditQuery } from './lines.ts';
import './filters.css';

/** Each category is matched as a substring of an event's JSON. */
const CATEGORIES = {
  Everything: '',
  Connections: '"kind":"dial.',
  'Signing in': '"kind":"user.log',
  Refused: '"outcome":"denied"',
  Failed: '"outcome":"failed"',
} as const;

export const auditSearchText = signal('');
const category = signal<keyof typeof CATEGORIES>('Everything');
const user = signal('');
const since = signal('');
const until = signal('');

/** Returns a string that changes whenever a filter does, and is empty if none is set. */
export function auditFilterKey(): string {
  const values = [CATEGORIES[category.value], auditSearchText.value, user.value, since.value, until.value];
  return values.join('\n').trimEnd();
}

/** Builds the query for the current filters. Throws an Error with a message for the user if one is invalid. */
export function readAuditQuery(): AuditQuery {
  const [afterMs, beforeMs] = [readTime('Since', since.value), readTime('Until', until.value)];
  if (beforeMs !== 0n && afterMs >= beforeMs) throw new Error('“Since” must be earlier than “Until”.');
  const words = [CATEGORIES[category.value], ...auditSearchText.value.split(/\s+/)].filter((word) => word !== '');
  return { words, afterMs, beforeMs, user: user.value.trim().replace(/^user\//, '') };
}

function readTime(label: string, text: string): bigint {
  const ms = text.trim() === '' ? 0 : parseAuditTime(text, Date.now());
  if (ms === undefined) throw new Error(`Invalid time in “${label}”. Enter ${AUDIT_TIME_FORMS}.`);
  return BigInt(ms);
}

export function AuditFilters() {
  return (
    <div class="audit-filters">
      <label>
        Show
        <select
          aria-label="Show"
          value={category.value}
          onChange={({ currentTarget }) => (category.value = currentTarget.value as keyof typeof CATEGORIES)}
        >
          {Object.keys(CATEGORIES).map((name) => (
            <option key={name}>{name}</option>
          ))}
        </select>
      </label>
      <TextFilter label="User" example="Anyone" text={user} />
      <TextFilter label="Since" example="7d or 2026-03-01" text={since} />
      <TextFilter label="Until" example="Now" text={until} />
    </div>
  );
}

interface TextFilterProps {
  readonly label: string;
  readonly example: string;
  readonly text: Signal<string>;
}

function TextFilter({ label, example, text }: TextFilterProps) {
  return (
    <label>
      {label}
      <input
        placeholder={example}
        autocapitalize="none"
        autocomplete="off"
        spellcheck={false}
        value={text.value}
        onInput={({ currentTarget }) => (text.value = currentTarget.value)}
      />
    </label>
  );
}
