import { escapeUnprintable } from '@xylem/base';
import { formatPlaybackTime, LOSS_NOTES, mergeMatchingLines, RECORDING_ID } from '@xylem/recordings/view';
import type { ListedRecording, MatchingLine } from '@xylem/recordings/view';
import { formatApproximateDuration, formatSize } from '@xylem/status/format';
import { useRef } from 'preact/hooks';
import { formatCommand } from '../commands/shell.ts';
import { unresponsiveProxies } from '../live.ts';
import { linkToRecording, path } from '../route.ts';
import { mayAudit } from '../session.ts';
import { Copyable } from '../ui/copy.tsx';
import { ChoiceFilter, PeriodFilters, readPeriod, TextFilter, useFilters } from '../ui/filters.tsx';
import { PagedTable } from '../ui/paged-table.tsx';
import { Problem } from '../ui/problem.tsx';
import { ONCE } from '../ui/query.tsx';
import { Empty, Screen, LoadingIndicator } from '../ui/screen.tsx';
import { Search } from '../ui/search.tsx';
import { State } from '../ui/state.tsx';
import { Player } from './player.tsx';
import { databaseNodes, useOutputSearch, useRecordings } from './recordings.ts';
import type { OutputSearch } from './recordings.ts';
import './recordings.css';
import { describeRecording, RECORDING_KINDS } from './title.ts';
import { formatDateTime } from '../ui/time.ts';

const FILTER_NAMES = ['q', 'kind', 'user', 'since', 'until'] as const;
const SEARCH_NOTES = {
  busy: 'Searching…',
  partial: 'Some recordings were not searched. Try again, or narrow your search.',
};

export function RecordingsScreen() {
  const [id = '', seconds = '0'] = path.value.split('/').slice(2);
  const listing = useRecordings(RECORDING_ID.test(id) ? ONCE : undefined);
  // A change of the root proxies reloads the list, which must not restart the playback.
  const all = (useRef(listing.all).current ??= listing.all);
  if (id === '') return <ListScreen {...listing} />;
  if (all === undefined || !RECORDING_ID.test(id))
    return (
      <Screen title="Recordings">
        {RECORDING_ID.test(id) ? (
          <LoadingIndicator what="the recording" />
        ) : (
          <Problem of="This address names no recording." />
        )}
      </Screen>
    );
  return <Player id={id} listed={all.find((each) => each.id === id)} from={Number(seconds) || 0} />;
}

function ListScreen({ all, ...sources }: ReturnType<typeof useRecordings>) {
  const { fields, applied } = useFilters(FILTER_NAMES);
  const [search, gaps] = [useOutputSearch(applied), listGaps(sources)];
  const note = search.state !== 'done' && <span role="status">{SEARCH_NOTES[search.state]}</span>;
  return (
    <Screen title="Recordings" note={note} tools={<Search label="Search names and output" text={fields.q} />}>
      {gaps.length > 0 && <p class="remark">Recordings may be missing: {gaps.join('; ')}.</p>}
      <div class="recordings">
        <div class="filters">
          <ChoiceFilter label="Kind" filter={fields.kind} choices={RECORDING_KINDS} />
          <TextFilter label="User" filter={fields.user} />
          <PeriodFilters {...fields} />
        </div>
        {all === undefined ? <LoadingIndicator what="recordings" /> : <List all={all} filters={applied} {...search} />}
      </div>
    </Screen>
  );
}

function List({
  all,
  filters,
  matches,
  state,
}: OutputSearch & { readonly all: readonly ListedRecording[]; readonly filters: string }) {
  if (all.length === 0) return <None />;
  const given = new URLSearchParams(filters);
  let filtered;
  try {
    filtered = applyFilters(all, given);
  } catch (error) {
    return <Problem of={error} />;
  }
  const text = given.get('q')?.toLowerCase().trim() ?? '';
  const linesOf = ({ files }: ListedRecording) => mergeMatchingLines(files.flatMap(({ id }) => matches.get(id) ?? []));
  const shown = filtered.filter((each) => searchableNames(each).includes(text) || linesOf(each).length > 0);
  const extras = ['Duration', 'Size', ...(mayAudit() ? ['Stored on'] : [])].map((extra) => ({ extra }));
  const headings = ['Session', 'User', 'Started', ...extras];
  return (
    <>
      {shown.length === 0 && (state === 'busy' ? <LoadingIndicator what="search results" /> : <NotFound />)}
      {shown.length > 0 && (
        <PagedTable key={filters} label="Recorded sessions" headings={headings} items={shown}>
          {(each) => <Row key={each.id} recording={each} lines={linesOf(each)} filters={filters} />}
        </PagedTable>
      )}
      {text !== '' && filtered.some(({ isEncrypted }) => isEncrypted) && <NotSearched text={text} />}
    </>
  );
}

