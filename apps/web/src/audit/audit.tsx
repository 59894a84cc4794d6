import { useSignal } from '@preact/signals';
import type { Signal } from '@preact/signals';
import { errorMessage } from '@xylem/base';
import {
  AUDIT_CSV_HEADER,
  formatAuditCsvRow,
  formatSessionCsvRow,
  parseAuditLine,
  SESSION_CSV_HEADER,
} from '@xylem/audit/view';
import type { AuditSession } from '@xylem/audit/view';
import type { ComponentType } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import { path } from '../route.ts';
import { formatFilters, useFiltersInUrl } from '../ui/filters.tsx';
import { reword } from '../ui/reword.ts';
import { Empty, Screen, LoadingIndicator } from '../ui/screen.tsx';
import { Search } from '../ui/search.tsx';
import { downloadRows } from './download.ts';
import type { ExportFormat } from './download.ts';
import { EventList } from './events.tsx';
import { AuditFilters, FILTERS, readAuditQuery } from './filters.tsx';
import { readEvents, readSessions, SearchNotes } from './lines.ts';
import type { RowPages } from './lines.ts';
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
  read: readEvents,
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
  read: readSessions,
  List: SessionTable,
  csv: { name: 'sessions', extension: 'csv', header: SESSION_CSV_HEADER, row: formatSessionCsvRow },
  json: { name: 'sessions', extension: 'jsonl', header: '', row: (session) => `${JSON.stringify(session)}\n` },
};

/** The rows that were loaded for one query. */
interface Results<Row> {
  readonly filters: string;
  readonly pages: AsyncGenerator<Row[], Row[]>;
  readonly notes: SearchNotes;
  readonly rows: readonly Row[];
  /** How many of the rows are shown. */
  readonly shown: number;
  readonly isDone: boolean;
  /** Whether further pages are being requested. */
  readonly isSearching: boolean;
}

const PAGE = 200;
/** Maximum number of requests sent to fill one page. The search then pauses until the user presses "Show older". */
const MAX_REQUESTS = 40;
const TYPING_MS = 250;

export function AuditScreen() {
  useFiltersInUrl(FILTERS);
  if (path.value === '/audit/changes') return <ViewScreen key="changes" view={CHANGES} />;
  return path.value === '/audit/sessions' ? (
    <ViewScreen key="sessions" view={SESSIONS} />
  ) : (
    <ViewScreen key="events" view={EVENTS} />
  );
}

function ViewScreen<Row>({ view }: { readonly view: View<Row> }) {
  const problem = useSignal('');
  const { results, showMore } = useResults(view, problem);
  const tools = (
    <>
      <Search label={`Search ${view.what}`} text={FILTERS.q} />
      <ExportButton view={view} format={view.csv} label="CSV" problem={problem} />
      <ExportButton view={view} format={view.json} label="JSON" problem={problem} />
    </>
  );
  return (
    <Screen title={view.title} tools={tools}>
      <AuditFilters view={view.what} />
      {problem.value !== '' && (
        <p class="problem" role="alert">
          {reword(problem.value)}
        </p>
      )}
      {results === undefined && problem.value === '' && <LoadingIndicator what="the audit log" />}
      {results !== undefined && <ResultList view={view} results={results} />}
      {results?.isSearching === false && (!results.isDone || results.shown < results.rows.length) && (
        <button type="button" onClick={showMore}>
          Show older
        </button>
      )}
    </Screen>
  );
}

/** Searches whenever the filters change. */
function useResults<Row>(view: View<Row>, problem: Signal<string>) {
  const results = useSignal<Results<Row> | undefined>(undefined);
  /** Identifies the call of `load` whose rows are wanted. */
  const latest = useRef<object | undefined>(undefined);
  const filters = formatFilters(FILTERS);
  const load = async (loaded?: Results<Row>): Promise<void> => {
    const own = (latest.current = {});
    const isCurrent = (): boolean => formatFilters(FILTERS) === filters && latest.current === own;
    let partial = loaded;
    try {
      const notes = loaded?.notes ?? new SearchNotes();
      const pages = loaded?.pages ?? view.read(readAuditQuery(view.what), notes, PAGE);
      let { rows = [], isDone = false } = loaded ?? {};
      const wanted = (loaded?.shown ?? 0) + PAGE;
      for (let sent = 0; isCurrent(); sent += 1) {
        const isSearching = !isDone && rows.length < wanted && sent < MAX_REQUESTS;
        // The rows of the previous search stay until this one has a result, or turns out to take several pages.
        if (loaded !== undefined || sent > 1 || !isSearching) {
          partial = { filters, pages, notes, rows, isDone, isSearching, shown: Math.min(wanted, rows.length) };
          [results.value, problem.value] = [partial, ''];
        }
        if (!isSearching) return;
        const page = await pages.next();
        [rows, isDone] = [[...rows, ...page.value], page.done === true];
      }
    } catch (error) {
      if (!isCurrent()) return;
      // A failed search cannot continue, so mark it as done. If a new search failed, drop the previous search's rows,
      // which may not match the current filters.
      partial?.notes.gaps.add('the search stopped before its end');
      results.value = partial && { ...partial, isDone: true, isSearching: false };
      problem.value = errorMessage(error);
    }
  };
  useEffect(() => {
    const isFirst = results.value === undefined && problem.value === '';
    const timer = setTimeout(() => void load(), isFirst ? 0 : TYPING_MS);
    return () => {
      clearTimeout(timer);
      latest.current = undefined;
    };
  }, [filters]);
  // While changed filters are being searched, the visible rows belong to a search that must not continue.
  const showMore = (): void => void (results.value?.filters === filters && load(results.value));
  return { results: results.value, showMore };
}

function ResultList<Row>({ view, results }: { readonly view: View<Row>; readonly results: Results<Row> }) {
  const { rows, shown, notes, isDone, isSearching } = results;
  const { gaps, progress } = notes;
  const isComplete = isDone && gaps.size === 0;
  const advice = formatFilters(FILTERS) === '' ? view.whenEmpty : 'Try fewer filters or a longer period.';
  return (
    <>
      {gaps.size > 0 && <p class="remark">{reword(`Events may be missing: ${[...gaps].join('; ')}`)}</p>}
      {rows.length > 0 && <view.List rows={rows.slice(0, shown)} />}
      {isSearching && (
        <p class="more" role="status">
          Please wait: {progress}…
        </p>
      )}
      {rows.length === 0 && !isSearching && (
        <Empty title={isComplete ? `No ${view.what} found` : 'The search is incomplete'}>
          <p>{isComplete ? advice : `No ${view.what} match in the part of the log that was searched.`}</p>
        </Empty>
      )}
    </>
  );
}

interface ExportButtonProps<Row> {
  readonly view: View<Row>;
  readonly format: ExportFormat<Row>;
  readonly label: string;
  readonly problem: Signal<string>;
}

function ExportButton<Row>({ view, format, label, problem }: ExportButtonProps<Row>) {
  const count = useSignal<number | undefined>(undefined);
  const save = async (): Promise<void> => {
    count.value = 0;
    try {
      const query = readAuditQuery(view.what);
      const gaps = await downloadRows(view.read, query, format, (rows) => (count.value = rows));
      problem.value = gaps.length === 0 ? '' : `The download is incomplete: ${gaps.join('; ')}.`;
    } catch (error) {
      problem.value = errorMessage(error);
    }
    count.value = undefined;
  };
  return (
    <button type="button" disabled={count.value !== undefined} onClick={() => void save()}>
      {count.value === undefined ? `Export ${label}` : `${count.value} ${view.what}…`}
    </button>
  );
}
