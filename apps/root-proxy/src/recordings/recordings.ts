import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, open, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { errorMessage } from '@xylem/base';
import type { RecordingMetadata } from '@xylem/web';
import * as z from 'zod';
import { RECORDING_ID } from './bucket-layout.ts';
import { isOwnedBy } from './ownership.ts';
import type { RecordingOwner } from './ownership.ts';
import { Recording } from './recording.ts';
import { SearchIndex } from './search-index.ts';
import type { RecordingExtent } from './search-index.ts';
import type { SearchableRecordings } from './search.ts';
import type { TextQuery } from './text-query.ts';
import type { RecordedShell } from '../telemetry/events.ts';

/** The size of a terminal in characters. */
export interface TerminalDimensions {
  readonly columns: number;
  readonly rows: number;
}

export interface RecordingStoreOptions {
  readonly directory: string;
  readonly maxBytes: number;
  /** The location of the bucket to which recordings are uploaded, if there is one. */
  readonly uploadsTo?: string | undefined;
  /** Called when a shell is closed because it cannot be recorded. */
  readonly onProblem: (detail: string) => void;
  /** Called when a recording is deleted to free space, unless the bucket has a complete copy. */
  readonly onRemoved: (id: string, shell: RecordedShell) => void;
}

/** A recorded shell and the ID of its user. Recordings of earlier releases have no ID. */
interface OwnedShell extends RecordedShell {
  readonly userId?: string | undefined;
}

interface StoredRecording extends OwnedShell {
  readonly startedAtMs: number;
  /** File size, which grows while the shell is open. */
  bytes: number;
  /** The recording in progress, or the metadata read from a file that was written before the last restart. */
  recording: Pick<Recording, 'durationMs' | 'isRunning' | 'extent'>;
  readonly index: SearchIndex;
  /** Whether the bucket has a complete copy. */
  isUploaded: boolean;
}

/** A recording that has not been fully uploaded to the bucket. */
export interface PendingRecording extends OwnedShell {
  readonly id: string;
  readonly startedAtMs: number;
  readonly durationMs: number;
  readonly path: string;
  readonly extent: RecordingExtent;
  readonly index: SearchIndex;
}

/** Maximum number of recordings. Each takes a few hundred bytes of memory. */
const MAX_RECORDINGS = 10_000;
/**
 * Age below which a recording counts as recent, long enough to cover a long weekend. Users cannot evict their recent
 * recordings by producing more output.
 */
const RECENT_MS = 3 * 86_400_000;
/**
 * The fraction of storage that one user's recent recordings may use. Older recordings are deleted before recent ones.
 */
const RECENT_SHARE = 0.25;
const MAX_HEADER_BYTES = 4_096;
const EXTENSION = '.cast';
/** The subdirectory with each recording's search index and upload marker. Both can be deleted without loss. */
const INDEX_DIRECTORY = 'index';
const SIDE_FILES = ['index', 'uploaded'] as const;
const MS_PER_SECOND = 1_000;

/** The asciicast v2 header. Players ignore unknown fields. */
const header = z.object({
  version: z.literal(2),
  timestamp: z.number(),
  xylem: z.object({ user: z.string(), userId: z.string().optional(), login: z.string(), address: z.string() }),
});

/**
 * Stores this root proxy's session recordings, one asciicast v2 file each. When storage is full, it first deletes
 * recordings that are already in the bucket, and then the oldest recording of the user who uses the most storage.
 */
export class RecordingStore implements SearchableRecordings {
  readonly searchConcurrency = 4;
  readonly #options: RecordingStoreOptions;
  /** Recordings by ID, oldest first. Loaded from the directory on first use. */
  #stored: Promise<Map<string, StoredRecording>> | undefined;
  #bytes = 0;
  /** Background indexing, which handles one recording at a time. */
  #indexing: Promise<void> = Promise.resolve();
  #isClosed = false;

  constructor(options: RecordingStoreOptions) {
    this.#options = options;
  }

