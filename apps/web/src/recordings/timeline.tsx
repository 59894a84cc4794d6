import { useSignal } from '@preact/signals';
import { useMemo } from 'preact/hooks';
import { formatPlaybackTime, listActivities, transcribe } from '@xylem/recordings/view';
import { formatSize } from '@xylem/status/format';
import { PagedTable } from '../ui/paged-table.tsx';
import { ONCE, QueryResult, useQuery } from '../ui/query.tsx';
import { Search } from '../ui/search.tsx';
import type { Cast } from './playback.ts';

interface TimelineProps {
  readonly cast: Cast;
  readonly seek: (seconds: number) => void;
}

/**
 * Shows a session's transcript, and its commands, file operations and other activities. Clicking a row moves the player
 * to that time.
 */
export function Timeline({ cast, seek }: TimelineProps) {
  const search = useSignal('');
  const wanted = search.value.trim().toLowerCase();
  const has = (text: string): boolean => text.toLowerCase().includes(wanted);
  const transcript = useQuery([cast], () => transcribe(cast.entries), ONCE);
  const lines = transcript.value.value?.lines.filter(({ text }) => has(text)) ?? [];
  const activities = useMemo(() => listActivities(cast.entries), [cast]).filter(({ subject }) => has(subject));
  const link = (seconds: number, text: string) => (
    <button type="button" class="quiet moment" onClick={() => seek(seconds)}>
      <time>{formatPlaybackTime(seconds)}</time> <code>{text}</code>
    </button>
  );
  return (
    <details class="timeline" open>
      <summary>Transcript</summary>
      <Search label="Search the transcript" text={search} />
      <div key={wanted}>
        <section>
          <PagedTable
            label="Transcript"
            headings={[lines.length === 0 ? 'No output found' : 'Output']}
            items={lines}
            size={500}
          >
            {({ seconds, text }) => (
              <tr>
                <td>{link(seconds, text)}</td>
              </tr>
            )}
          </PagedTable>
        </section>
        {activities.length > 0 && (
          <section>
            <PagedTable
              label="Activities"
              headings={['Activity', 'Action', 'Result', 'Size']}
              items={activities}
              size={500}
            >
              {({ seconds, kind, subject, result, isFailed, bytes }) => (
                <tr>
                  <td class="wrap">{link(seconds, subject)}</td>
                  <td>{kind}</td>
                  <td class={isFailed ? 'bad' : ''}>{result}</td>
                  <td>{bytes !== undefined && formatSize(bytes)}</td>
                </tr>
              )}
            </PagedTable>
          </section>
        )}
      </div>
      <QueryResult query={transcript} what="the transcript">
        {({ isCut }) => isCut && <p class="more">The transcript is too long. Download the recording for the rest.</p>}
      </QueryResult>
    </details>
  );
}
