import { recordingIdOf } from '../../view.ts';
import type { RecordingFile } from '../../view.ts';
import { timeOfId } from '../../index.ts';
import type { recording as wire } from '@xylem/wire/recording';

const PAGE_RECORDINGS = 1_000;

export const NO_FILTER: wire.RecordingFilter = {
  id: '',
  user: '',
  node: '',
  leaf: '',
  sinceMs: 0,
  untilMs: 0,
  pageToken: '',
};

export interface FilePage {
  readonly files: RecordingFile[];
  /** The ID of the oldest listed recording if older ones match too, and otherwise empty. */
  readonly nextPageToken: string;
}

/**
 * Returns the files of the newest matching recordings. Recordings are filtered and sorted by the time in their ID,
 * which is the same for all parts.
 */
export function selectFiles(all: readonly RecordingFile[], filter: wire.RecordingFilter): FilePage {
  const matching = all.filter((file) => matchesFilter(file, filter));
  const ids = [...new Set(matching.map(recordingIdOf))].toSorted().toReversed();
  const nextPageToken = ids.length > PAGE_RECORDINGS ? (ids[PAGE_RECORDINGS - 1] ?? '') : '';
  return { files: matching.filter((file) => recordingIdOf(file) >= nextPageToken), nextPageToken };
}

/**
 * Merges pages from several sources. The result is cut at the newest page token, because older entries may be missing
 * from a source.
 */
export function mergePages(pages: readonly FilePage[]): FilePage {
  const merged = selectFiles(
    pages.flatMap(({ files }) => files),
    NO_FILTER,
  );
  const nextPageToken =
    [merged, ...pages]
      .map((page) => page.nextPageToken)
      .toSorted()
      .at(-1) ?? '';
  return { files: merged.files.filter((file) => recordingIdOf(file) >= nextPageToken), nextPageToken };
}

export function matchesFilter(
  file: Pick<RecordingFile, 'id' | 'partOf' | 'user' | 'address'>,
  { id, user, node, leaf, sinceMs, untilMs, pageToken }: wire.RecordingFilter,
): boolean {
  const recording = recordingIdOf(file);
  const { address } = file;
  const host = address.slice(0, address.lastIndexOf(':'));
  const dot = host.lastIndexOf('.');
  return (
    (id === '' || recording === id) &&
    (pageToken === '' || recording < pageToken) &&
    (user === '' || file.user === user) &&
    (node === '' || [address, host, host.slice(0, dot)].includes(node)) &&
    (leaf === '' || host.slice(dot + 1) === leaf) &&
    (sinceMs === 0 || timeOfId(recording) >= sinceMs) &&
    (untilMs === 0 || timeOfId(recording) < untilMs)
  );
}
