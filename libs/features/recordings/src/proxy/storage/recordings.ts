import { existsSync } from 'node:fs';
import { open, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { errorMessage } from '@xylem/base';
import { withDeadline } from '@xylem/net';
import { makeDirectoryAsync, syncDirectoryAsync } from '@xylem/platform';
import { createRecordingId, RECORDING_ID } from '../../index.ts';
import type { TerminalSize, TextQuery } from '../../index.ts';
import type { RecordingMetadata } from '../messages.ts';
import { MIN_RECORDINGS, RecordingCapacity } from './capacity.ts';
import type { Amount, CapacityOptions, Limits } from './capacity.ts';
import { onDisk, probeDisk } from './disk.ts';
import {
  describeLostFile,
  EXTENSION,
  INDEX_DIRECTORY,
  listRecordingIds,
  recordingPath,
  SIDE_FILES,
  sidePath,
  summariesPath,
} from './disk-layout.ts';
import { isOwnedBy } from './ownership.ts';
import type { RecordingOwner } from './ownership.ts';
import { PartFile } from './part-file.ts';
import { assertQuota, isRecent, QuotaError, selectExpired } from './retention.ts';
import type { RetainedRecording } from './retention.ts';
import { BLOCK_BYTES, SearchIndex } from './search-index.ts';
import type { RecordingExtent } from './search-index.ts';
import type { SearchableRecordings } from './search.ts';
import { loadSummaries, saveSummaries, summarizeFile } from './summaries.ts';
import type { FileSummary } from './summaries.ts';

interface RecordedShell {
  readonly user: string;
  /** The user's name on the node. */
  readonly login: string;
  /** Node address, such as `web.berlin:22`. */
  readonly address: string;
}

export interface RecordingStoreOptions extends Omit<CapacityOptions, 'hasBucket'> {
  /** The location of the bucket to which recordings are uploaded, if there is one. */
  readonly uploadsTo?: string | undefined;
  /** Called when the disk becomes unwritable, and when a shell is refused or closed because it cannot be recorded. */
  readonly onProblem: (detail: string) => void;
  /** Called when `problem` has cleared. */
  readonly onRecovered?: () => void;
  /** Called when another program has deleted a recording that was waiting for its upload. */
  readonly onLost?: (detail: string) => void;
  /** Called with the recent recordings after each periodic check of the disk. */
  readonly onChecked?: (kept: Iterable<RetainedRecording>, limits: Limits) => void;
  /** Writes the deletion of a recording to the audit log. The recording is deleted only if this resolves. */
  readonly auditRemoval: (id: string, shell: OwnedShell, isUploaded: boolean) => Promise<void>;
}

/** A recorded shell and the ID of its user. Recordings of earlier releases have no user ID. */
export interface OwnedShell extends RecordedShell {
  /** Set if the file holds segments: the ID of the recording of which it is a part. */
  readonly partOf?: string | undefined;
  /** The site of the agent that sent the segments. Undefined if this root proxy made the recording. */
  readonly site?: string | undefined;
  readonly isDatabase?: boolean | undefined;
  readonly isEncrypted?: boolean | undefined;
  readonly userId?: string | undefined;
}

interface StoredRecording extends OwnedShell, RetainedRecording {
  /** File size, which grows while the session is open. */
  bytes: number;
  /** The recording in progress, or the metadata read from a file that was written before the last restart. */
  recording: Pick<PartFile, 'durationMs' | 'activeMs' | 'isRunning' | 'extent' | 'hasEnd'>;
  /** Created on first use. */
  index?: SearchIndex;
  /** Set once the file is complete. */
  summary?: FileSummary;
  /** Whether the bucket has a complete copy. */
  isUploaded: boolean;
}

/** A recording that has not been fully uploaded to the bucket. */
export interface PendingRecording extends OwnedShell, Pick<RecordingMetadata, 'lacksEnd'> {
  readonly id: string;
  readonly startedAtMs: number;
  readonly durationMs: number;
  readonly path: string;
  readonly extent: RecordingExtent;
  readonly index: SearchIndex;
}

/** Interval at which the store checks for recovery while it cannot record. */
const RECHECK_MS = 5_000;
/** Interval of routine disk checks, which detect a failure before any session is refused. */
const MONITOR_MS = 30_000;
const AUDIT_TIMEOUT_MS = 30_000;
const FULL_OF_OPEN = 'the recording storage is full of open sessions; end some';
const FULL_OF_PENDING = 'the recording storage is full of recordings that are not in the bucket yet; fix the uploads';
const FULL_UNAUDITED = 'the recording storage is full, and the deletion of old recordings cannot be audited';
/** Number of files that are checked at the same time after a start. */
const SCAN_BATCH = 32;
/**
 * Number of files, from the newest, that are checked before the first session starts. The cache of summaries is saved
 * after this many changes, so these files normally include all that it lacks after a crash.
 */
const CHECKED_FIRST = 512;
/**
 * The fraction of the storage limits that sessions may use while the other files are checked. Nothing can be deleted
 * until then, so this bounds the excess. A session that needs more waits.
 */
const SCAN_ALLOWANCE = 0.01;
/** A large store deletes one in this many recordings at a time. */
const LARGE_STORE_BATCH = 1_000;
const MS_PER_SECOND = 1_000;

/**
 * Stores this root proxy's session recordings, one asciicast v2 file each. Recordings are deleted only to stay within
 * the storage limits. A deletion is audited first, and if there is a bucket, only uploaded recordings are deleted. If
 * no room can be made, or the disk is full, the store refuses to record.
 */
export class RecordingStore implements SearchableRecordings {
  readonly searchConcurrency = 4;
  readonly #options: RecordingStoreOptions;
  readonly #capacity: RecordingCapacity;
  /** Recordings by ID, oldest first. Loaded from the directory on first use. */
  #stored: Promise<Map<string, StoredRecording>> | undefined;
  /**
   * The IDs of files without a header. These files are never deleted. They are not uploaded either, because an upload
   * could overwrite an intact copy.
   */
  readonly #lost = new Set<string>();
  #bytes = 0;
  /** The recordings that count towards quotas, and those that have stopped counting since the last check of the disk. */
  #recent = new Set<StoredRecording>();
  /** Set during the scan, which checks the files of earlier processes: the batch that is being checked. */
  #scanStep: Promise<unknown> | undefined;
  /** How much of SCAN_ALLOWANCE is used. `site` is set if an agent used any, so that its limits on deleting apply. */
  #borrowed: Amount & { readonly site?: string | undefined } = { bytes: 0, recordings: 0 };
  /** The number of changes that the cache of summaries lacks. */
  #unsaved = 0;
  #saving: Promise<void> = Promise.resolve();
  /** Background indexing, which handles one recording at a time. */
  #indexing: Promise<void> = Promise.resolve();
  /** Tail of the promise chain with which `#inTurn` serializes checks and deletions. */
  #turn: Promise<unknown> = Promise.resolve();
  /** Set while recording is impossible: the cause, and the number of bytes that the failed operation needed. */
  #alarm: { readonly detail: string; readonly neededBytes: number } | undefined;
  #recheck: NodeJS.Timeout | undefined;
  readonly #monitor: NodeJS.Timeout;
  #isClosed = false;

  constructor(options: RecordingStoreOptions) {
    this.#options = options;
    this.#capacity = new RecordingCapacity({ ...options, hasBucket: options.uploadsTo !== undefined });
    this.#monitor = setInterval(() => void this.#inTurn(() => this.#checkDisk()), MONITOR_MS).unref();
  }

  /** While no session can be recorded, a message with the cause and the remedy. Otherwise undefined. */
  get problem(): string | undefined {
    return this.#alarm?.detail;
  }

  /** While recordings are about to be deleted for lack of space, a message with the remedy. */
  get warning(): string | undefined {
    return this.#capacity.warning;
  }

  /** Creates a file for segments, and resolves once its header is on disk. Rejects with a user-facing message. */
  async start(shell: OwnedShell, size: TerminalSize): Promise<PartFile> {
    const { onProblem } = this.#options;
    const earlierAlarm = this.#alarm;
    try {
      const [id, recording] = await this.#inTurn(async () => {
        // Fail at once if an alarm was raised while this call was queued, so that sessions do not each wait for a hung
        // disk to time out.
        if (this.#alarm !== undefined && this.#alarm !== earlierAlarm) throw new Error(this.#alarm.detail);
        const kept = await onDisk(this.#known()).catch((error: unknown) => this.#raiseAndThrow(error, 0));
        if (!this.#borrow(0, 1, shell.site))
          await this.#waitForScan().catch((error: unknown) => this.#raiseAndThrow(error, 0));
        // Check the quota before making room, so that a user who is over quota cannot cause deletions.
        await this.#measure(kept).catch((error: unknown) => this.#raiseAndThrow(error, 0));
        assertQuota(this.#recent.values(), shell, 'recording', this.#capacity.limits);
        await this.#assertWritable(shell.site);
        return this.#create(kept, shell, size);
      });
      const failure = await recording.drained();
      if (failure !== undefined) {
        await recording.end();
        // Remove the file if it is empty, because its session never started.
        if (recording.extent.bytes === 0) await onDisk(this.#remove(await this.#known(), id)).catch(() => undefined);
        throw failure;
      }
      void recording.failed.then(onProblem);
      return recording;
    } catch (error) {
      const detail = `Sessions on this node must be recorded, but this root proxy cannot record: ${errorMessage(error)}`;
      onProblem(detail);
      throw new Error(detail, { cause: error });
    }
  }

  async #create(
    kept: Map<string, StoredRecording>,
    { user, userId, partOf, site, isDatabase, isEncrypted, login, address }: OwnedShell,
    { columns: width, rows: height }: TerminalSize,
  ): Promise<readonly [id: string, PartFile]> {
    const shell = { user, userId, partOf, site, isDatabase, isEncrypted, login, address };
    const startedAtMs = Date.now();
    const id = createRecordingId(startedAtMs, 'nobody');
    const file = await onDisk(open(this.pathOf(id), 'ax', 0o600)).catch((error: unknown) =>
      this.#raiseAndThrow(error, 0),
    );
    const recording = new PartFile(
      {
        file,
        syncName: () => syncDirectoryAsync(this.#options.directory),
        reserve: (bytes) => this.#reserve(kept, id, bytes),
        onWriteFailed: (detail, unusedBytes) => {
          this.#account(kept.get(id), -unusedBytes);
          this.#raise(detail, 0);
        },
        onClosed: () => this.#queueIndexing(kept, id),
      },
      {
        version: 2,
        width,
        height,
        timestamp: Math.floor(startedAtMs / MS_PER_SECOND),
        title: `${login}@${address}`,
        env: { TERM: 'xterm-256color' },
        xylem: shell,
      },
    );
    this.#add(kept, id, { ...shell, startedAtMs, bytes: 0, recording, isUploaded: false });
    return [id, recording];
  }

  /**
   * Lists the recordings of `owner`, or of all users if `owner` is undefined, newest first. Lost files come last.
   *
   * @param only Limits the list to the file with this ID.
   */
  async list(owner?: RecordingOwner, only?: string): Promise<readonly RecordingMetadata[]> {
    const isWanted = (id: string): boolean => only === undefined || id === only;
    const listed = (await this.#all())
      .entries()
      .filter(([id, entry]) => isWanted(id) && (owner === undefined || isOwnedBy(entry, owner)))
      .toArray()
      .map(([id, entry]) => {
        const { partOf, isEncrypted, login, address, startedAtMs, bytes } = entry;
        const [durationMs, { isRunning }] = [durationOf(entry), entry.recording];
        return {
          id,
          ...(partOf && { partOf }),
          ...(isEncrypted && { isEncrypted }),
          ...describeEnd(entry),
          user: entry.user,
          login,
          address,
          startedAtMs,
          bytes,
          durationMs,
          isRunning,
        };
      })
      .toReversed();
    const lost = owner === undefined ? [...this.#lost].filter(isWanted).toSorted() : [];
    return [...listed, ...lost.map(describeLostFile)];
  }

  async *candidates(id: string, query: TextQuery, signal: AbortSignal): AsyncGenerator<Buffer> {
    const entry = (await this.#all()).get(id);
    try {
      if (entry !== undefined) yield* this.#indexOf(id, entry).candidates(query, entry.recording.extent, signal);
    } catch (error) {
      if (existsSync(this.pathOf(id))) throw error;
    }
  }

  /** Starts indexing the recordings that an earlier process left without an index, newest first. */
  indexInBackground(): void {
    const queueAll = (kept: ReadonlyMap<string, StoredRecording>): void => {
      for (const [id, { summary }] of [...kept].toReversed())
        if (summary?.isIndexed === false) this.#queueIndexing(kept, id);
    };
    this.#existing().then(queueAll, (error: unknown) => this.#options.onProblem(errorMessage(error)));
  }

  /** Lists the recordings that have not been fully uploaded to the bucket, newest first. */
  async pendingUploads(): Promise<readonly PendingRecording[]> {
    return [...(await this.#existing())]
      .filter(([, { isUploaded }]) => !isUploaded)
      .map(([id, entry]) => {
        const { partOf, isEncrypted, user, userId, login, address, startedAtMs } = entry;
        const [durationMs, { extent }] = [durationOf(entry), entry.recording];
        return {
          id,
          partOf,
          isEncrypted,
          ...describeEnd(entry),
          user,
          userId,
          login,
          address,
          startedAtMs,
          durationMs,
          path: this.pathOf(id),
          extent,
          index: this.#indexOf(id, entry),
        };
      })
      .toReversed();
  }

  async markUploaded(id: string): Promise<void> {
    const entry = (await this.#known()).get(id);
    if (entry === undefined) return;
    entry.isUploaded = true;
    this.#unsaved += 1;
    // Ignore write errors: without the marker, the recording is merely uploaded again after a restart.
    await writeFile(this.#sidePath(id, 'uploaded'), this.#options.uploadsTo ?? '', { mode: 0o600 }).catch(
      () => undefined,
    );
  }

  /** Stops tracking the finished recordings whose files another program has moved or deleted. */
  async forgetMissing(): Promise<void> {
    await this.#waitForScan();
    return this.#inTurn(async () => this.#forgetMissing(await onDisk(this.#known())));
  }

  pathOf(id: string): string {
    return recordingPath(this.#options.directory, id);
  }

  /** Completes the files of shells that are being recorded. */
  async close(): Promise<void> {
    this.#isClosed = true;
    clearInterval(this.#monitor);
    clearTimeout(this.#recheck);
    await this.#turn;
    if (this.#stored === undefined) return;
    const kept = await this.#all().catch(() => this.#stored?.catch(() => undefined));
    if (kept === undefined) return;
    const recordings = [...kept.values()].map(({ recording }) => recording);
    await Promise.all(recordings.filter((recording) => recording instanceof PartFile).map((each) => each.end()));
    await Promise.all([this.#turn, this.#indexing]);
    await (this.#unsaved > 0 ? this.#save(kept) : this.#saving);
  }

  /** Like `#all`, but does not create the directory on a root proxy that has never recorded anything. */
  async #existing(): Promise<Map<string, StoredRecording>> {
    return this.#stored !== undefined || existsSync(this.#options.directory) ? this.#all() : new Map();
  }

  #queueIndexing(kept: ReadonlyMap<string, StoredRecording>, id: string): void {
    const mustStop = (): boolean => this.#isClosed || !kept.has(id);
    this.#indexing = this.#indexing.then(async () => {
      const entry = kept.get(id);
      if (entry === undefined || this.#isClosed) return;
      const summary = entry.summary ?? (await summarizeFile(id, this.pathOf(id)));
      // An indexing failure only slows searches down, because they fall back to reading the recording itself.
      const isIndexed = await this.#indexOf(id, entry)
        .update(entry.recording.extent, mustStop)
        .then(
          () => !mustStop(),
          () => false,
        );
      if (typeof summary === 'object') entry.summary = { ...summary, isIndexed };
      this.#unsaved += 1;
      if (!kept.has(id)) await this.#removeSideFiles(id);
    });
  }

  #indexOf(id: string, entry: StoredRecording): SearchIndex {
    return (entry.index ??= new SearchIndex(this.pathOf(id), this.#sidePath(id, 'index')));
  }

  #sidePath(id: string, kind: (typeof SIDE_FILES)[number]): string {
    return sidePath(this.#options.directory, id, kind);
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

  /** Loads the cached summaries, and checks the newest files. The other files are checked in the background. */
  async #read(): Promise<Map<string, StoredRecording>> {
    const { directory, uploadsTo } = this.#options;
    await makeDirectoryAsync(directory, 0o700);
    const [names, sideNames, cached] = await Promise.all([
      readdir(directory),
      readdir(join(directory, INDEX_DIRECTORY)).catch(() => []),
      loadSummaries(summariesPath(directory)),
    ]);
    const ids = listRecordingIds(names);
    const kept = new Map<string, StoredRecording>();
    for (const id of ids) {
      const summary = cached.get(id);
      if (summary !== undefined) this.#add(kept, id, toStoredRecording(summary, uploadsTo));
    }
    const sideFiles = new Set(sideNames);
    const batches = Array.from({ length: Math.ceil(ids.length / SCAN_BATCH) }, (_, index) =>
      ids.slice(index * SCAN_BATCH, (index + 1) * SCAN_BATCH),
    );
    const checkNext = (): Promise<unknown> =>
      Promise.all((batches.pop() ?? []).map((id) => this.#checkFile(kept, id, sideFiles)));
    for (let checked = 0; checked < CHECKED_FIRST; checked += SCAN_BATCH) await checkNext();
    const scan = async (): Promise<void> => {
      while (batches.length > 0 && !this.#isClosed) await (this.#scanStep = checkNext());
      this.#finishScan(kept, ids, batches.length === 0 ? sideNames : []);
    };
    void scan();
    if (this.#scanStep === undefined) await this.#indexing;
    return kept;
  }

  /** Makes the entry of a file that an earlier process wrote agree with the disk. Never rejects. */
  async #checkFile(kept: Map<string, StoredRecording>, id: string, sideFiles: ReadonlySet<string>): Promise<void> {
    const { uploadsTo } = this.#options;
    const cached = kept.get(id)?.summary;
    const found = await summarizeFile(id, this.pathOf(id), cached);
    if (found === 'lost') this.#lost.add(id);
    if (found === undefined || found === 'lost') return this.#drop(kept, id);
    // The index of a short recording is written in one piece.
    const isIndexed = sideFiles.has(`${id}.index`) && (found.isIndexed ?? found.bytes <= BLOCK_BYTES);
    const uploadedTo =
      uploadsTo !== undefined && sideFiles.has(`${id}.uploaded`)
        ? (found.uploadedTo === uploadsTo && uploadsTo) ||
          (await readFile(this.#sidePath(id, 'uploaded'), 'utf8').catch(() => undefined))
        : undefined;
    if (found === cached && isIndexed === cached.isIndexed && uploadedTo === cached.uploadedTo) return;
    this.#drop(kept, id);
    this.#add(kept, id, toStoredRecording({ ...found, isIndexed, uploadedTo }, uploadsTo));
    this.#unsaved += 1;
  }

  /** Restores the order of the recordings, and does the work that needs to know all of them. */
  #finishScan(kept: Map<string, StoredRecording>, ids: readonly string[], sideNames: readonly string[]): void {
    const scanned = new Set(ids);
    const created = [...kept.keys()].filter((id) => !scanned.has(id));
    for (const id of [...ids, ...created]) {
      const entry = kept.get(id);
      if (entry !== undefined && kept.delete(id)) kept.set(id, entry);
    }
    this.#scanStep = undefined;
    const { recordings, site } = this.#borrowed;
    // If no room can be made, the next write reports it.
    if (recordings > 0 && !this.#isClosed)
      void this.#inTurn(() => this.#makeRoom(kept, 0, 0, site)).catch(() => undefined);
    // Remove index files whose recording was deleted by an operator or by an earlier release.
    const orphans = sideNames
      .map((name) => name.slice(0, name.indexOf('.')))
      .filter((id) => !kept.has(id) && RECORDING_ID.test(id));
    this.#indexing = this.#indexing.then(async () => {
      for (const id of orphans) if (!this.#isClosed) await this.#removeSideFiles(id);
      if (this.#unsaved >= CHECKED_FIRST) await this.#save(kept);
    });
  }

  /** Waits until every file has been checked. Rejects if the disk makes no progress. */
  async #waitForScan(): Promise<void> {
    while (this.#scanStep !== undefined) await onDisk(this.#scanStep);
  }

  /** Like `#known`, but includes every file. */
  async #all(): Promise<Map<string, StoredRecording>> {
    const kept = await this.#known();
    await this.#waitForScan();
    return kept;
  }

  /** Takes room from the allowance that applies during the scan. Returns false if it is over, or too little is left. */
  #borrow(bytes: number, recordings: number, site: string | undefined): boolean {
    const before = this.#borrowed;
    const after = {
      bytes: before.bytes + bytes,
      recordings: before.recordings + recordings,
      site: site ?? before.site,
    };
    const { limits } = this.#capacity;
    const share = Math.max(after.bytes / limits.bytes, after.recordings / limits.recordings);
    if (this.#scanStep === undefined || share > SCAN_ALLOWANCE) return false;
    this.#borrowed = after;
    return true;
  }

  #save(kept: ReadonlyMap<string, StoredRecording>): Promise<void> {
    const { directory, uploadsTo } = this.#options;
    this.#unsaved = 0;
    const summaries = [...kept.values()].flatMap(({ summary, isUploaded }) =>
      summary && isUploaded && summary.uploadedTo !== uploadsTo
        ? { ...summary, uploadedTo: uploadsTo }
        : (summary ?? []),
    );
    return (this.#saving = this.#saving.then(() => saveSummaries(summariesPath(directory), summaries)));
  }

  async #reserve(kept: Map<string, StoredRecording>, id: string, bytes: number): Promise<void> {
    const entry = kept.get(id);
    const isBorrowed = this.#borrow(bytes, 0, entry?.site);
    if (!isBorrowed && this.#scanStep !== undefined) await this.#waitForScan();
    if (entry !== undefined) assertQuota(this.#recent.values(), entry, bytes, this.#capacity.limits);
    this.#capacity.noteWritten(bytes);
    if (isBorrowed || this.#bytes + bytes <= this.#capacity.limits.bytes) return this.#account(entry, bytes);
    await this.#inTurn(async () => {
      await this.#makeRoom(kept, bytes, 0, entry?.site).catch((error: unknown) => this.#raiseAndThrow(error, bytes));
      this.#account(entry, bytes);
    });
  }

  #measure(kept: ReadonlyMap<string, StoredRecording>): Promise<void> {
    return onDisk(
      this.#capacity.measure(() => ({
        bytes: this.#bytes,
        recordings: kept.size,
        isWhole: this.#scanStep === undefined,
      })),
    );
  }

  #add(kept: Map<string, StoredRecording>, id: string, entry: StoredRecording): void {
    kept.set(id, entry);
    if (isRecent(entry)) this.#recent.add(entry);
    this.#bytes += entry.bytes;
  }

  #drop(kept: Map<string, StoredRecording>, id: string): void {
    const entry = kept.get(id);
    if (entry === undefined) return;
    kept.delete(id);
    this.#recent.delete(entry);
    this.#bytes -= entry.bytes;
  }

  #account(entry: StoredRecording | undefined, bytes: number): void {
    if (entry !== undefined) entry.bytes += bytes;
    this.#bytes += bytes;
  }

  #inTurn<Result>(work: () => Promise<Result>): Promise<Result> {
    const result = this.#turn.then(work);
    this.#turn = result.catch(() => undefined);
    return result;
  }

  /**
   * Checks that the disk and the limits allow another recording, and raises or clears the alarm. Must run inside
   * `#inTurn`.
   */
  async #assertWritable(site?: string): Promise<void> {
    const neededBytes = this.#alarm?.neededBytes ?? 0;
    try {
      const kept = await onDisk(this.#known());
      await onDisk(probeDisk(this.#options.directory));
      if (this.#scanStep === undefined) await this.#makeRoom(kept, neededBytes, 1, site);
    } catch (error) {
      this.#raiseAndThrow(error, neededBytes);
    }
    if (this.#alarm === undefined) return;
    this.#alarm = undefined;
    clearTimeout(this.#recheck);
    this.#options.onRecovered?.();
  }

  /**
   * Raises the alarm if the disk is unwritable. Does nothing if this root proxy has never recorded. Must run inside
   * `#inTurn`.
   */
  async #checkDisk(): Promise<void> {
    const { directory, onProblem } = this.#options;
    if (this.#alarm !== undefined || (this.#stored === undefined && !existsSync(directory))) return;
    try {
      await onDisk(probeDisk(directory));
      const kept = await onDisk(this.#known());
      if (this.#scanStep !== undefined) return;
      await this.#forgetMissing(kept);
      this.#recent = new Set([...kept.values()].filter(isRecent));
      await this.#measure(kept);
      this.#options.onChecked?.(this.#recent.values(), this.#capacity.limits);
      if (this.#unsaved >= CHECKED_FIRST) void this.#save(kept);
    } catch (error) {
      this.#raise(errorMessage(error), 0);
      onProblem(`This root proxy cannot record, and refuses sessions that must be recorded: ${errorMessage(error)}`);
    }
  }

  /** Must run inside `#inTurn`, so that no recording is created while the directory is read. */
  async #forgetMissing(kept: Map<string, StoredRecording>): Promise<void> {
    const { directory, onLost } = this.#options;
    const names = new Set(await onDisk(readdir(directory)));
    for (const id of this.#lost) if (!names.has(id + EXTENSION)) this.#lost.delete(id);
    for (const [id, { user, bytes, recording, isUploaded }] of kept) {
      if (!recording.extent.isClosed || names.has(id + EXTENSION)) continue;
      if (!isUploaded && bytes > 0) onLost?.(`recording ${id} of ${user} was moved or deleted before its upload`);
      await onDisk(this.#forget(kept, id));
    }
  }

  #raise(detail: string, neededBytes: number): void {
    this.#alarm = { detail, neededBytes };
    clearTimeout(this.#recheck);
    if (this.#isClosed) return;
    const recheck = (): void => void this.#inTurn(() => this.#assertWritable()).catch(() => undefined);
    this.#recheck = setTimeout(recheck, RECHECK_MS).unref();
  }

  #raiseAndThrow(error: unknown, neededBytes: number): never {
    // A quota error affects only one user or site, so it does not raise the store-wide alarm.
    if (!(error instanceof QuotaError)) this.#raise(errorMessage(error), neededBytes);
    throw error;
  }

  /**
   * Deletes recordings until there is room for `bytes` more bytes and `recordings` more files. `site` is set if an
   * agent needs the room. Must run inside `#inTurn`.
   */
  async #makeRoom(
    kept: Map<string, StoredRecording>,
    bytes: number,
    recordings: number,
    site: string | undefined,
  ): Promise<void> {
    const { uploadsTo, auditRemoval } = this.#options;
    await this.#measure(kept);
    const { limits } = this.#capacity;
    const mayDelete = ({ recording, isUploaded }: StoredRecording): boolean =>
      recording.extent.isClosed && (uploadsTo === undefined || isUploaded);
    const findExcess = (): Amount | undefined => {
      const excess = {
        bytes: this.#bytes + bytes - limits.bytes,
        recordings: kept.size + recordings - limits.recordings,
      };
      return excess.bytes > 0 || excess.recordings > 0 ? excess : undefined;
    };
    // Rescan before deleting anything, in case an operator has already removed files.
    if (findExcess() !== undefined) await this.#forgetMissing(kept);
    // Loop, because other sessions may use up the freed space during the deletions.
    for (let excess = findExcess(); excess !== undefined; excess = findExcess()) {
      // A selection reads every entry, so in a large store it makes room for more than one recording.
      const batch = { ...excess, recordings: Math.max(excess.recordings, Math.floor(kept.size / LARGE_STORE_BATCH)) };
      const expired =
        (kept.size > MIN_RECORDINGS ? selectExpired(kept, mayDelete, batch, limits, site) : undefined) ??
        selectExpired(kept, mayDelete, excess, limits, site);
      if (expired === undefined && site !== undefined && selectExpired(kept, mayDelete, excess, limits) !== undefined)
        throw new QuotaError(
          `the recording storage is full, and site ${site} has no old recordings that can be deleted; ${limits.remedy}`,
        );
      if (expired === undefined)
        throw new Error(`${uploadsTo === undefined ? FULL_OF_OPEN : FULL_OF_PENDING}, or ${limits.remedy}`);
      const removals = [...expired].map(async ([id, entry]) => {
        await withDeadline(auditRemoval(id, entry, entry.isUploaded), AUDIT_TIMEOUT_MS, () => {
          throw new Error('the audit log does not respond; check the disk that holds audit.file');
        }).catch((cause: unknown) => {
          throw new Error(`${FULL_UNAUDITED}: ${errorMessage(cause)}`, { cause });
        });
        await onDisk(this.#remove(kept, id));
      });
      const failed = (await Promise.allSettled(removals)).find((result) => result.status === 'rejected');
      if (failed !== undefined) throw failed.reason;
    }
  }

  async #remove(kept: Map<string, StoredRecording>, id: string): Promise<void> {
    await rm(this.pathOf(id), { force: true });
    await this.#forget(kept, id);
  }

  async #forget(kept: Map<string, StoredRecording>, id: string): Promise<void> {
    this.#drop(kept, id);
    await this.#removeSideFiles(id);
  }
}

/**
 * Returns a file's duration. An agent's part is measured only up to the last write, because the part stays open after
 * the agent has switched root proxies.
 */
function durationOf({ site, recording }: StoredRecording): number {
  return site === undefined ? recording.durationMs : recording.activeMs;
}

function describeEnd({ partOf, recording }: StoredRecording): Pick<RecordingMetadata, 'lacksEnd'> {
  return partOf === undefined || recording.hasEnd ? {} : { lacksEnd: true };
}

function toStoredRecording(summary: FileSummary, uploadsTo: string | undefined): StoredRecording {
  const { shell, startedAtMs, bytes, modifiedAtMs, hasEnd, uploadedTo } = summary;
  const { user, userId, partOf, site, isDatabase, isEncrypted, login, address } = shell;
  const durationMs = Math.max(0, modifiedAtMs - startedAtMs);
  // The fields are listed, because spreading `shell` takes several times the time and memory.
  return {
    user,
    userId,
    partOf,
    site,
    isDatabase,
    isEncrypted,
    login,
    address,
    startedAtMs,
    bytes,
    recording: { durationMs, activeMs: durationMs, isRunning: false, hasEnd, extent: { bytes, isClosed: true } },
    summary,
    isUploaded: uploadsTo !== undefined && uploadedTo === uploadsTo,
  };
}
