import { useSignalEffect } from '@preact/signals';
import { escapeUnprintable } from '@xylem/base';
import { formatPlaybackTime, LOSS_NOTES, mergeMatchingLines, RECORDING_ID } from '@xylem/recordings/view';
import type { ListedRecording, MatchingLine } from '@xylem/recordings/view';
import { formatApproximateDuration, formatSize } from '@xylem/status';
import { formatCommand } from '../commands/shell.ts';
import { unresponsiveProxies } from '../live.ts';
import { linkToRecording, path, queryString } from '../route.ts';
import { mayAudit } from '../session.ts';
import { Copyable } from '../ui/copy.tsx';
import { Empty, Screen, LoadingIndicator } from '../ui/screen.tsx';
import { Search } from '../ui/search.tsx';
import { State } from '../ui/state.tsx';
import { Player } from './player.tsx';
import {
  followRecordings,
  nameRecording,
  recordingArchive,
  recordingMatches,
  recordings,
  recordingSearchState,
  unreachableProxies,
  recordingQuery,
} from './recordings.ts';
import './recordings.css';
import { Table } from '../ui/table.tsx';
import { formatDateTime } from '../ui/time.ts';

/** Limits the rendered rows to keep the list responsive. Search finds the rest. */
const MAX_ROWS = 200;

export function RecordingsScreen() {
  useSignalEffect(followRecordings);
  const [all, archive] = [recordings.value, recordingArchive.value];
  // Earlier releases had the root proxy's name before the ID.
  const segments = path.value.split('/').slice(2);
  const [id = '', seconds = '0'] = RECORDING_ID.test(segments[0] ?? '') ? segments : segments.slice(1);
  if (all === undefined) return <Screen title="Recordings">{<LoadingIndicator what="recordings" />}</Screen>;
  if (RECORDING_ID.test(id))
    return <Player key={id} id={id} listed={all.find((each) => each.id === id)} from={Number(seconds) || 0} />;
  const text = recordingQuery.value.toLowerCase().trim();
  const user = new URLSearchParams(queryString.value).get('user');
  const ofUser = all.filter((recording) => user === null || recording.user === user);
  const shown = ofUser.filter(
    (recording) => searchableNames(recording).includes(text) || linesOf(recording).length > 0,
  );
  return (
    <Screen title="Recordings" note={<Note />} tools={<Search label="Search names and output" text={recordingQuery} />}>
      {archive?.problem && <p class="remark">Recordings may be missing: {archive.problem}.</p>}
      {user !== null && (
        <p class="remark">
          Only the sessions of {user}. <a href="/recordings">Show all</a>
        </p>
      )}
      {shown.length > 0 && <List recordings={shown} />}
      {shown.length === 0 && (ofUser.length === 0 ? <None /> : <NotFound />)}
      {text !== '' && ofUser.some(({ isEncrypted }) => isEncrypted) && <NotSearched text={text} />}
    </Screen>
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
  return `${user} ${login}@${address}`.toLowerCase();
}

function Note() {
  const silent = unresponsiveProxies.value;
  const missing = [...new Set([...silent, ...unreachableProxies.value])];
  if (missing.length > 0)
    return (
      <>
        Recordings may be missing.{' '}
        {mayAudit() ? `Unreachable root proxies: ${missing.join(', ')}` : 'A server is unreachable.'}
      </>
    );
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
      <p>The search covers user names, nodes, terminal output and database statements.</p>
    </Empty>
  );
}

function List({ recordings: shown }: { readonly recordings: readonly ListedRecording[] }) {
  return (
    <>
      <Table
        label="Recorded sessions"
        headings={[
          'Session',
          'User',
          'Started',
          { extra: 'Duration' },
          { extra: 'Size' },
          ...(mayAudit() ? [{ extra: 'Stored on' }] : []),
        ]}
        kind="recordings"
      >
        {shown.slice(0, MAX_ROWS).map((recording) => (
          <Row key={recording.id} recording={recording} lines={linesOf(recording)} />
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
  const { id, user, startedAtMs, durationMs, bytes, state, isEncrypted, files } = recording;
  const places = new Set(files.map(({ proxy, isArchived }) => (isArchived ? `bucket (from ${proxy})` : proxy)));
  return (
    <>
      <tr>
        <th scope="row">
          <a href={linkToRecording(id)}>
            {nameRecording(recording)}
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
              <a key={index} href={linkToRecording(id, seconds)}>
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