/** Throws if the period is invalid. */
function applyFilters(all: readonly ListedRecording[], filters: URLSearchParams): readonly ListedRecording[] {
  const { sinceMs, untilMs } = readPeriod(filters);
  const kind = RECORDING_KINDS.find((each) => each === filters.get('kind'));
  return all.filter(
    (recording) =>
      ['', recording.user].includes(filters.get('user')?.trim() ?? '') &&
      recording.startedAtMs >= sinceMs &&
      (untilMs === 0 || recording.startedAtMs < untilMs) &&
      (kind === undefined || describeRecording(recording, databaseNodes.value).kind === kind),
  );
}

function NotSearched({ text }: { readonly text: string }) {
  const command = formatCommand('recordings search', [escapeUnprintable(text)], { identity: 'KEY_FILE' });
  return (
    <div class="not-searched">
      <p>The output of encrypted recordings was not searched. To search it, run:</p>
      <Copyable text={command} label="the search command" autofocus={false} />
    </div>
  );
}

function searchableNames({ user, login, address }: ListedRecording): string {
  return `${user} ${login}@${address} ${describeRecording({ login, address }, databaseNodes.value).title}`.toLowerCase();
}

/** Returns the reasons why recordings may be missing. Only administrators and auditors see the names of root proxies. */
function listGaps({ archive, unreachable }: Omit<ReturnType<typeof useRecordings>, 'all'>): readonly string[] {
  const { problem, omission } = archive ?? {};
  const silent = new Set([...unresponsiveProxies.value, ...unreachable]);
  const proxies = [...[...silent].map((name) => `root proxy ${name} did not respond`), ...(omission ? [omission] : [])];
  return [
    ...(proxies.length === 0 || mayAudit() ? proxies : ['a server is unreachable']),
    ...(problem ? [problem] : []),
  ];
}

function None() {
  return (
    <Empty title="No recordings yet">
      <p>
        {mayAudit()
          ? 'To record shells, choose “Give access” on the page of a user, group or machine, and select “Record the sessions”.'
          : 'Your sessions appear here when the policy requires them to be recorded.'}
      </p>
    </Empty>
  );
}

function NotFound() {
  return (
    <Empty title="No recordings match">
      <p>The search covers user names, nodes, terminal output and database statements.</p>
    </Empty>
  );
}

interface RowProps {
  readonly recording: ListedRecording;
  readonly lines: readonly MatchingLine[];
  /** The query string of the list, to which the player leads back. */
  readonly filters: string;
}

function Row({ recording, lines, filters }: RowProps) {
  const { id, user, startedAtMs, durationMs, bytes, state, isEncrypted, files } = recording;
  const places = new Set(files.map(({ proxy, isArchived }) => (isArchived ? `archive (from ${proxy})` : proxy)));
  return (
    <>
      <tr>
        <th scope="row" class="wrap">
          <a href={linkToRecording(id) + filters}>
            {describeRecording(recording, databaseNodes.value).title}
            {isEncrypted && <span class="dim"> (encrypted)</span>}
          </a>{' '}
          {(state === 'lost' || state === 'unfinished') && <State mood="bad">{LOSS_NOTES[state]}</State>}
        </th>
        <td>{user}</td>
        <td>{formatDateTime(startedAtMs)}</td>
        <td class="extra">{state === 'running' ? 'in progress' : formatApproximateDuration(durationMs)}</td>
        <td class="extra">{formatSize(bytes)}</td>
        {mayAudit() && <td class="dim extra">{[...places].join(', ')}</td>}
      </tr>
      {lines.length > 0 && (
        <tr class="found">
          <td colSpan={mayAudit() ? 6 : 5}>
            {lines.map(({ seconds, text }, index) => (
              <a key={index} class="moment" href={linkToRecording(id, seconds) + filters}>
                <time>{formatPlaybackTime(seconds)}</time>
                <code>{escapeUnprintable(text)}</code>
              </a>
            ))}
          </td>
        </tr>
      )}
    </>
  );
}
