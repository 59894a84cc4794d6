import { existsSync } from 'node:fs';
import { open, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { errorMessage, parseJson } from '@xylem/base';
import { withDeadline } from '@xylem/net';
import { makeDirectoryAsync, syncDirectoryAsync } from '@xylem/platform';
import { createRecordingId, endsRecording, RECORDING_ID, timeOfId } from '../../index.ts';
import type { TerminalSize, TextQuery } from '../../index.ts';
import type { RecordingMetadata } from '../messages.ts';
import * as z from 'zod';
import { onDisk, probeDisk } from './disk.ts';
import { isOwnedBy } from './ownership.ts';
import type { RecordingOwner } from './ownership.ts';
import { PartFile } from './part-file.ts';
import { assertQuota, MAX_RECORDINGS, QuotaError, selectExpired } from './retention.ts';
import type { Excess, RetainedRecording } from './retention.ts';
import { SearchIndex } from './search-index.ts';
import type { RecordingExtent } from './search-index.ts';
import type { SearchableRecordings } from './search.ts';

interface RecordedShell {
  readonly user: string;
  /** The user's name on the node. */
  readonly login: string;
  /** Node address, such as `web.berlin:22`. */
  readonly address: string;
}

export interface RecordingStoreOptions {
  readonly directory: string;
  readonly maxBytes: number;
  /** The location of the bucket to which recordings are uploaded, if there is one. */
  readonly uploadsTo?: string | undefined;
  /** Called when the disk becomes unwritable, and when a shell is refused or closed because it cannot be recorded. */
  readonly onProblem: (detail: string) => void;
  /** Called when `problem` has cleared. */
  readonly onRecovered?: () => void;
  /** Called when another program has deleted a recording that was waiting for its upload. */
  readonly onLost?: (detail: string) => void;
  /** Called with all recordings after each periodic check of the disk. */
  readonly onChecked?: (kept: Iterable<RetainedRecording>) => void;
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
  readonly index: SearchIndex;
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
const FULL_OF_OPEN = 'the recording storage is full of open sessions; end some, or raise recordings.maxBytes';
const FULL_OF_PENDING =
  'the recording storage is full of recordings that are not in the bucket yet; fix the uploads, or raise recordings.maxBytes';
const FULL_UNAUDITED = 'the recording storage is full, and the deletion of old recordings cannot be audited';
/** Number of bytes read from each end of a file. Enough for the header line, and for the last segment's trailer. */
const MAX_LINE_BYTES = 8_192;
const LOST_FILE = { user: '', login: '', address: '', durationMs: 0, bytes: 0, isRunning: false, isLost: true };
const EXTENSION = '.cast';
/** The subdirectory with each recording's search index and upload marker. Both can be deleted without loss. */
const INDEX_DIRECTORY = 'index';
const SIDE_FILES = ['index', 'uploaded'] as const;
const MS_PER_SECOND = 1_000;

/** The asciicast v2 header. Players ignore unknown fields. */
const header = z.object({
  version: z.literal(2),
  timestamp: z.number(),
  xylem: z.object({
    user: z.string(),
    userId: z.string().optional(),
    partOf: z.string().optional(),
    site: z.string().optional(),
    isDatabase: z.boolean().optional(),
    isEncrypted: z.boolean().optional(),
    login: z.string(),
    address: z.string(),
  }),
});

/**
 * Stores this root proxy's session recordings, one asciicast v2 file each. Recordings are deleted only to stay within
 * the storage limits. A deletion is audited first, and if there is a bucket, only uploaded recordings are deleted. If
 * no room can be made, or the disk is full, the store refuses to record.
 */
export class RecordingStore implements SearchableRecordings {
  readonly searchConcurrency = 4;
  readonly #options: RecordingStoreOptions;
  /** Recordings by ID, oldest first. Loaded from the directory on first use. */
  #stored: Promise<Map<string, StoredRecording>> | undefined;
  /**
   * The IDs of files without a header. These files are never deleted. They are not uploaded either, because an upload
   * could overwrite an intact copy.
   */
  readonly #lost = new Set<string>();
  #bytes = 0;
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
    this.#monitor = setInterval(() => void this.#inTurn(() => this.#checkDisk()), MONITOR_MS).unref();
  }

  /** While no session can be recorded, a message with the cause and the remedy. Otherwise undefined. */
  get problem(): string | undefined {
    return this.#alarm?.detail;
  }

  /** Creates a file for segments, and resolves once its header is on disk. Rejects with a user-facing message. */
  async start(shell: OwnedShell, size: TerminalSize): Promise<PartFile> {
    const { onProblem, maxBytes } = this.#options;
    const earlierAlarm = this.#alarm;
    try {
      const [id, recording] = await this.#inTurn(async () => {
        // Fail at once if an alarm was raised while this call was queued, so that sessions do not each wait for a hung
        // disk to time out.
        if (this.#alarm !== undefined && this.#alarm !== earlierAlarm) throw new Error(this.#alarm.detail);
        const kept = await onDisk(this.#known()).catch((error: unknown) => this.#raiseAndThrow(error, 0));
        // Check the quota before making room, so that a user who is over quota cannot cause deletions.
        assertQuota(kept.values(), shell, 'recording', maxBytes);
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
    kept.set(id, {
      ...shell,
      startedAtMs,
      bytes: 0,
      recording,
      index: this.#indexOf(id),
      isUploaded: false,
    });
    return [id, recording];
  }

  /** Lists the recordings of `owner`, or of all users if `owner` is undefined, newest first. Lost files come last. */
  async list(owner?: RecordingOwner): Promise<readonly RecordingMetadata[]> {
    const listed = [...(await this.#known())]
      .filter(([, entry]) => owner === undefined || isOwnedBy(entry, owner))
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
    const lost = owner === undefined ? [...this.#lost] : [];
    return [...listed, ...lost.map((id) => ({ ...LOST_FILE, id, startedAtMs: timeOfId(id) || 0 }))];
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
      .map(([id, entry]) => {
        const { partOf, isEncrypted, user, userId, login, address, startedAtMs, index } = entry;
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
          index,
        };
      })
      .toReversed();
  }

  async markUploaded(id: string): Promise<void> {
    const entry = (await this.#known()).get(id);
    if (entry === undefined) return;
    entry.isUploaded = true;
    // Ignore write errors: without the marker, the recording is merely uploaded again after a restart.
    await writeFile(this.#sidePath(id, 'uploaded'), this.#options.uploadsTo ?? '', { mode: 0o600 }).catch(
      () => undefined,
    );
  }

  /** Stops tracking the finished recordings whose files another program has moved or deleted. */
  forgetMissing(): Promise<void> {
    return this.#inTurn(async () => this.#forgetMissing(await onDisk(this.#known())));
  }

  pathOf(id: string): string {
    return join(this.#options.directory, id + EXTENSION);
  }

  /** Completes the files of shells that are being recorded. */
  async close(): Promise<void> {
    this.#isClosed = true;
    clearInterval(this.#monitor);
    clearTimeout(this.#recheck);
    await this.#turn;
    if (this.#stored === undefined) return;
    const recordings = [...(await this.#stored.catch(() => new Map<string, StoredRecording>())).values()].map(
      ({ recording }) => recording,
    );
    await Promise.all(recordings.filter((recording) => recording instanceof PartFile).map((each) => each.end()));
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
    await makeDirectoryAsync(directory, 0o700);
    const ids = (await readdir(directory))
      .filter((name) => name.endsWith(EXTENSION))
      .map((name) => name.slice(0, -EXTENSION.length))
      .filter((id) => RECORDING_ID.test(id))
      .toSorted();
    for (const id of ids) {
      const entry = await readEntry(this.pathOf(id));
      if (entry === 'lost') this.#lost.add(id);
      if (entry === undefined || entry === 'lost') continue;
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
    if (entry !== undefined) assertQuota(kept.values(), entry, bytes, this.#options.maxBytes);
    if (this.#bytes + bytes <= this.#options.maxBytes) return this.#account(entry, bytes);
    await this.#inTurn(async () => {
      await this.#makeRoom(kept, bytes, 0, entry?.site).catch((error: unknown) => this.#raiseAndThrow(error, bytes));
      this.#account(entry, bytes);
    });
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
      await this.#makeRoom(kept, neededBytes, 1, site);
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
      await this.#forgetMissing(kept);
      this.#options.onChecked?.(kept.values());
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
    const { maxBytes, uploadsTo, auditRemoval } = this.#options;
    const mayDelete = ({ recording, isUploaded }: StoredRecording): boolean =>
      recording.extent.isClosed && (uploadsTo === undefined || isUploaded);
    const findExcess = (): Excess | undefined => {
      const excess = {
        bytes: this.#bytes + bytes - maxBytes,
        recordings: kept.size + recordings - MAX_RECORDINGS,
      };
      return excess.bytes > 0 || excess.recordings > 0 ? excess : undefined;
    };
    // Rescan before deleting anything, in case an operator has already removed files.
    if (findExcess() !== undefined) await this.#forgetMissing(kept);
    // Loop, because other sessions may use up the freed space during the deletions.
    for (let excess = findExcess(); excess !== undefined; excess = findExcess()) {
      const expired = selectExpired(kept, mayDelete, excess, maxBytes, site);
      if (expired === undefined && site !== undefined && selectExpired(kept, mayDelete, excess, maxBytes) !== undefined)
        throw new QuotaError(
          `the recording storage is full, and site ${site} has no old recordings that can be deleted; raise recordings.maxBytes`,
        );
      if (expired === undefined) throw new Error(uploadsTo === undefined ? FULL_OF_OPEN : FULL_OF_PENDING);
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
    this.#bytes -= kept.get(id)?.bytes ?? 0;
    kept.delete(id);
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

/** Reads a recording's metadata. Returns undefined if the file cannot be read or is another program's. */
async function readEntry(path: string): Promise<Omit<StoredRecording, 'index' | 'isUploaded'> | 'lost' | undefined> {
  const file = await open(path).catch(() => undefined);
  if (file === undefined) return undefined;
  try {
    const { buffer, bytesRead } = await file.read(Buffer.alloc(MAX_LINE_BYTES), 0, MAX_LINE_BYTES, 0);
    const { size: bytes, mtimeMs } = await file.stat();
    const [line = ''] = buffer.subarray(0, bytesRead).toString('utf8').split('\n', 1);
    const fields = parseJson(line);
    if (fields === undefined) return 'lost';
    const { timestamp, xylem } = header.parse(fields);
    if (bytes > bytesRead) await file.read(buffer, 0, bytesRead, bytes - bytesRead);
    const hasEnd = endsRecording(buffer.subarray(0, bytesRead));
    const startedAtMs = timestamp * MS_PER_SECOND;
    const durationMs = Math.max(0, mtimeMs - startedAtMs);
    return {
      ...xylem,
      startedAtMs,
      bytes,
      recording: { durationMs, activeMs: durationMs, isRunning: false, hasEnd, extent: { bytes, isClosed: true } },
    };
  } catch {
    return undefined;
  } finally {
    await file.close();
  }
}
