import { formatApproximateDuration } from '@xylem/status/format';
import { useEffect } from 'preact/hooks';
import { formatSize } from '../connections/rates.ts';
import { screen } from '../route.ts';
import { Explanation } from '../ui/problem.tsx';
import { cancelUploads, uploads } from './uploads.ts';
import type { Progress } from './uploads.ts';

const MS_PER_SECOND = 1_000;

/** Shows upload progress on every screen. A failure stays visible until the user dismisses it. */
export function UploadStatus() {
  const now = uploads.value;
  const isFinished = now === undefined || now.done + now.problems.length === now.files;
  useEffect(() => {
    const ask = (event: Event): void => event.preventDefault();
    if (!isFinished) window.addEventListener('beforeunload', ask);
    return () => window.removeEventListener('beforeunload', ask);
  }, [isFinished]);
  // Completed uploads are shown only in the file browser.
  if (now === undefined || (now.done === now.files && screen.value !== 'files')) return null;
  const { files, done, bytes, sent, problems, interruption } = now;
  return (
    <section class="upload-status" aria-label="Uploads">
      <p role="status">
        {isFinished ? `${done} of ${files} ${files === 1 ? 'file' : 'files'} uploaded` : describeProgress(now)}
      </p>
      <progress aria-label="Upload progress" value={bytes === 0 ? 1 : sent} max={bytes === 0 ? 1 : bytes} />
      <ul>
        {interruption !== undefined && <li children={<Explanation of={interruption} />} />}
        {problems.map(({ name, error }, index) => (
          <li key={index}>
            {name}: <Explanation of={error} />
          </li>
        ))}
      </ul>
      <button type="button" class="quiet" onClick={cancelUploads}>
        {isFinished ? 'Close' : 'Stop'}
      </button>
    </section>
  );
}

function describeProgress({ files, done, bytes, sent, moved, movingSinceMs, interruption }: Progress): string {
  if (interruption !== undefined) return 'Interrupted. Resuming automatically…';
  const which = files === 1 ? 'Uploading' : `Uploading ${done + 1} of ${files}`;
  const rate = (moved * MS_PER_SECOND) / (performance.now() - movingSinceMs);
  if (moved === 0) return `${which}: ${formatSize(bytes)}`;
  return `${which}: ${formatSize(sent)} of ${formatSize(bytes)}, ${formatSize(rate)}/s, ${formatApproximateDuration(((bytes - sent) / rate) * MS_PER_SECOND)} left`;
}
