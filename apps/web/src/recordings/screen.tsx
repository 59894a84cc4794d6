import { useSignalEffect } from '@preact/signals';
import { formatApproximateDuration } from '@xylem/status';
import { formatSize } from '../connections/rates.ts';
import { matrix } from '../live.ts';
import { path } from '../route.ts';
import { session } from '../session.ts';
import { Empty, Screen, LoadingIndicator } from '../ui/screen.tsx';
import { Search } from '../ui/search.tsx';
import type { FoundLine } from './messages.ts';
import { Player } from './player.tsx';
import {
  formatPlaybackTime,
  followRecordings,
  recordingMatches,
  recordings,
  recordingSearchState,
  unreachableProxies,
  recordingQuery,
} from './recordings.ts';
import type { Recording } from './recordings.ts';
import './recordings.css';
import { Table } from '../ui/table.tsx';

/** Limits the rendered rows to keep the list responsive. Search finds the rest. */
const MAX_ROWS = 200;

export function RecordingsScreen() {
  useSignalEffect(followRecordings);
  const all = recordings.value;
  const [, , , id, seconds = '0'] = path.value.split('/');
  if (all === undefined) return <Screen title="Recordings">{<LoadingIndicator what="recordings" />}</Screen>;
  const played = all.find((recording) => recording.id === id);
  if (played !== undefined) return <Player key={played.id} recording={played} from={Number(seconds)} />;
  const text = recordingQuery.value.toLowerCase().trim();
  const shown = all.filter((recording) => about(recording).includes(text) || recordingMatches.value.has(recording.id));
  return (
    <Screen title="Recordings" note={<Note />} tools={<Search label="Search names and output" text={recordingQuery} />}>
      {id !== undefined && <p class="more">That recording no longer exists.</p>}
      {shown.length > 0 && <List recordings={shown} />}
      {shown.length === 0 && (all.length === 0 ? <None /> : <NotFound />)}
    </Screen>
  );
}

function about({ user, login, address }: Recording): string {
  return `${user} ${login}@${address}`.toLowerCase();
}

function Note() {
  const quiet = matrix.value?.proxies.filter(({ silence }) => silence !== '').map(({ proxy }) => proxy) ?? [];
  const missing = [...new Set([...quiet, ...unreachableProxies.value])];
  if (missing.length > 0) return <>Missing recordings from unreachable root proxies: {missing.join(', ')}</>;
  if (recordingSearchState.value === 'busy') return <span role="status">Searching…</span>;
  if (recordingSearchState.value === 'cut')
    return <span role="status">Older recordings were not searched. Use a more specific search.</span>;
  return null;
}

function None() {
  return (
    <Empty title="No shell was recorded yet">
      <p>
        {session.value?.isAdmin
          ? 'A rule of the policy such as “record: [everyone]” says on which nodes shells are recorded.'
          : 'Your shells appear here where the policy has them recorded.'}
      </p>
    </Empty>
  );
}

function NotFound() {
  if (recordingSearchState.value === 'busy') return <LoadingIndicator what="what is found" />;
  return (
    <Empty title={`No shell has shown “${recordingQuery.value.trim()}”`}>
      <p>The search looks at names, nodes, and every line that was printed.</p>
    </Empty>
  );
}

function List({ recordings: shown }: { readonly recordings: readonly Recording[] }) {
  return (
    <>
      <Table
        label="Recorded shells"
        headings={['Shell', 'User', 'Began', 'Length', 'Size', 'Kept at']}
        kind="recordings"
      >
        {shown.slice(0, MAX_ROWS).map((recording) => (
          <Row key={recording.id} recording={recording} lines={recordingMatches.value.get(recording.id) ?? []} />
        ))}
      </Table>
      {shown.length > MAX_ROWS && <p class="more">{shown.length - MAX_ROWS} older ones: search for them.</p>}
    </>
  );
}

interface RowProps {
  readonly recording: Recording;
  readonly lines: readonly FoundLine[];
}

function Row({ recording, lines }: RowProps) {
  const { proxy, id, user, login, address, startedAtMs, durationMs, bytes, isRunning } = recording;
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
        <td>{isRunning ? 'still open' : formatApproximateDuration(durationMs)}</td>
        <td>{formatSize(bytes)}</td>
        <td class="dim">{proxy}</td>
      </tr>
      {lines.length > 0 && (
        <tr class="found">
          <td colSpan={6}>
            {lines.map(({ seconds, text }) => (
              <a key={seconds} href={`${to}/${Math.floor(seconds)}`}>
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
