import { signal } from '@preact/signals';
import type { AuditQuery } from '@xylem/audit/view';
import { formatLabelSelector, parseLabelSelector, splitLabelList } from '@xylem/policy/labels';
import { ChoiceFilter, PeriodFilters, readPeriod, TextFilter } from '../ui/filters.tsx';

/** Each category is matched as a substring of an event's JSON. */
const CATEGORIES = new Map([
  ['Connections', '"kind":"dial.'],
  ['Signing in', '"kind":"user.log'],
  ['Access requests', '"kind":"access.'],
  ['Reported by agents', '"reportedBy":"'],
  ['Refused', '"outcome":"denied"'],
  ['Failed', '"outcome":"failed"'],
]);

export const FILTERS = {
  q: signal(''),
  show: signal(''),
  user: signal(''),
  label: signal(''),
  request: signal(''),
  session: signal(''),
  since: signal(''),
  until: signal(''),
} as const;

type ViewName = 'changes' | 'events' | 'sessions';

/** Builds the query for the current filters. Throws a user-facing Error if a filter is invalid. */
export function readAuditQuery(view: ViewName): AuditQuery {
  const { q, show, user, label, request, session } = FILTERS;
  const { sinceMs, untilMs } = readPeriod(FILTERS);
  const category = view === 'events' ? (CATEGORIES.get(show.value) ?? '') : '';
  const selector = splitLabelList(label.value);
  const common = {
    words: [category, ...q.value.split(/\s+/)].filter((word) => word !== ''),
    afterMs: BigInt(sinceMs),
    beforeMs: BigInt(untilMs),
    user: user.value.trim().replace(/^user\//, ''),
  };
  if (view === 'changes') return { ...common, changesOnly: true };
  return {
    ...common,
    labels: formatLabelSelector(parseLabelSelector(selector)) || undefined,
    request: request.value.trim().toLowerCase() || undefined,
    ids: session.value.trim().toLowerCase() || undefined,
  };
}

export function AuditFilters({ view }: { readonly view: ViewName }) {
  const { show, user, label, request, session, since, until } = FILTERS;
  return (
    <div class="filters">
      {view === 'events' && <ChoiceFilter label="Show" filter={show} choices={[...CATEGORIES.keys()]} />}
      <TextFilter label="User" filter={user} />
      {view !== 'changes' && (
        <>
          <TextFilter label="Labels" example="env=prod" filter={label} />
          <TextFilter label="Request" filter={request} />
          <TextFilter label="Session" filter={session} />
        </>
      )}
      <PeriodFilters since={since} until={until} />
    </div>
  );
}
