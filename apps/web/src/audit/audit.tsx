import { useSignal } from '@preact/signals';
import type { Signal } from '@preact/signals';
import { errorMessage } from '@xylem/base';
import { describeAuditDetail, parseAuditLine, describeAuditEvent } from '@xylem/audit/view';
import type { AuditLine } from '@xylem/audit/view';
import type { access } from '@xylem/wire/access';
import { useEffect } from 'preact/hooks';
import { Empty, Screen, LoadingIndicator } from '../ui/screen.tsx';
import { Search } from '../ui/search.tsx';
import { State } from '../ui/state.tsx';
import { AuditFilters, auditFilterKey, auditSearchText, readAuditQuery } from './filters.tsx';
import { downloadAudit, fetchAuditLines } from './lines.ts';
import type { AuditQuery, ExportFormat } from './lines.ts';

/** The events that were loaded for one query. */
interface Results extends access.SearchAuditResponse {
  readonly query: AuditQuery;
}

const PAGE = 200;
const TYPING_MS = 250;
const DAY = new Intl.DateTimeFormat(undefined, { dateStyle: 'full' });
const TIME = new Intl.DateTimeFormat(undefined, { timeStyle: 'medium' });

export function AuditScreen() {
  const results = useSignal<Results | undefined>(undefined);
  const problem = useSignal('');
  const filterKey = auditFilterKey();
  /** Loads the first page, or appends the page that follows `loaded`. */
  const search = async (loaded?: Results): Promise<void> => {
    const isCurrent = (): boolean => auditFilterKey() === filterKey && (!loaded || loaded === results.value);
    try {
      const query = loaded?.query ?? readAuditQuery();
      const page = await fetchAuditLines({ ...query, beforeMs: loaded?.sinceMs ?? query.beforeMs }, PAGE);
      if (!isCurrent()) return;
      results.value = { ...page, query, lines: [...(loaded?.lines ?? []), ...page.lines] };
      problem.value = '';
    } catch (error) {
      if (isCurrent()) problem.value = errorMessage(error);
    }
  };
  useEffect(() => {
    const timer = setTimeout(() => void search(), results.value === undefined ? 0 : TYPING_MS);
    return () => clearTimeout(timer);
  }, [filterKey]);
  const tools = (
    <>
      <Search label="Search events" text={auditSearchText} />
      <ExportButton format="csv" label="CSV" problem={problem} />
      <ExportButton format="jsonl" label="JSON" problem={problem} />
    </>
  );
  return (
    <Screen title="Audit" tools={tools}>
      <AuditFilters />
      {problem.value !== '' && (
        <p class="problem" role="alert">
          {problem.value}
        </p>
      )}
      {results.value === undefined && problem.value === '' && <LoadingIndicator what="the audit log" />}
      {results.value !== undefined && <ResultList results={results.value} />}
      {results.value !== undefined && results.value.sinceMs > 0n && (
        <button type="button" onClick={() => void search(results.value)}>
          Show older
        </button>
      )}
    </Screen>
  );
}

function ResultList({ results: { lines, silent, sinceMs } }: { readonly results: Results }) {
  const advice = sinceMs > 0n ? 'Older events have not been searched yet.' : 'Try fewer words or a longer period.';
  return (
    <>
      {silent.length > 0 && <p class="remark">Events may be missing: {silent.join('; ')}.</p>}
      {lines.length > 0 && <Days lines={lines.map(parseAuditLine)} />}
      {lines.length === 0 && (
        <Empty title="No events found">
          <p>{auditFilterKey() === '' ? 'Actions of users and administrators appear here.' : advice}</p>
        </Empty>
      )}
    </>
  );
}

function Days({ lines }: { readonly lines: readonly AuditLine[] }) {
  const days = Map.groupBy(lines, ({ time }) => DAY.format(new Date(time)));
  return (
    <>
      {[...days].map(([day, ofDay]) => (
        <section key={day} class="card audit" aria-label={day}>
          <h2>{day}</h2>
          {ofDay.map((line, index) => (
            <Line key={index} line={line} />
          ))}
        </section>
      ))}
    </>
  );
}

function Line({ line }: { readonly line: AuditLine }) {
  const [actor, action, subject] = describeAuditEvent(line);
  const { time, service, instance, kind: name, outcome, details } = line;
  const mood = outcome === 'denied' ? 'partly' : outcome === 'failed' ? 'bad' : undefined;
  const all = { ...details, outcome, kind: name, written: `by ${service} ${instance}` };
  return (
    <details>
      <summary>
        <time dateTime={time}>{TIME.format(new Date(time))}</time>
        <span>
          <b>{actor}</b> {action} <b>{subject}</b>
        </span>
        <span class="dim">
          {mood === undefined ? (
            describeAuditDetail(line)
          ) : (
            <State mood={mood}>{describeAuditDetail(line) || outcome}</State>
          )}
        </span>
      </summary>
      <dl>
        {Object.entries(all).map(([key, value]) => (
          <div key={key}>
            <dt>{key}</dt>
            <dd>{String(value)}</dd>
          </div>
        ))}
      </dl>
    </details>
  );
}

interface ExportButtonProps {
  readonly format: ExportFormat;
  readonly label: string;
  readonly problem: Signal<string>;
}

function ExportButton({ format, label, problem }: ExportButtonProps) {
  const count = useSignal<number | undefined>(undefined);
  const save = async (): Promise<void> => {
    count.value = 0;
    try {
      const gaps = await downloadAudit(readAuditQuery(), format, (events) => (count.value = events));
      problem.value = gaps.length === 0 ? '' : `The download is incomplete: ${gaps.join('; ')}.`;
    } catch (error) {
      problem.value = errorMessage(error);
    }
    count.value = undefined;
  };
  return (
    <button type="button" disabled={count.value !== undefined} onClick={() => void save()}>
      {count.value === undefined ? `Export ${label}` : `${count.value} events…`}
    </button>
  );
}
