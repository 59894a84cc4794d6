import type { Signal } from '@preact/signals';
import { AUDIT_TIME_FORMS, parseAuditTime } from '@xylem/audit/view';
import { useLayoutEffect } from 'preact/hooks';
import { path, queryString, replaceQueryString } from '../route.ts';
import { Field } from './field.tsx';
import './page.css';

/** A list's filter values, keyed by URL query parameter. */
type Filters = Readonly<Record<string, Signal<string>>>;
type Period = Readonly<Record<'since' | 'until', Signal<string>>>;

/** Returns the filters as a query string, which is empty if none is set. */
export function formatFilters(filters: Filters): string {
  const given = Object.entries(filters).flatMap(([name, { value }]) => (value === '' ? [] : [[name, value]]));
  return given.length === 0 ? '' : `?${new URLSearchParams(given).toString()}`;
}

/** Keeps the filters and the URL in sync while the calling screen is shown, so that a search can be shared as a link. */
export function useFiltersInUrl(filters: Filters): void {
  const shown = path.value;
  useLayoutEffect(() => {
    return queryString.subscribe(() => {
      if (location.pathname !== shown) return;
      const given = new URLSearchParams(location.search);
      for (const [name, filter] of Object.entries(filters)) filter.value = given.get(name) ?? '';
    });
  }, [shown]);
  useLayoutEffect(() => replaceQueryString(formatFilters(filters)), [formatFilters(filters)]);
}

/** Parses the period to Unix milliseconds, with 0 for an empty field. Throws a user-facing Error if it is invalid. */
export function readPeriod({ since, until }: Period): { readonly sinceMs: number; readonly untilMs: number } {
  const [sinceMs, untilMs] = [readTime('Since', since.value), readTime('Until', until.value)];
  if (untilMs !== 0 && sinceMs >= untilMs) throw new Error('“Since” must be earlier than “Until”.');
  return { sinceMs, untilMs };
}

function readTime(label: string, text: string): number {
  const ms = text.trim() === '' ? 0 : parseAuditTime(text, Date.now());
  if (ms === undefined) throw new Error(`Invalid time in “${label}”. Enter ${AUDIT_TIME_FORMS}.`);
  return ms;
}

export function PeriodFilters({ since, until }: Period) {
  return (
    <>
      <TextFilter label="Since" example="7d, 2026-03-01" filter={since} />
      <TextFilter label="Until" example="1d, 2026-03-01" filter={until} />
    </>
  );
}

interface FilterProps {
  readonly label: string;
  readonly filter: Signal<string>;
}

export function TextFilter({ filter, ...rest }: FilterProps & { readonly example?: string }) {
  return <Field {...rest} placeholder="Any" value={filter.value} onType={(typed) => (filter.value = typed)} />;
}

export function ChoiceFilter({ label, filter, choices }: FilterProps & { readonly choices: readonly string[] }) {
  return (
    <label>
      {label}
      <select
        aria-label={label}
        value={choices.includes(filter.value) ? filter.value : ''}
        onChange={({ currentTarget }) => (filter.value = currentTarget.value)}
      >
        <option value="">Everything</option>
        {choices.map((name) => (
          <option key={name}>{name}</option>
        ))}
      </select>
    </label>
  );
}
