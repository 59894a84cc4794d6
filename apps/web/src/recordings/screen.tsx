import { useSignalEffect } from '@preact/signals';
import { escapeUnprintable } from '@xylem/base';
import { formatPlaybackTime, LOSS_NOTES, mergeMatchingLines, RECORDING_ID } from '@xylem/recordings/view';
import type { ListedRecording, MatchingLine } from '@xylem/recordings/view';
import { formatApproximateDuration, formatSize } from '@xylem/status/format';
import { formatCommand } from '../commands/shell.ts';
import { unresponsiveProxies } from '../live.ts';
import { linkToRecording, path } from '../route.ts';
import { mayAudit } from '../session.ts';
import { Copyable } from '../ui/copy.tsx';
import { ChoiceFilter, PeriodFilters, TextFilter, useFiltersInUrl } from '../ui/filters.tsx';
import { PagedTable } from '../ui/paged-table.tsx';
import { reword } from '../ui/reword.ts';
import { Empty, Screen, LoadingIndicator } from '../ui/screen.tsx';
import { Search } from '../ui/search.tsx';
import { State } from '../ui/state.tsx';
import { Player } from './player.tsx';
import {
  databaseNodes,
  FILTERS,
  followRecordings,
  period,
  recordingArchive,
  recordingMatches,
  recordings,
  recordingSearchState,
  unreachableProxies,
  recordingQuery,
} from './recordings.ts';
import './recordings.css';
import { describeRecording, RECORDING_KINDS } from './title.ts';
import { formatDateTime } from '../ui/time.ts';

export function RecordingsScreen() {
  useSignalEffect(followRecordings);
  const all = recordings.value;
  // Also accept URLs of earlier releases, which have the root proxy's name before the recording ID.
  const segments = path.value.split('/').slice(2);
  const [id = '', seconds = '0'] = RECORDING_ID.test(segments[0] ?? '') ? segments : segments.slice(1);
  if (all !== undefined && RECORDING_ID.test(id))
    return <Player key={id} id={id} listed={all.find((each) => each.id === id)} from={Number(seconds) || 0} />;
  const gaps = listGaps();
  return (
    <Screen title="Recordings" note={<Note />} tools={<Search label="Search names and output" text={recordingQuery} />}>
      {gaps.length > 0 && <p class="remark">Recordings may be missing: {gaps.join('; ')}.</p>}
      {all === undefined ? <LoadingIndicator what="recordings" /> : <List all={all} />}
    </Screen>
  );
}

function List({ all }: { readonly all: readonly ListedRecording[] }) {
  useFiltersInUrl(FILTERS);
  if (all.length === 0) return <None />;
  const text = recordingQuery.value.toLowerCase().trim();
  const filtered = all.filter(passesFilters);
  const shown = filtered.filter((each) => searchableNames(each).includes(text) || linesOf(each).length > 0);
  const extras = ['Duration', 'Size', ...(mayAudit() ? ['Stored on'] : [])].map((extra) => ({ extra }));
  const headings = ['Session', 'User', 'Started', ...extras];
  return (
    <div class="recordings">
      <div class="filters">
        <ChoiceFilter label="Kind" filter={FILTERS.kind} choices={RECORDING_KINDS} />
        <TextFilter label="User" filter={FILTERS.user} />
        <PeriodFilters {...FILTERS} />
      </div>
      {period.value.problem && (
        <p class="remark bad" role="alert">
          {reword(period.value.problem)}
        </p>
      )}
      {shown.length === 0 ? (
        <NotFound />
      ) : (
        <PagedTable key={shown.length} label="Recorded sessions" headings={headings} items={shown}>
          {(recording) => <Row key={recording.id} recording={recording} />}
        </PagedTable>
      )}
      {text !== '' && filtered.some(({ isEncrypted }) => isEncrypted) && <NotSearched text={text} />}
    </div>
  );
}

function passesFilters(recording: ListedRecording): boolean {
  const { sinceMs, untilMs } = period.value;
  const kind = RECORDING_KINDS.find((each) => each === FILTERS.kind.value);
  return (
    ['', recording.user].includes(FILTERS.user.value.trim()) &&
    recording.startedAtMs >= sinceMs &&
    (untilMs === 0 || recording.startedAtMs < untilMs) &&
    (kind === undefined || describeRecording(recording, databaseNodes.value).kind === kind)
  );
}

function linesOf({ files }: ListedRecording): readonly MatchingLine[] {
  return mergeMatchingLines(files.flatMap(({ id }) => recordingMatches.value.get(id) ?? []));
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
function listGaps(): readonly string[] {
  const { problem, omission } = recordingArchive.value ?? {};
  const silent = new Set([...unresponsiveProxies.value, ...unreachableProxies.value]);
  const proxies = [...[...silent].map((name) => `root proxy ${name} did not respond`), ...(omission ? [omission] : [])];
  return [
    ...(proxies.length === 0 || mayAudit() ? proxies : ['a server is unreachable']),
    ...(problem ? [problem] : []),
  ];
}

function Note() {
  if (recordingSearchState.value === 'busy') return <span role="status">Searching…</span>;
  if (recordingSearchState.value === 'partial')
    return <span role="status">Some recordings were not searched. Try again, or narrow your search.</span>;
  return null;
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
  if (recordingSearchState.value === 'busy') return <LoadingIndicator what="search results" />;
  return (
    <Empty title="No recordings match">
      <p>The search covers user names, nodes, terminal output and database statements.</p>
    </Empty>
  );
}

function Row({ recording }: { readonly recording: ListedRecording }) {
  const lines = linesOf(recording);
  const { id, user, startedAtMs, durationMs, bytes, state, isEncrypted, files } = recording;
  const places = new Set(files.map(({ proxy, isArchived }) => (isArchived ? `bucket (from ${proxy})` : proxy)));
  return (
    <>
      <tr>
        <th scope="row" class="wrap">
          <a href={linkToRecording(id)}>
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
              <a key={index} class="moment" href={linkToRecording(id, seconds)}>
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
