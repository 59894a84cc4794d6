/** JSON messages of the session recording API. */
import type { MatchingLine, RecordingFile } from '../view.ts';

/** Metadata of a recording file on the responding root proxy's own disk. */
export type RecordingMetadata = Omit<RecordingFile, 'proxy' | 'isArchived'>;

/** The recordings that root proxies have uploaded to the bucket, and those of the replicas that are not running. */
export interface ArchiveListing {
  readonly recordings: readonly (RecordingMetadata & { readonly proxy: string })[];
  /** The reason why the list is incomplete, or an empty string if it is complete. */
  readonly problem: string;
  /** Names the root proxies whose recordings are neither in the bucket nor reachable. */
  readonly omission?: string;
}

export interface RecordingSearchResult {
  readonly recordings: readonly { readonly id: string; readonly lines: readonly MatchingLine[] }[];
  /** False if the search stopped before the oldest recording, or could not read one. */
  readonly isComplete: boolean;
}
