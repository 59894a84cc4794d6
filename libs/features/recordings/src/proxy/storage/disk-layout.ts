/** The layout of a root proxy's directory of recordings. */
import { join } from 'node:path';
import { RECORDING_ID, timeOfId } from '../../index.ts';
import type { RecordingMetadata } from '../messages.ts';

export const EXTENSION = '.cast';
/** The subdirectory with each recording's search index and upload marker. Both can be deleted without loss. */
export const INDEX_DIRECTORY = 'index';
export const SIDE_FILES = ['index', 'uploaded'] as const;

export function recordingPath(directory: string, id: string): string {
  return join(directory, id + EXTENSION);
}

export function sidePath(directory: string, id: string, kind: (typeof SIDE_FILES)[number]): string {
  return join(directory, INDEX_DIRECTORY, `${id}.${kind}`);
}

export function summariesPath(directory: string): string {
  return join(directory, INDEX_DIRECTORY, 'summaries.jsonl');
}

/** Returns the IDs of the recordings among a directory's file names, oldest first. */
export function listRecordingIds(names: readonly string[]): readonly string[] {
  return names
    .filter((name) => name.endsWith(EXTENSION))
    .map((name) => name.slice(0, -EXTENSION.length))
    .filter((id) => RECORDING_ID.test(id))
    .toSorted();
}

/** Describes a file whose header cannot be read. */
export function describeLostFile(id: string): RecordingMetadata {
  const unknown = { user: '', login: '', address: '', durationMs: 0, bytes: 0 };
  return { ...unknown, id, startedAtMs: timeOfId(id) || 0, isRunning: false, isLost: true };
}
