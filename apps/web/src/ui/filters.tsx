import { signal } from '@preact/signals';
import type { Signal } from '@preact/signals';
import { AUDIT_TIME_FORMS, parseAuditTime, parsePeriodEnd } from '@xylem/audit/view';
import { useEffect, useLayoutEffect, useMemo } from 'preact/hooks';
import { queryString, replaceQueryString } from '../route.ts';
import { Field } from './field.tsx';
import './page.css';

/** The fields of a list's filters, keyed by URL query parameter. */
export type FilterFields<Name extends string> = Readonly<Record<Name, Signal<string>>>;

const TYPING_MS = 250;

/**
 * Keeps a screen's filters in its URL, so that a search can be shared as a link. `typed` is the query string of what the
 * fields hold, and `applied` follows it when the user pauses.
 */
export function useFilters<Name extends string>(names: readonly Name[]) {
  const shown = useMemo(() => location.pathname, []);
  const read = (name: Name): string => new URLSearchParams(queryString.value).get(name) ?? '';
  const format = (get: typeof read): string => {
    const given = names.filter((name) => get(name) !== '').map((name) => [name, get(name)]);
    return given.length === 0 ? '' : `?${new URLSearchParams(given).toString()}`;
  };
  const fields = useMemo(
    () => Object.fromEntries(names.map((name) => [name, signal(read(name))])),
    [],
  ) as FilterFields<Name>;
  const [typed, applied] = [format((name) => fields[name].value), format(read)];
  useLayoutEffect(() => {
    for (const name of names) fields[name].value = read(name);
  }, [applied]);
  useLayoutEffect(() => {
    const timer = setTimeout(() => location.pathname === shown && replaceQueryString(typed), TYPING_MS);
    return () => clearTimeout(timer);
  }, [typed]);
  return { fields, typed, applied };
}

/** Returns a signal that aborts when the filters change or their screen is left. */
export function useSuperseded(filters: string): AbortSignal {
  const controller = useMemo(() => new AbortController(), [filters]);
  useEffect(() => () => controller.abort(), [controller]);
  return controller.signal;
}

/**
 * Parses the period to Unix milliseconds, with 0 for an empty field. A date in "Until" belongs to the period. Throws a
 * user-facing Error if the period is invalid.
 */
export function readPeriod(filters: URLSearchParams): { readonly sinceMs: number; readonly untilMs: number } {
  const read = (label: string, parse: typeof parseAuditTime): number => {
    const text = filters.get(label.toLowerCase()) ?? '';
    const ms = text.trim() === '' ? 0 : parse(text, Date.now());
    if (ms === undefined) throw new Error(`Invalid time in “${label}”. Enter ${AUDIT_TIME_FORMS}.`);
    return ms;
  };
  const [sinceMs, untilMs] = [read('Since', parseAuditTime), read('Until', parsePeriodEnd)];
  if (untilMs !== 0 && sinceMs >= untilMs) throw new Error('“Since” must be earlier than “Until”.');
  return { sinceMs, untilMs };
}

export function PeriodFilters({ since, until }: FilterFields<'since' | 'until'>) {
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
