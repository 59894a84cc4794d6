import { useSignal } from '@preact/signals';
import { useMemo } from 'preact/hooks';
import { escapeUnprintable } from '@xylem/base';
import {
  collapseBlanks,
  formatPlaybackTime,
  formatStatementDuration,
  formatStatementText,
  listStatements,
} from '@xylem/recordings/view';
import type { StatementRow } from '@xylem/recordings/view';
import { Search } from '../ui/search.tsx';
import { PagedTable } from '../ui/paged-table.tsx';
import type { Cast } from './playback.ts';

const PAGE_ROWS = 200;
/** Longer texts are truncated to this length. Each press of "Show more" multiplies the limit by `UNFOLD_FACTOR`. */
const FOLDED_CHARACTERS = 1_000;
const UNFOLD_FACTOR = 100;
const HEADINGS = ['#', 'Time', 'Statement', 'Outcome', 'Rows', 'Duration'];

/** Lists the statements of a database session. The filter is prefilled with the search that found the recording. */
export function Statements({ cast }: { readonly cast: Cast }) {
  const all = useMemo(() => listStatements(cast.entries), [cast]);
  const searched = new URLSearchParams(location.search).get('q') ?? '';
  const query = useSignal(useMemo(() => (filter(all, searched).length > 0 ? searched : ''), []));
  const rows = useMemo(() => filter(all, query.value), [all, query.value]);
  return (
    <div class="statement-list">
      <div class="statement-tools">
        <Search label="Filter statements" text={query} />
        <p class="dim" role="status">
          {rows !== all && `${formatNumber(rows.length)} found in `}
          {formatNumber(all.length)} {all.length === 1 ? 'statement' : 'statements'}
        </p>
      </div>
      <PagedTable
        key={query.value}
        label="Statements"
        headings={HEADINGS}
        kind="statements"
        items={rows}
        size={PAGE_ROWS}
      >
        {(row) => <Row key={row.number} {...row} />}
      </PagedTable>
    </div>
  );
}

function Row(row: StatementRow) {
  const { number, seconds, connection, outcome, rows, durationMs, parameters, error } = row;
  const text = useMemo(() => formatStatementText(row), [number]);
  return (
    <tr>
      <th scope="row">{number}</th>
      <td>{formatPlaybackTime(seconds)}</td>
      <td class="statement">
        <Folded text={text} />
        {parameters !== undefined && (
          <p class="dim">
            Parameters: <Folded text={escapeUnprintable(parameters)} />
          </p>
        )}
        {connection !== undefined && <p class="dim">Connection {connection}</p>}
        {error !== undefined && <p class="bad">{escapeUnprintable(error)}</p>}
      </td>
      <td class={outcome === 'failed' || outcome === 'gap' ? 'bad' : ''}>{outcome}</td>
      <td class="row-count">{rows !== undefined && formatNumber(rows)}</td>
      <td>{formatStatementDuration(durationMs)}</td>
    </tr>
  );
}

function Folded({ text }: { readonly text: string }) {
  const limit = useSignal(FOLDED_CHARACTERS);
  return (
    <>
      <code>{text.slice(0, limit.value)}</code>
      {text.length > limit.value && (
        <button type="button" onClick={() => (limit.value *= UNFOLD_FACTOR)}>
          Show more ({formatNumber(text.length - limit.value)} characters)
        </button>
      )}
    </>
  );
}

function filter(rows: readonly StatementRow[], query: string): readonly StatementRow[] {
  const wanted = collapseBlanks(query).trim().toLowerCase();
  if (wanted === '') return rows;
  const has = (text = ''): boolean => collapseBlanks(text).toLowerCase().includes(wanted);
  const matchingTexts = new Set(rows.filter(({ text }) => has(text)).map(({ number }) => number));
  return rows.filter(
    ({ number, sameTextAs, connection, outcome, parameters, error }) =>
      matchingTexts.has(sameTextAs ?? number) ||
      outcome === wanted ||
      `connection ${connection ?? ''}` === wanted ||
      has(parameters) ||
      has(error),
  );
}

function formatNumber(value: number): string {
  return value.toLocaleString('en');
}
