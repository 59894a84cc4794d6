import type { AuditQuery } from '@xylem/audit/view';
import { formatLabelSelector, parseLabelSelector, splitLabelList } from '@xylem/policy/labels';
import { ChoiceFilter, PeriodFilters, readPeriod, TextFilter } from '../ui/filters.tsx';
import type { FilterFields } from '../ui/filters.tsx';

/** Each category is matched as a substring of an event's JSON. */
const CATEGORIES = new Map([
  ['Connections', '"kind":"dial.'],
  ['Signing in', '"kind":"user.log'],
  ['Access requests', '"kind":"access.'],
  ['Reported by agents', '"reportedBy":"'],
  ['Refused', '"outcome":"denied"'],
  ['Failed', '"outcome":"failed"'],
]);

export const FILTER_NAMES = ['q', 'show', 'user', 'label', 'request', 'session', 'since', 'until'] as const;

type FilterName = (typeof FILTER_NAMES)[number];
type ViewName = 'changes' | 'events' | 'sessions';

/** Builds the query for the filters in a query string. Throws a user-facing Error if a filter is invalid. */
export function readAuditQuery(view: ViewName, filters: string): AuditQuery {
  const given = new URLSearchParams(filters);
  const read = (name: FilterName): string => given.get(name)?.trim() ?? '';
  const { sinceMs, untilMs } = readPeriod(given);
  const category = view === 'events' ? (CATEGORIES.get(read('show')) ?? '') : '';
  const common = {
    words: [category, ...read('q').split(/\s+/)].filter((word) => word !== ''),
    afterMs: BigInt(sinceMs),
    beforeMs: BigInt(untilMs),
    user: read('user').replace(/^user[/:]/, ''),
  };
  if (view === 'changes') return { ...common, changesOnly: true };
  return {
    ...common,
    labels: formatLabelSelector(parseLabelSelector(splitLabelList(read('label')))) || undefined,
    request: read('request').toLowerCase() || undefined,
    ids: read('session').toLowerCase() || undefined,
  };
}

export function AuditFilters({ view, fields }: { readonly view: ViewName; readonly fields: FilterFields<FilterName> }) {
  const { show, user, label, request, session, since, until } = fields;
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
