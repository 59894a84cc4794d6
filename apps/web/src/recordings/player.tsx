import { useSignal } from '@preact/signals';
import { useEffect, useRef } from 'preact/hooks';
import { escapeUnprintable } from '@xylem/base';
import { formatPlaybackTime, isDatabaseSession } from '@xylem/recordings/view';
import type { ListedRecording } from '@xylem/recordings/view';
import { linkToAudit, linkToUser, queryString } from '../route.ts';
import { apiRequest, mayAudit, sessionUrl } from '../session.ts';
import { Icon } from '../ui/icon.tsx';
import { Explanation } from '../ui/problem.tsx';
import { formatDateTime } from '../ui/time.ts';
import type { Cast, Playback } from './playback.ts';
import { databaseNodes } from './recordings.ts';
import { Statements } from './statements.tsx';
import { Timeline } from './timeline.tsx';
import { describeRecording } from './title.ts';
import { Verdict } from './verdict.tsx';

interface PlayerProps {
  readonly id: string;
  /**
   * The recording's list entry. Undefined if the recording is not listed, for example because it is too old for the
   * bucket listing.
   */
  readonly listed: ListedRecording | undefined;
  /** Start position in seconds. */
  readonly from: number;
}

const SPEEDS = [1, 2, 4, 8];

/**
 * Returns the recording's URL. Prefers a root proxy that stores one of the recording's files, because other root
 * proxies may run a release that cannot fetch the file.
 */
function urlOf(id: string, listed: ListedRecording | undefined): string {
  const holder = listed?.files.findLast(({ isArchived }) => !isArchived)?.proxy;
  return `${holder === undefined ? '' : `/at/${holder}`}/api/recordings/${id}.cast`;
}

export function Player({ id, listed, from }: PlayerProps) {
  const element = useRef<HTMLDivElement>(null);
  const cast = useSignal<Cast | undefined>(undefined);
  const playback = useSignal<Playback | undefined>(undefined);
  const note = useSignal<unknown>('Loading…');
  const file = urlOf(id, listed);
  useEffect(() => {
    const unmounted = new AbortController();
    const start = async (): Promise<void> => {
      const [loaded, answer] = await Promise.all([
        import('./playback.ts'),
        apiRequest('GET', file, undefined, unmounted.signal),
      ]);
      const read = await loaded.readCast(answer);
      if (unmounted.signal.aborted || element.current === null) return;
      document.title = `${describeRecording(read, databaseNodes.value).title} · Recordings · Xylem`;
      note.value = read.isCut ? 'This recording is too long to play in full. Download it to see the rest.' : '';
      cast.value = read;
      if (read.entries.length === 0 || isDatabaseSession(read.entries)) return;
      playback.value = new loaded.Playback(read, element.current);
      playback.value.seek(from);
      playback.value.play();
    };
    start().catch((error: unknown) => (note.value = error));
    return () => {
      unmounted.abort();
      playback.value?.close();
    };
  }, []);
  const pauseAt = (seconds: number): void => {
    playback.value?.pause();
    playback.value?.seek(seconds);
  };
  const isEmpty = cast.value?.entries.length === 0;
  const isDatabase = isDatabaseSession(cast.value?.entries ?? []);
  return (
    <main id="main" tabIndex={-1} class="player">
      <Heading about={cast.value ?? listed} file={playback.value || isDatabase ? file : undefined} />
      {cast.value && <Verdict id={id} cast={cast.value} />}
      <div class="text" hidden={isEmpty || isDatabase}>
        <div ref={element} class="cells" />
        {note.value !== '' && (
          <p class="note" role="status">
            <Explanation of={note.value} />
          </p>
        )}
      </div>
      {cast.value && isDatabase && <Statements cast={cast.value} />}
      {playback.value && <Controls playback={playback.value} />}
      {cast.value && playback.value && <Timeline cast={cast.value} seek={pauseAt} />}
    </main>
  );
}

interface HeadingProps {
  readonly about: Cast | ListedRecording | undefined;
  /** The URL to download, if there is anything to play. */
  readonly file: string | undefined;
}

function Heading({ about, file }: HeadingProps) {
  const title = about === undefined ? 'Recording' : describeRecording(about, databaseNodes.value).title;
  return (
    <header class="heading">
      <a href={`/recordings${queryString.value}`} class="back" aria-label="All recordings">
        <Icon name="back" />
      </a>
      <h1>{title}</h1>
      {about?.user && (
        <p>
          {mayAudit() ? <a href={linkToUser(about.user)}>{about.user}</a> : about.user}
          {!title.includes(about.login) && ` as ${escapeUnprintable(about.login)}`}, {formatDateTime(about.startedAtMs)}
        </p>
      )}
      <div class="tools">
        {about?.user && mayAudit() && (
          <a class="button" href={linkToAudit('sessions', { user: about.user })}>
            User's sessions
          </a>
        )}
        {file !== undefined && (
          <a class="button" href={sessionUrl(file)} download="">
            Download
          </a>
        )}
      </div>
    </header>
  );
}

function Controls({ playback }: { readonly playback: Playback }) {
  const { position, isPlaying, speed, length } = playback;
  const at = Math.min(position.value, length);
  return (
    <footer>
      <button
        type="button"
        class="quiet square"
        autofocus
        aria-label={isPlaying.value ? 'Pause' : 'Play'}
        onClick={() => (isPlaying.value ? playback.pause() : playback.play())}
      >
        <Icon name={isPlaying.value ? 'pause' : 'play'} />
      </button>
      <input
        type="range"
        aria-label="Position"
        aria-valuetext={`${formatPlaybackTime(at)} of ${formatPlaybackTime(length)}`}
        min={0}
        max={length}
        step="any"
        value={at}
        onInput={({ currentTarget }) => playback.seek(currentTarget.valueAsNumber)}
      />
      <time>
        {formatPlaybackTime(at)} / {formatPlaybackTime(length)}
      </time>
      <select
        aria-label="Speed"
        value={speed.value}
        onChange={({ currentTarget }) => (speed.value = Number(currentTarget.value))}
      >
        {SPEEDS.map((times) => (
          <option key={times} value={times}>
            {times}×
          </option>
        ))}
      </select>
      {document.fullscreenEnabled && (
        <button type="button" class="square" aria-label="Full screen" title="Full screen" onClick={toggleFullScreen}>
          <Icon name="expand" />
        </button>
      )}
    </footer>
  );
}

function toggleFullScreen(): void {
  void (document.fullscreenElement ? document.exitFullscreen() : document.querySelector('main')?.requestFullscreen());
}
