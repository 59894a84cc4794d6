/** Lists each recording once, however many files and root proxies hold it. */
import { timeOfId } from './id.ts';

export interface MatchingLine {
  /** Offset from the start of the recording. */
  readonly seconds: number;
  readonly text: string;
}

/** A whole unsigned recording, or a part of a signed one. */
export interface RecordingFile {
  readonly id: string;
  /** Set if the file holds segments: the ID of the recording of which it is a part. */
  readonly partOf?: string | undefined;
  /** The root proxy that wrote the file. */
  readonly proxy: string;
  /** True if the file is read from the bucket or from a stopped replica's files, and not from a running root proxy. */
  readonly isArchived: boolean;
  readonly user: string;
  /** The account on the node, or the container of a kubectl session. */
  readonly login: string;
  /** The node and port, such as `web.berlin:22`. */
  readonly address: string;
  /** Unix time in milliseconds. */
  readonly startedAtMs: number;
  readonly durationMs: number;
  readonly bytes: number;
  readonly isRunning: boolean;
  readonly isEncrypted?: boolean | undefined;
  /** True if the file is a part that does not end with the recording's final segment. */
  readonly lacksEnd?: boolean | undefined;
  /** True if the file has lost its header, so that its recording, user and node are unknown. */
  readonly isLost?: boolean | undefined;
}

export interface ListedRecording<File extends RecordingFile = RecordingFile> extends Pick<
  RecordingFile,
  'id' | 'user' | 'login' | 'address' | 'startedAtMs' | 'durationMs' | 'bytes'
> {
  /**
   * `unfinished` means that no listed file contains the final segment. `lost` means that the file has no readable
   * header.
   */
  readonly state: 'running' | 'unfinished' | 'lost' | 'ended';
  readonly isEncrypted: boolean;
  /** Oldest first. */
  readonly files: readonly [File, ...File[]];
}

const MAX_LINES = 3;
/**
 * Allowed difference between the time in a recording's ID and the creation of its first file, which come from different
 * clocks.
 */
const FIRST_FILE_MS = 10_000;

/** The notes that listings show for incomplete recordings, by state. */
export const LOSS_NOTES = { unfinished: 'unfinished, end lost or delayed', lost: 'lost' } as const;

/** Returns the period in which the first file of a recording was created. */
export function periodOfFirstFile(id: string): { readonly sinceMs: number; readonly untilMs: number } {
  return { sinceMs: timeOfId(id) - FIRST_FILE_MS, untilMs: timeOfId(id) + FIRST_FILE_MS };
}

/** Explains why a recording was not found. Returns undefined unless a file from its `periodOfFirstFile` is lost. */
export function explainLoss(files: readonly RecordingFile[]): string | undefined {
  const lost = files.find(({ isLost }) => isLost === true);
  if (lost === undefined) return undefined;
  const cause = `${lost.id}.cast, which root proxy ${lost.proxy} created when the session started, is empty or has no header`;
  return `is probably lost: ${cause}; restore the file from a backup and restart the root proxy`;
}

export function recordingIdOf({ id, partOf }: Pick<RecordingFile, 'id' | 'partOf'>): string {
  return partOf ?? id;
}

/**
 * Returns the recordings, newest first. A file on a root proxy is preferred to the copy in the bucket, unless the root
 * proxy's file was truncated.
 */
export function groupRecordingFiles<File extends RecordingFile>(all: readonly File[]): ListedRecording<File>[] {
  const preferredLast = all.toSorted((a, b) => Number(b.isArchived) - Number(a.isArchived));
  const distinct = new Map<string, File>();
  for (const file of preferredLast)
    if (file.isRunning || file.bytes >= (distinct.get(file.id)?.bytes ?? 0)) distinct.set(file.id, file);
  const groups = new Map<string, [File, ...File[]]>();
  for (const file of [...distinct.values()].toSorted((a, b) => a.startedAtMs - b.startedAtMs)) {
    const group = groups.get(recordingIdOf(file));
    if (group === undefined) groups.set(recordingIdOf(file), [file]);
    else group.push(file);
  }
  return [...groups.values()].map(joinFiles).toSorted((a, b) => b.startedAtMs - a.startedAtMs);
}

function joinFiles<File extends RecordingFile>(files: readonly [File, ...File[]]): ListedRecording<File> {
  const [first] = files;
  const { user, login, address } = first;
  const id = recordingIdOf(first);
  const endOf = (file: File): number => file.startedAtMs + file.durationMs;
  // The most recently written part determines the state, because a part stays open for a while after the agent has
  // switched root proxies.
  const latest = files.reduce((a, b) => (endOf(b) >= endOf(a) ? b : a));
  // The first part may be missing, so bound the start time by the ID's timestamp, which has a resolution of one second.
  const startedAtMs = first.partOf === undefined ? first.startedAtMs : Math.min(first.startedAtMs, timeOfId(id) + 999);
  return {
    id,
    user,
    login,
    address,
    startedAtMs,
    durationMs: endOf(latest) - startedAtMs,
    bytes: files.reduce((sum, { bytes }) => sum + bytes, 0),
    state: stateOf(files, latest),
    isEncrypted: files.some(({ isEncrypted }) => isEncrypted === true),
    files,
  };
}

function stateOf(files: readonly RecordingFile[], latest: RecordingFile): ListedRecording['state'] {
  if (latest.isLost === true) return 'lost';
  if (latest.isRunning) return latest.isArchived ? 'unfinished' : 'running';
  return files.every(({ lacksEnd }) => lacksEnd === true) ? 'unfinished' : 'ended';
}

/** Joins the matches in the parts of one recording, which may overlap. */
export function mergeMatchingLines(lines: readonly MatchingLine[]): readonly MatchingLine[] {
  const distinct = new Map(lines.map((line) => [`${line.seconds} ${line.text}`, line]));
  return [...distinct.values()].toSorted((a, b) => a.seconds - b.seconds).slice(0, MAX_LINES);
}

/** Formats an offset or a duration, such as `1:02:03`. */
export function formatPlaybackTime(seconds: number): string {
  const parts = [Math.floor(seconds / 3_600), Math.floor(seconds / 60) % 60, Math.floor(seconds) % 60];
  const shown = parts[0] === 0 ? parts.slice(1) : parts;
  return shown.map((part, index) => String(part).padStart(index === 0 ? 1 : 2, '0')).join(':');
}
