import { useSignal } from '@preact/signals';
import {
  AUDIT_CSV_HEADER,
  formatAuditCsvRow,
  formatSessionCsvRow,
  parseAuditLine,
  searchEvents,
  searchSessions,
  SESSION_CSV_HEADER,
} from '@xylem/audit/view';
import type { AuditSession } from '@xylem/audit/view';
import type { ComponentType } from 'preact';
import { useEffect } from 'preact/hooks';
import { path } from '../route.ts';
import { useAction } from '../ui/action.ts';
import { useFilters, useSuperseded } from '../ui/filters.tsx';
import { Explanation, Problem } from '../ui/problem.tsx';
import { useQuery } from '../ui/query.tsx';
import { Empty, Screen, LoadingIndicator } from '../ui/screen.tsx';
import { Search } from '../ui/search.tsx';
import { localizeTimes } from '../ui/time.ts';
import { downloadRows } from './download.ts';
import type { ExportFormat } from './download.ts';
import { EventList } from './events.tsx';
import { AuditFilters, FILTER_NAMES, readAuditQuery } from './filters.tsx';
import { AuditSearch } from './search.ts';
import type { RowPages } from './search.ts';
import { SessionTable } from './sessions.tsx';

/** Defines how a view of the audit log is loaded, rendered and exported. */
interface View<Row> {
  readonly what: 'changes' | 'events' | 'sessions';
  readonly title: string;
  readonly whenEmpty: string;
  readonly read: RowPages<Row>;
  readonly List: ComponentType<{ readonly rows: readonly Row[] }>;
  readonly csv: ExportFormat<Row>;
  readonly json: ExportFormat<Row>;
}

const EVENTS: View<string> = {
  what: 'events',
  title: 'Events',
  whenEmpty: 'Actions of users and administrators appear here.',
  read: searchEvents,
  List: EventList,
  csv: {
    name: 'audit',
    extension: 'csv',
    header: AUDIT_CSV_HEADER,
    row: (text) => formatAuditCsvRow(parseAuditLine(text)),
  },
  json: { name: 'audit', extension: 'jsonl', header: '', row: (text) => `${text}\n` },
};

const CHANGES: View<string> = {
  ...EVENTS,
  what: 'changes',
  title: 'Changes',
  whenEmpty: 'Changes to users, machines and the policy appear here.',
};

const SESSIONS: View<AuditSession> = {
  what: 'sessions',
  title: 'Sessions',
  whenEmpty: 'Each connection to a node appears here, with the rule that allowed it.',
  read: searchSessions,
  List: SessionTable,
  csv: { name: 'sessions', extension: 'csv', header: SESSION_CSV_HEADER, row: formatSessionCsvRow },
  json: { name: 'sessions', extension: 'jsonl', header: '', row: (session) => `${JSON.stringify(session)}\n` },
};

const PAGE = 200;
/** The requests after which the first rows are shown. A search that needs more is too costly to refresh. */
const FIRST_REQUESTS = 2;
/** Maximum number of requests sent to fill one page. The search then pauses until the user presses "Show older". */
const MAX_REQUESTS = 40;
const REFRESH_MS = 30_000;

export function AuditScreen() {
  if (path.value === '/audit/sessions') return <ViewScreen view={SESSIONS} />;
  return <ViewScreen view={path.value === '/audit/changes' ? CHANGES : EVENTS} />;
}

function ViewScreen<Row>({ view }: { readonly view: View<Row> }) {
  const { fields, typed, applied } = useFilters(FILTER_NAMES);
  const [download, exported] = [useAction(), useSignal(0)];
  const save = (format: ExportFormat<Row>): void => {
    exported.value = 0;
    download.run(() =>
      downloadRows(view.read, readAuditQuery(view.what, typed), format, (rows) => (exported.value = rows)),
    );
  };
  const tools = (
    <>
      <Search label={`Search ${view.what}`} text={fields.q} />
      {(['csv', 'json'] as const).map((format) => (
        <button key={format} type="button" disabled={download.isBusy} onClick={() => save(view[format])}>
          Export {format.toUpperCase()}
        </button>
      ))}
    </>
  );
  return (
    <Screen title={view.title} tools={tools} note={download.isBusy && `Exporting: ${exported.value} ${view.what}…`}>
      <AuditFilters view={view.what} fields={fields} />
      <Problem of={download.error} />
      <Results key={applied} view={view} filters={applied} />
    </Screen>
  );
}

function Results<Row>({ view, filters }: { readonly view: View<Row>; readonly filters: string }) {
  const [superseded, older, shown] = [useSuperseded(filters), useAction(), useSignal(PAGE)];
  /** A search that has gone beyond its first requests. A refresh would discard what it has found. */
  const continued = useSignal<AuditSearch<Row> | undefined>(undefined);
  const start = () => new AuditSearch(view.read, readAuditQuery(view.what, filters), PAGE);
  const newest = useQuery(
    [],
    async () => continued.value ?? start().fill(PAGE, FIRST_REQUESTS, superseded),
    REFRESH_MS,
  );
  const search = continued.value ?? newest.value.value;
  const show = (wanted: number): void => {
    [continued.value, shown.value] = [search, wanted];
    older.run(async () => search?.fill(wanted, MAX_REQUESTS, superseded));
  };
  useEffect(() => (search?.lacks(PAGE) ? show(PAGE) : undefined), [search]);
  const problem = <Problem of={older.error ?? newest.error.value} />;
  if (search === undefined)
    return newest.error.value === undefined ? <LoadingIndicator what="the audit log" /> : problem;
  const [rows, { gaps, isDone }] = [search.rows.value, search];
  const isSearching = older.isBusy || (continued.value === undefined && search.lacks(PAGE));
  const isComplete = isDone && gaps.size === 0;
  const advice = filters === '' ? view.whenEmpty : 'Try fewer filters or a longer period.';
  return (
    <>
      {problem}
      {[...gaps].map((gap) => {
        const { cause = gap, remedies = [] } = search.explanations.get(gap) ?? {};
        return (
          <p key={gap} class="remark">
            <Explanation of={{ cause: localizeTimes(`Events may be missing: ${cause}`), remedies }} />
          </p>
        );
      })}
      {rows.length > 0 && <view.List rows={rows.slice(0, shown.value)} />}
      {isSearching && (
        <p class="more" role="status">
          Please wait: {search.progress.value}…
        </p>
      )}
      {rows.length === 0 && !isSearching && (
        <Empty title={isComplete ? `No ${view.what} found` : 'The search is incomplete'}>
          <p>{isComplete ? advice : `No ${view.what} match in the part of the log that was searched.`}</p>
        </Empty>
      )}
      {!isSearching && (!isDone || shown.value < rows.length) && (
        <button type="button" onClick={() => show(Math.min(shown.value, rows.length) + PAGE)}>
          Show older
        </button>
      )}
    </>
  );
}