  /** Starts recording a shell. Rejects with a user-facing message on failure. */
  async start(
    { user, userId, login, address }: OwnedShell,
    { columns: width, rows: height }: TerminalDimensions,
  ): Promise<Recording> {
    const { directory } = this.#options;
    const kept = await this.#known();
    const startedAtMs = Date.now();
    const id = `${new Date(startedAtMs).toISOString().replace(/[-:]|\..*/g, '')}-${randomBytes(4).toString('hex')}`;
    const file = await open(join(directory, id + EXTENSION), 'ax', 0o600).catch(unwritable);
    const recording = new Recording(
      {
        file,
        reserve: (bytes) => this.#reserve(kept, id, bytes),
        onDiskFull: () => this.#removeOldest(kept),
        onClosed: () => this.#queueIndexing(kept, id),
      },
      {
        version: 2,
        width,
        height,
        timestamp: Math.floor(startedAtMs / MS_PER_SECOND),
        title: `${login}@${address}`,
        env: { TERM: 'xterm-256color' },
        xylem: { user, userId, login, address },
      },
    );
    void recording.failed.then(this.#options.onProblem);
    kept.set(id, {
      user,
      userId,
      login,
      address,
      startedAtMs,
      bytes: 0,
      recording,
      index: this.#indexOf(id),
      isUploaded: false,
    });
    if (kept.size > MAX_RECORDINGS) await this.#removeOldest(kept);
    return recording;
  }

  /** Lists the recordings of `owner`, or of all users if it is undefined, newest first. */
  async list(owner?: RecordingOwner): Promise<readonly RecordingMetadata[]> {
    return [...(await this.#known())]
      .filter(([, entry]) => owner === undefined || isOwnedBy(entry, owner))
      .map(([id, entry]) => {
        const { login, address, startedAtMs, bytes } = entry;
        const { durationMs, isRunning } = entry.recording;
        return { id, user: entry.user, login, address, startedAtMs, bytes, durationMs, isRunning };
      })
      .toReversed();
  }

  async *candidates(id: string, query: TextQuery, signal: AbortSignal): AsyncGenerator<Buffer> {
    const kept = await this.#known();
    const entry = kept.get(id);
    try {
      if (entry !== undefined) yield* entry.index.candidates(query, entry.recording.extent, signal);
    } catch (error) {
      if (existsSync(this.pathOf(id))) throw error;
    }
  }

  /** Starts indexing the recordings that an earlier process left without an index, newest first. */
  indexInBackground(): void {
    const queueAll = (kept: ReadonlyMap<string, StoredRecording>): void => {
      for (const id of [...kept.keys()].toReversed()) this.#queueIndexing(kept, id);
    };
    this.#existing().then(queueAll, (error: unknown) => this.#options.onProblem(errorMessage(error)));
  }

  /** Lists the recordings that have not been fully uploaded to the bucket, newest first. */
  async pendingUploads(): Promise<readonly PendingRecording[]> {
    return [...(await this.#existing())]
      .filter(([, { isUploaded }]) => !isUploaded)
      .map(([id, { user, userId, login, address, startedAtMs, index, recording }]) => {
        const { durationMs, extent } = recording;
        return { id, user, userId, login, address, startedAtMs, durationMs, path: this.pathOf(id), extent, index };
      })
      .toReversed();
  }

  async markUploaded(id: string): Promise<void> {
    const entry = (await this.#known()).get(id);
    if (entry === undefined) return;
    entry.isUploaded = true;
    // Without the marker, the recording is merely uploaded again after a restart.
    await writeFile(this.#sidePath(id, 'uploaded'), this.#options.uploadsTo ?? '', { mode: 0o600 }).catch(
      () => undefined,
    );
  }

  async has(id: string): Promise<boolean> {
    return (await this.#known()).has(id);
  }

  /** Path of a recording's file. */
  pathOf(id: string): string {
    return join(this.#options.directory, id + EXTENSION);
  }

  /** Completes the files of shells that are being recorded. */
  async close(): Promise<void> {
    this.#isClosed = true;
    if (this.#stored === undefined) return;
    const recordings = [...(await this.#stored.catch(() => new Map<string, StoredRecording>())).values()].map(
      ({ recording }) => recording,
    );
    await Promise.all(recordings.filter((recording) => recording instanceof Recording).map((each) => each.end()));
    await this.#indexing;
  }

  /** Like `#known`, but does not create the directory on a root proxy that has never recorded anything. */
  async #existing(): Promise<Map<string, StoredRecording>> {
    return this.#stored !== undefined || existsSync(this.#options.directory) ? this.#known() : new Map();
  }

  #queueIndexing(kept: ReadonlyMap<string, StoredRecording>, id: string): void {
    const mustStop = (): boolean => this.#isClosed || !kept.has(id);
    this.#indexing = this.#indexing.then(async () => {
      const entry = kept.get(id);
      // An indexing failure only slows searches down, because they fall back to reading the recording itself.
      await entry?.index.update(entry.recording.extent, mustStop).catch(() => undefined);
      if (!kept.has(id)) await this.#removeSideFiles(id);
    });
  }

  #indexOf(id: string): SearchIndex {
    return new SearchIndex(this.pathOf(id), this.#sidePath(id, 'index'));
  }

  #sidePath(id: string, kind: (typeof SIDE_FILES)[number]): string {
    return join(this.#options.directory, INDEX_DIRECTORY, `${id}.${kind}`);
  }

  async #removeSideFiles(id: string): Promise<void> {
    await Promise.allSettled(SIDE_FILES.map((kind) => rm(this.#sidePath(id, kind), { force: true })));
  }

  #known(): Promise<Map<string, StoredRecording>> {
    this.#stored ??= this.#read().catch((error: unknown) => {
      this.#stored = undefined;
      throw error;
    });
    return this.#stored;
  }

  async #read(): Promise<Map<string, StoredRecording>> {
    const { directory, uploadsTo } = this.#options;
    const kept = new Map<string, StoredRecording>();
    await mkdir(directory, { recursive: true, mode: 0o700 }).catch(unwritable);
    const ids = (await readdir(directory))
      .filter((name) => name.endsWith(EXTENSION))
      .map((name) => name.slice(0, -EXTENSION.length))
      .filter((id) => RECORDING_ID.test(id))
      .toSorted();
    for (const id of ids) {
      const entry = await readEntry(this.pathOf(id));
      if (entry === undefined) continue;
      const marker = uploadsTo && (await readFile(this.#sidePath(id, 'uploaded'), 'utf8').catch(() => ''));
      const isUploaded = uploadsTo !== undefined && marker === uploadsTo;
      kept.set(id, { ...entry, index: this.#indexOf(id), isUploaded });
      this.#bytes += entry.bytes;
    }
    // Remove index files whose recording was deleted by an operator or by an earlier release.
    for (const name of await readdir(join(directory, INDEX_DIRECTORY)).catch(() => [])) {
      const [id = ''] = name.split('.');
      if (RECORDING_ID.test(id) && !kept.has(id)) await this.#removeSideFiles(id);
    }
    return kept;
  }

  async #reserve(kept: Map<string, StoredRecording>, id: string, bytes: number): Promise<void> {
    const entry = kept.get(id);
    if (this.#recentOf(kept, entry) + bytes > this.#options.maxBytes * RECENT_SHARE)
      throw new Error('your sessions of the last three days have used up your recording quota');
    while (this.#bytes + bytes > this.#options.maxBytes) {
      if (!(await this.#removeOldest(kept))) throw new Error('the recording storage is full');
    }
    if (entry !== undefined) entry.bytes += bytes;
    this.#bytes += bytes;
  }

  /** Returns the storage charged for a recording. There is a minimum, because even a short one uses memory. */
  #roomOf({ bytes }: StoredRecording): number {
    return bytes + this.#options.maxBytes / MAX_RECORDINGS;
  }

  /** Returns the storage used by the recent recordings of a shell's user. */
  #recentOf(kept: ReadonlyMap<string, StoredRecording>, shell: OwnedShell | undefined): number {
    if (shell === undefined) return 0;
    const owner = { user: shell.user, userId: shell.userId, userCreatedAtMs: 0 };
    let room = 0;
    for (const entry of kept.values()) if (isOwnedBy(entry, owner) && isRecent(entry)) room += this.#roomOf(entry);
    return room;
  }

  /**
   * Deletes one finished recording, preferring uploaded ones, then those that are not recent, then those of the user
   * who uses the most storage. Returns false if no recording is finished.
   */
  async #removeOldest(kept: Map<string, StoredRecording>): Promise<boolean> {
    const room = new Map<string, number>();
    for (const entry of kept.values()) room.set(entry.user, (room.get(entry.user) ?? 0) + this.#roomOf(entry));
    const [oldest] = [...kept]
      .filter(([, { recording }]) => !recording.isRunning)
      .toSorted(
        ([, a], [, b]) =>
          Number(b.isUploaded) - Number(a.isUploaded) ||
          Number(isRecent(a)) - Number(isRecent(b)) ||
          (room.get(b.user) ?? 0) - (room.get(a.user) ?? 0),
      );
    if (oldest === undefined) return false;
    const [id, shell] = oldest;
    kept.delete(id);
    this.#bytes -= shell.bytes;
    await rm(this.pathOf(id), { force: true });
    await this.#removeSideFiles(id);
    if (!shell.isUploaded) this.#options.onRemoved(id, shell);
    return true;
  }
}

function isRecent({ startedAtMs }: StoredRecording): boolean {
  return Date.now() - startedAtMs < RECENT_MS;
}

/** Reads a recording's metadata. Returns undefined if the file is not a recording or has no header yet. */
async function readEntry(path: string): Promise<Omit<StoredRecording, 'index' | 'isUploaded'> | undefined> {
  const file = await open(path).catch(() => undefined);
  if (file === undefined) return undefined;
  try {
    const { buffer, bytesRead } = await file.read(Buffer.alloc(MAX_HEADER_BYTES), 0, MAX_HEADER_BYTES, 0);
    const { size: bytes, mtimeMs } = await file.stat();
    const [line = ''] = buffer.subarray(0, bytesRead).toString('utf8').split('\n', 1);
    const { timestamp, xylem } = header.parse(JSON.parse(line));
    const startedAtMs = timestamp * MS_PER_SECOND;
    const durationMs = Math.max(0, mtimeMs - startedAtMs);
    return {
      ...xylem,
      startedAtMs,
      bytes,
      recording: { durationMs, isRunning: false, extent: { bytes, isClosed: true } },
    };
  } catch {
    return undefined;
  } finally {
    await file.close();
  }
}

function unwritable(error: unknown): never {
  const detail = errorMessage(error);
  throw new Error(`Sessions on this node must be recorded, but this root proxy cannot record: ${detail}`, {
    cause: error,
  });
}
