import { useMemo } from 'preact/hooks';
import { formatPlaybackTime, listActivities } from '@xylem/recordings/view';
import { formatSize } from '@xylem/status';
import { Table } from '../ui/table.tsx';
import type { Cast } from './playback.ts';

interface ActivitiesProps {
  readonly id: string;
  readonly cast: Cast;
  readonly seek: (seconds: number) => void;
}

/** Limits the rendered rows to keep the player responsive. */
const MAX_ROWS = 1_000;

/** The commands, file operations and other activities of a session. */
export function Activities({ id, cast, seek }: ActivitiesProps) {
  const rows = useMemo(() => listActivities(cast.entries), [cast]);
  if (rows.length === 0) return null;
  return (
    <div class="activity-list">
      <Table label="Activities" headings={['Time', 'Action', 'Details', 'Result', 'Size']} kind="activities">
        {rows.slice(0, MAX_ROWS).map(({ seconds, kind, subject, result, isFailed, bytes }, index) => (
          <tr key={index}>
            <th scope="row">
              <button
                type="button"
                class="quiet"
                aria-label={`Go to ${formatPlaybackTime(seconds)}`}
                onClick={() => seek(seconds)}
              >
                {formatPlaybackTime(seconds)}
              </button>
            </th>
            <td>{kind}</td>
            <td class="subject">{subject}</td>
            <td class={isFailed ? 'bad' : ''}>{result}</td>
            <td>{bytes !== undefined && formatSize(bytes)}</td>
          </tr>
        ))}
      </Table>
      {rows.length > MAX_ROWS && (
        <p class="more">
          {rows.length - MAX_ROWS} later rows are not shown. To list all, run <code>xylem recordings show {id}</code>.
        </p>
      )}
    </div>
  );
}
