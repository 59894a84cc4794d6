import { useSignalEffect } from '@preact/signals';
import { formatApproximateDuration } from '@xylem/status';
import { formatSize } from '../connections/rates.ts';
import { unresponsiveProxies } from '../live.ts';
import { path } from '../route.ts';
import { session } from '../session.ts';
import { Empty, Screen, LoadingIndicator } from '../ui/screen.tsx';
import { Search } from '../ui/search.tsx';
import type { MatchingLine } from './messages.ts';
import { Player } from './player.tsx';
import {
  formatPlaybackTime,
  followRecordings,
  recordingArchive,
  recordingMatches,
  recordings,
  recordingSearchState,
  unreachableProxies,
  recordingQuery,
} from './recordings.ts';
import type { ListedRecording } from './recordings.ts';
import './recordings.css';
import { Table } from '../ui/table.tsx';

/** Limits the rendered rows to keep the list responsive. Search finds the rest. */
const MAX_ROWS = 200;

export function RecordingsScreen() {
  useSignalEffect(followRecordings);
  const [all, archive] = [recordings.value, recordingArchive.value];
  const [, , , id, seconds = '0'] = path.value.split('/');
  if (all === undefined) return <Screen title="Recordings">{<LoadingIndicator what="recordings" />}</Screen>;
  const played = all.find((recording) => recording.id === id);
  if (played !== undefined) return <Player key={played.id} recording={played} from={Number(seconds)} />;
  const text = recordingQuery.value.toLowerCase().trim();
  const shown = all.filter(
    (recording) => searchableNames(recording).includes(text) || recordingMatches.value.has(recording.id),
  );
  return (
    <Screen title="Recordings" note={<Note />} tools={<Search label="Search names and output" text={recordingQuery} />}>
      {archive?.problem && <p class="remark">Recordings may be missing: {archive.problem}.</p>}
      {id !== undefined && archive?.problem === '' && <p class="more">That recording no longer exists.</p>}
      {shown.length > 0 && <List recordings={shown} />}
      {shown.length === 0 && (all.length === 0 ? <None /> : <NotFound />)}
    </Screen>
  );
}

function searchableNames({ user, login, address }: ListedRecording): string {
  return `${user} ${login}@${address}`.toLowerCase();
}

function Note() {
  const silent = unresponsiveProxies.value;
  const missing = [...new Set([...silent, ...unreachableProxies.value])];
  if (missing.length > 0) return <>Recordings may be missing. Unreachable root proxies: {missing.join(', ')}</>;
  if (recordingSearchState.value === 'busy') return <span role="status">Searching…</span>;
  if (recordingSearchState.value === 'partial')
    return <span role="status">Some recordings were not searched. Try again, or narrow your search.</span>;
  return null;
}

function None() {
  return (
    <Empty title="No recordings yet">
      <p>
        {(session.value?.mayAudit ?? session.value?.isAdmin)
          ? 'To record shells, add a rule such as “record: [everyone]” to the policy.'
          : 'Your sessions appear here when the policy requires them to be recorded.'}
      </p>
    </Empty>
  );
}

function NotFound() {
  if (recordingSearchState.value === 'busy') return <LoadingIndicator what="search results" />;
  return (
    <Empty title={`No recordings match “${recordingQuery.value.trim()}”`}>
      <p>The search covers user names, nodes and all terminal output.</p>
    </Empty>
  );
}

function List({ recordings: shown }: { readonly recordings: readonly ListedRecording[] }) {
  return (
    <>
      <Table
        label="Recorded shells"
        headings={['Shell', 'User', 'Started', 'Duration', 'Size', 'Stored on']}
        kind="recordings"
      >
        {shown.slice(0, MAX_ROWS).map((recording) => (
          <Row key={recording.id} recording={recording} lines={recordingMatches.value.get(recording.id) ?? []} />
        ))}
      </Table>
      {shown.length > MAX_ROWS && (
        <p class="more">{shown.length - MAX_ROWS} older recordings are not shown. Search to find them.</p>
      )}
    </>
  );
}

interface RowProps {
  readonly recording: ListedRecording;
  readonly lines: readonly MatchingLine[];
}

function Row({ recording, lines }: RowProps) {
  const { proxy, id, user, login, address, startedAtMs, durationMs, bytes, isRunning, isArchived } = recording;
  const to = `/recordings/${proxy}/${id}`;
  return (
    <>
      <tr>
        <th scope="row">
          <a href={to}>
            {login}@{address.replace(/:22$/, '')}
          </a>
        </th>
        <td>{user}</td>
        <td>{new Date(startedAtMs).toLocaleString(undefined, { dateStyle: 'medium', timeStyle: 'short' })}</td>
        <td>
          {isRunning && !isArchived
            ? 'in progress'
            : `${formatApproximateDuration(durationMs)}${isRunning ? ' (unfinished)' : ''}`}
        </td>
        <td>{formatSize(bytes)}</td>
        <td class="dim">{isArchived ? `bucket (from ${proxy})` : proxy}</td>
      </tr>
      {lines.length > 0 && (
        <tr class="found">
          <td colSpan={6}>
            {lines.map(({ seconds, text }, index) => (
              <a key={index} href={`${to}/${Math.floor(seconds)}`}>
                <time>{formatPlaybackTime(seconds)}</time>
                <code>{text}</code>
              </a>
            ))}
          </td>
        </tr>
      )}
    </>
  );
}
