import { rm, stat } from 'node:fs/promises';
import { errorMessage, RateQuota } from '@xylem/base';
import type { ChainHead } from './chain.ts';
import { describeLowDisk, findReserveBytes, isDiskFault, measureDisk } from './disk.ts';
import type { DiskSpace } from './disk.ts';
import { indexAuditLog } from './file-index.ts';
import { AuditFile } from './file.ts';
import type { AuditDirectoryOwner } from './file.ts';
import { formatAuditLines } from './line.ts';
import { RepeatedRefusals } from './repeats.ts';
import { selectForSpace } from './retention.ts';
import type { RotatedFile } from './retention.ts';
import { AuditError } from './types.ts';
import type { AuditEntry, AuditLog, AuditKind } from './types.ts';
import { isVisitorEntry, VisitorTotals } from './visitors.ts';
import type { SummaryCause } from './visitors.ts';

/** A place to which the audit files are copied. */
export interface AuditCopies {
  hasCopyOf(rotatedPath: string): boolean;
}

export interface AuditLogOptions {
  readonly path: string;
  /** Whether nobody configured the path. Its directory is then created, and no failure to open the file is fatal. */
  readonly isDefault?: boolean | undefined;
  readonly owner?: AuditDirectoryOwner | undefined;
  /** Name of the writing service, included in every line. */
  readonly service: string;
  readonly instance: string;
  /** Returns the current Unix time in milliseconds. Defaults to Date.now. */
  readonly now?: () => number;
  /** Size at which the file is rotated, without the lines of visitors. Defaults to 64 MiB. */
  readonly maxFileBytes?: number;
  /** Size of the rotated files that are retained, without the lines of visitors. By default, the disk decides. */
  readonly maxBytes?: number | undefined;
  /** The age up to which a restore needs the events. They are deleted last when the disk is low on space. */
  readonly neededForMs?: number | undefined;
  /** Whether the index for searches is kept up to date. Otherwise, the next search updates it. */
  readonly isIndexed?: boolean | undefined;
  readonly measureDisk?: (path: string) => DiskSpace | undefined;
  /** Maximum number of lines buffered while the file is unwritable. Defaults to 10,000. */
  readonly ringLines?: number;
  /** Delay before a failed write is retried. Defaults to 1,000 ms. */
  readonly retryMs?: number;
  /**
   * Called with the head of the hash chain on open, on close, and every 15 minutes if the head has changed. A copy of
   * the head that is stored elsewhere makes it possible to detect truncation of the log.
   */
  readonly onHead?: (head: ChainHead) => void;
  /**
   * Called once with a function that returns how many bytes of the current file are synced to disk. A rotated file is
   * deleted only after the returned `AuditCopies` reports a copy of it.
   */
  readonly onOpened?: ((committedBytes: () => number) => AuditCopies) | undefined;
  /** Called with an error when writing or rotation starts to fail, and with undefined when it recovers. */
  readonly onAlarm: (problem: AuditError | undefined) => void;
}

const MAX_FILE_BYTES = 64 * 1024 * 1024;
/** Without `maxBytes`, the share of visitors is that of a log with this many files, or with a quarter of the disk. */
const RETAINED_FILES = 64;
/**
 * What visitors may add to one file and to the whole log, as fractions of `maxBytes`. Their lines do not count towards
 * rotation, so they never shorten the history of signed-in users.
 */
const VISITOR_SHARE = { ofFile: 1 / 64, ofLog: 1 / 4 } as const;
/** The part of that share which is not reserved for refusals, so that a popular site does not hide failed logins. */
const VISITS_SHARE = 3 / 4;
/** The time that a line of totals covers. It doubles while totals continue, so that they cannot fill a disk either. */
const TOTALS_INTERVAL = { minMs: 1_000, maxMs: 600_000 } as const;
const DISK_INTERVAL_MS = 1_000;
/** The index is updated whenever the file has grown by this much. */
const INDEX_STEP_BYTES = 1024 * 1024;
const RING_LINES = 10_000;
const RETRY_MS = 1_000;
const HEAD_INTERVAL_MS = 15 * 60_000;
/**
 * Queue length at which `commit` rejects. It is higher than the number of enrolment and administration requests that
 * can run concurrently.
 */
const MAX_COMMITS = 20_000;
/** Rate limit on denial entries per actor, so that one actor cannot push other entries out of the log. */
const DENIALS = { perSecond: 1, burst: 1_000 } as const;
const MAX_ACTORS = 10_000;
/** Maximum number of lines per disk sync. */
const BATCH_LINES = 512;
/** Lines recorded within this window share one write, because a write costs more CPU time than a dial. */
const BATCH_WINDOW_MS = 100;

interface QueuedEntry {
  readonly atMs: number;
  readonly entry: AuditEntry;
  readonly committed?: PromiseWithResolvers<void>;
}

/**
 * Opens or creates an audit file. Rejects with an AuditError if a configured path is wrong. Any other failure raises the
 * alarm and is retried.
 */
export async function openAuditLog(options: AuditLogOptions): Promise<AuditLog> {
  const log = new FileAuditLog(options);
  await log.open();
  return log;
}

/** Performs one write at a time. Lines that arrive during a write are batched into the next. */
class FileAuditLog implements AuditLog {
  #copies: AuditCopies | undefined;
  readonly #file: AuditFile;
  readonly #options: AuditLogOptions;
  readonly #now: () => number;
  readonly #queue: QueuedEntry[] = [];
  #writing: Promise<void> | undefined;
  #batchTimer: NodeJS.Timeout | undefined;
  #retry: NodeJS.Timeout | undefined;
  #problem: AuditError | undefined;
  #dropped = 0;
  readonly #denials = new RateQuota(DENIALS, MAX_ACTORS);
  /** Separate, because a visitor can cause denials in the name of any user. */
  readonly #visitorDenials = new RateQuota(DENIALS, MAX_ACTORS);
  /** Number of commits rejected since the last successful write. */
  #refused = 0;
  /** Monotonic time of the next rotation attempt, or 0 if the last one succeeded. */
  #rotateAgainAt = 0;
  /** Whether the next write should be followed by a check for rotated files that exceed the retention limit. */
  #isRemovalDue = true;
  /** Rotated files whose deletion has been logged but has not succeeded yet. */
  readonly #condemned = new Set<string>();
  #closed = false;
  #headTimer: NodeJS.Timeout | undefined;
  #reportedSequence = -1;
  /** The entry that summarizes the lines without a hash at the end of the file. It is written before any other line. */
  #gapLine: QueuedEntry | undefined;
  readonly #fileBytes: number;
  /** The rotated files when they were last measured, oldest first. */
  #rotated: readonly RotatedFile[] = [];
  /** Whether a rotation has not been followed by a deletion for space yet. */
  #isSpaceDue = false;
  /** The bytes that visitors may have in the current file. Undefined until the rotated files have been measured. */
  #visitorShare: number | undefined;
  #totals: VisitorTotals | undefined;
  #totalsTimer: NodeJS.Timeout | undefined;
  #totalsIntervalMs = 0;
  #countedAt = -Infinity;
  #disk: { readonly space: DiskSpace | undefined; readonly until: number } | undefined;
  #indexedBytes = 0;

  constructor(options: AuditLogOptions) {
    this.#file = new AuditFile(options.path);
    this.#options = options;
    this.#now = options.now ?? Date.now;
    this.#fileBytes = options.maxFileBytes ?? MAX_FILE_BYTES;
  }

  async open(): Promise<void> {
    try {
      await this.#openFile();
    } catch (error) {
      if (this.#options.isDefault !== true && !(error instanceof AuditError && isDiskFault(error.cause))) throw error;
      return this.#failed(error);
    }
    if (this.#gapLine !== undefined) await this.#append([]).catch((error: unknown) => this.#failed(error));
  }

  async #openFile(): Promise<void> {
    const { lines, tornBytes, sha256 } = await this.#file.open(this.#options.isDefault === true);
    // Resume the hash chain after a partially written line, or after lines without a hash.
    if (lines > 0)
      this.#gapLine =
        tornBytes === undefined
          ? this.#createLogEntry('log.chained', { lines, sha256 })
          : this.#createLogEntry('log.recovered', { tornBytes });
    this.#updateIndex();
    this.#reportHead();
    this.#headTimer = setInterval(() => this.#reportHead(), HEAD_INTERVAL_MS).unref();
    await this.#measureShares();
    this.#copies = this.#options.onOpened?.(() => this.#file.size);
  }

  get healthy(): boolean {
    return this.#problem === undefined;
  }

  get warning(): string | undefined {
    const { path } = this.#file;
    const space = this.#measureDisk();
    const isAtRisk = this.#options.maxBytes === undefined && this.#copies === undefined;
    const ownBytes = this.#rotated.reduce((sum, { bytes }) => sum + bytes, this.#file.size);
    const lowDisk = space && describeLowDisk(path, space, isAtRisk ? ownBytes : undefined);
    if (lowDisk !== undefined || !this.#isCounting() || !this.#isShareUsed(VISITS_SHARE)) return lowDisk;
    return `visitors have used their share of ${path}, and are logged only as totals; to log more of them, raise audit.maxBytes`;
  }

  record(entry: AuditEntry): void {
    if (isVisitorEntry(entry) && !this.#closed) {
      const cause = this.#findSummaryCause(entry);
      if (cause !== undefined) return this.#count(entry, cause);
    } else if (this.#closed || this.#isTooFast(entry, this.#denials, 1)) {
      this.#dropped += 1;
      return;
    }
    this.#queue.push({ atMs: this.#now(), entry });
    this.#startSoon();
  }

  /** @param queueShare The fraction of the queue beyond which the entry is refused. */
  #isTooFast({ outcome, actor }: AuditEntry, denials: RateQuota, queueShare: number): boolean {
    if (outcome === 'denied' && denials.take(actor, performance.now()).kind === 'refused') return true;
    return this.#queue.length >= (this.#options.ringLines ?? RING_LINES) * queueShare;
  }

  #findSummaryCause(entry: AuditEntry): SummaryCause | undefined {
    const space = this.#measureDisk();
    if (space !== undefined && space.freeBytes < findReserveBytes(space)) return 'disk';
    if (this.#isShareUsed(entry.outcome === 'denied' ? 1 : VISITS_SHARE)) return 'share';
    return this.#isTooFast(entry, this.#visitorDenials, 1 / 2) ? 'rate' : undefined;
  }

  #isShareUsed(fraction: number): boolean {
    return this.#file.visitorBytes >= (this.#visitorShare ?? Infinity) * fraction;
  }

  #measureDisk(): DiskSpace | undefined {
    if (this.#disk === undefined || performance.now() >= this.#disk.until) {
      const space = (this.#options.measureDisk ?? measureDisk)(this.#file.path);
      this.#disk = { space, until: performance.now() + DISK_INTERVAL_MS };
    }
    return this.#disk.space;
  }

  #count(entry: AuditEntry, cause: SummaryCause): void {
    const { minMs, maxMs } = TOTALS_INTERVAL;
    if (this.#totals === undefined) {
      const intervalMs = this.#isCounting() ? Math.min(maxMs, 2 * this.#totalsIntervalMs) : minMs;
      this.#totalsIntervalMs = intervalMs;
      this.#totalsTimer = setTimeout(() => this.#queueTotals(), intervalMs).unref();
      this.#totals = new VisitorTotals(this.#now());
    }
    this.#totals.add(entry, cause, this.#now());
    this.#countedAt = performance.now();
  }

  /** Whether an event has been left to the totals recently. */
  #isCounting(): boolean {
    return performance.now() - this.#countedAt < 2 * TOTALS_INTERVAL.maxMs;
  }

  #queueTotals(): void {
    if (this.#totals === undefined) return;
    const { atMs, entry } = this.#createLogEntry('log.summarized', this.#totals.describe());
    this.#queue.push({ atMs, entry: { ...entry, isVisitor: true } });
    this.#totals = undefined;
    if (!this.#closed) this.#startSoon();
  }

  /**
   * Determines how much visitors may write to the current file, and how much they have written. Neither needs stored
   * state: what a rotated file has beyond the size of rotation was written by visitors.
   */
  async #measureShares(): Promise<void> {
    try {
      if (this.#visitorShare === undefined) {
        const quarterOfDisk = (this.#measureDisk()?.totalBytes ?? Infinity) / 4;
        const logBytes = this.#options.maxBytes ?? Math.min(RETAINED_FILES * this.#fileBytes, quarterOfDisk);
        const files = (await this.#measureRotated()).slice(-Math.ceil(logBytes / this.#fileBytes));
        const used = files.reduce((sum, { bytes }) => sum + Math.max(0, bytes - this.#fileBytes), 0);
        const { ofFile, ofLog } = VISITOR_SHARE;
        this.#visitorShare = Math.min(logBytes * ofFile, logBytes * ofLog - used);
      }
      if (this.#file.size >= Math.min(this.#fileBytes, this.#visitorShare * VISITS_SHARE))
        await this.#file.countVisitors();
    } catch {
      // The next write tries again, and reports a broken disk.
    }
  }

  #updateIndex(): void {
    this.#indexedBytes = this.#file.size;
    // A search reports the failure, if it persists.
    if (this.#options.isIndexed === true) indexAuditLog(this.#file.path).catch(() => undefined);
  }

  commit(entry: AuditEntry): Promise<void> {
    if (this.#closed) return Promise.reject(new AuditError(`the audit file ${this.#file.path} is closed`));
    if (this.#problem !== undefined) {
      this.#refused += 1;
      return Promise.reject(this.#problem);
    }
    if (this.#queue.length >= MAX_COMMITS) {
      return Promise.reject(new AuditError(`the audit file ${this.#file.path} has too many pending writes; try again`));
    }
    const committed = Promise.withResolvers<void>();
    this.#queue.push({ atMs: this.#now(), entry, committed });
    this.#start();
    return committed.promise;
  }

  async close(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    clearTimeout(this.#batchTimer);
    clearTimeout(this.#retry);
    clearTimeout(this.#totalsTimer);
    this.#queueTotals();
    await this.#writing;
    // The disk may have recovered since the last retry.
    await (this.#problem === undefined ? this.#drain() : this.#resume());
    this.#rejectCommits(new AuditError(`the audit file ${this.#file.path} was closed`));
    clearInterval(this.#headTimer);
    if (this.#file.isOpen) this.#reportHead();
    await this.#file.close();
  }

  #reportHead(): void {
    const { head } = this.#file;
    if (head.sequence === this.#reportedSequence) return;
    this.#reportedSequence = head.sequence;
    this.#options.onHead?.(head);
  }

  #startSoon(): void {
    this.#batchTimer ??= setTimeout(() => this.#start(), BATCH_WINDOW_MS).unref();
  }

  #start(): void {
    clearTimeout(this.#batchTimer);
    this.#batchTimer = undefined;
    if (this.#writing !== undefined || this.#problem !== undefined) return;
    this.#trackWrite(this.#drain());
  }

  #trackWrite(writing: Promise<void>): void {
    this.#writing = writing.finally(() => {
      this.#writing = undefined;
      if (this.#closed || this.#queue.length === 0) return;
      if (this.#queue.some(({ committed }) => committed !== undefined)) this.#start();
      else this.#startSoon();
    });
  }

  /** Writes the lines that are currently queued. */
  async #drain(): Promise<void> {
    // If lines were dropped, write once even when the queue is empty, so that their number is logged.
    for (let left = this.#queue.length || Math.sign(this.#dropped); left > 0; left -= BATCH_LINES) {
      const batch = this.#queue.slice(0, BATCH_LINES);
      const dropped = this.#dropped;
      try {
        await this.#append(dropped > 0 ? [...batch, this.#createLogEntry('log.dropped', { lines: dropped })] : batch);
      } catch (error) {
        return this.#failed(error);
      }
      this.#queue.splice(0, batch.length);
      this.#dropped -= dropped;
      for (const { committed } of batch) committed?.resolve();
      this.#recovered();
      await this.#measureShares();
      await this.#rotateWhenFull();
      if (Math.abs(this.#file.size - this.#indexedBytes) >= INDEX_STEP_BYTES) this.#updateIndex();
    }
  }

  async #append(lines: readonly QueuedEntry[]): Promise<void> {
    const all = this.#gapLine === undefined ? lines : [this.#gapLine, ...lines];
    await this.#file.append(all.flatMap(({ atMs, entry }) => formatAuditLines(atMs, this.#options, entry)));
    this.#gapLine = undefined;
  }

  /** Rotates the file if it is full. If rotation fails, raises the alarm and keeps appending to the same file. */
  async #rotateWhenFull(): Promise<void> {
    const isFull = this.#file.size - this.#file.visitorBytes >= this.#fileBytes;
    if (!(isFull || this.#isRemovalDue) || performance.now() < this.#rotateAgainAt) return;
    try {
      if (isFull) await this.#file.rotate(this.#options.owner);
      this.#isSpaceDue ||= isFull;
      this.#isRemovalDue = true;
      await this.#removeExpired();
      this.#isRemovalDue = this.#isSpaceDue = false;
      this.#visitorShare = undefined;
      await this.#measureShares();
      if (this.#rotateAgainAt > 0) this.#options.onAlarm(undefined);
      this.#rotateAgainAt = 0;
    } catch (error) {
      if (this.#rotateAgainAt === 0)
        this.#options.onAlarm(toAuditError(error, `cannot rotate the audit file ${this.#file.path}`));
      this.#rotateAgainAt = performance.now() + (this.#options.retryMs ?? RETRY_MS);
    }
  }

  /** Deletes the rotated files that exceed the retention limit. Each deletion is written to the log first. */
  async #removeExpired(): Promise<void> {
    for (const path of await this.#listExpired()) {
      if (this.#copies?.hasCopyOf(path) === false) continue;
      const line = this.#createLogEntry('log.removed', { uploaded: this.#copies !== undefined }, path);
      try {
        if (!this.#condemned.has(path)) await this.#append([line]);
      } catch (error) {
        await this.#file.repair();
        throw error;
      }
      this.#condemned.add(path);
      await (this.#options.owner?.remove(path) ?? rm(path, { force: true }));
      this.#condemned.delete(path);
    }
  }

  async #listExpired(): Promise<readonly string[]> {
    const { maxBytes, neededForMs } = this.#options;
    if (maxBytes !== undefined)
      return (await this.#file.listRotated()).slice(0, -Math.max(1, Math.floor(maxBytes / this.#fileBytes)));
    this.#disk = undefined;
    const [disk, copies] = [this.#measureDisk(), this.#copies];
    if (disk === undefined || (!this.#isSpaceDue && copies === undefined)) return [];
    return selectForSpace(await this.#measureRotated(), {
      disk,
      hasCopyOf: copies && ((path) => copies.hasCopyOf(path)),
      neededSinceMs: neededForMs === undefined ? undefined : Date.now() - neededForMs,
    });
  }

  async #measureRotated(): Promise<readonly RotatedFile[]> {
    const known = new Map(this.#rotated.map((file) => [file.path, file]));
    const measure = async (path: string): Promise<RotatedFile> =>
      known.get(path) ?? { path, bytes: (await stat(path)).size };
    return (this.#rotated = await Promise.all((await this.#file.listRotated()).map(measure)));
  }

  /** Creates an entry about the log itself. */
  #createLogEntry(
    kind: Extract<AuditKind, `log.${string}`>,
    details: Readonly<Record<string, number | string | boolean>>,
    subject = this.#file.path,
  ): QueuedEntry {
    const outcome = kind === 'log.dropped' ? 'failed' : 'done';
    const { service } = this.#options;
    return { atMs: this.#now(), entry: { kind, actor: service, subject, outcome, details } };
  }

  /** Handles a write failure. Recorded lines stay queued; pending commits are rejected and never written. */
  #failed(cause: unknown): void {
    const problem = toAuditError(cause, `cannot write the audit file ${this.#file.path}`);
    this.#rejectCommits(problem);
    if (this.#problem === undefined) this.#options.onAlarm(problem);
    this.#problem = problem;
    if (this.#closed) return;
    this.#retry = setTimeout(() => this.#trackWrite(this.#resume()), this.#options.retryMs ?? RETRY_MS);
    this.#retry.unref();
  }

  /**
   * Retries after a write failure by writing a `log.recovered` entry with the number of rejected commits. If that write
   * succeeds, the log has recovered.
   */
  async #resume(): Promise<void> {
    try {
      await (this.#file.isOpen ? this.#file.repair() : this.#openFile());
      const refused = this.#refused;
      await this.#append([this.#createLogEntry('log.recovered', { refused })]);
      this.#refused -= refused;
    } catch (error) {
      return this.#failed(error);
    }
    this.#recovered();
    // Check for expired files again: rotated files that were awaiting upload may have filled the disk.
    this.#isRemovalDue = true;
    await this.#drain();
  }

  #recovered(): void {
    if (this.#problem === undefined) return;
    this.#problem = undefined;
    this.#options.onAlarm(undefined);
  }

  #rejectCommits(problem: AuditError): void {
    const remaining = this.#queue.filter(({ committed }) => {
      committed?.reject(problem);
      if (committed !== undefined) this.#refused += 1;
      return committed === undefined;
    });
    this.#queue.splice(0, this.#queue.length, ...remaining);
  }
}

function toAuditError(cause: unknown, what: string): AuditError {
  if (cause instanceof AuditError) return cause;
  const detail = errorMessage(cause);
  return new AuditError(`${what}: ${detail}; free disk space or repair the disk`, { cause });
}

export interface AuditSettings {
  /**
   * Path of the audit file. Unless it was configured, entries are passed to `onEntry`, except for those that the service
   * already writes to its regular log.
   */
  readonly file: string | undefined;
  readonly isDefault?: AuditLogOptions['isDefault'];
  /** Whether `commit` makes do with the regular log while the default file is unwritable. */
  readonly isOptional?: boolean;
  readonly maxBytes?: AuditLogOptions['maxBytes'];
  readonly neededForMs?: AuditLogOptions['neededForMs'];
  readonly isIndexed?: AuditLogOptions['isIndexed'];
  readonly owner?: AuditLogOptions['owner'];
  readonly service: string;
  readonly instance: string;
  readonly onEntry: (entry: AuditEntry) => void;
  readonly onOpened?: AuditLogOptions['onOpened'];
  readonly onHead?: (head: ChainHead) => void;
  readonly onAlarm: (problem: AuditError | undefined) => void;
}

/** Kinds that services already write to their regular log. */
const ALREADY_LOGGED_KINDS: ReadonlySet<AuditKind> = new Set([
  'dial.allowed',
  'dial.denied',
  'dial.closed',
  'claim.granted',
  'claim.released',
]);

const NO_FILE: AuditLog = {
  healthy: true,
  record: () => undefined,
  commit: () => Promise.resolve(),
  close: () => Promise.resolve(),
};

/** Opens a service's audit log. Rejects like `openAuditLog`. */
export async function openAudit({ file, onEntry, ...settings }: AuditSettings): Promise<AuditLog> {
  const log = file === undefined ? NO_FILE : await openAuditLog({ path: file, ...settings });
  const isOnlyCopy = file !== undefined && settings.isDefault !== true;
  // Omit what only a restore needs, because a restore never reads the regular log.
  const write = ({ kind, actor, subject, outcome, details }: AuditEntry): void => {
    if (isOnlyCopy || ALREADY_LOGGED_KINDS.has(kind)) return;
    onEntry({ kind, actor, subject, outcome, ...(details && { details }) });
  };
  const record = (entry: AuditEntry): void => {
    log.record(entry);
    write(entry);
  };
  const refusals = new RepeatedRefusals(record);
  return {
    get healthy() {
      return log.healthy;
    },
    get warning() {
      return log.warning;
    },
    record(entry) {
      refusals.follow(entry);
      if (!refusals.absorbs(entry)) record(entry);
    },
    async commit(entry) {
      refusals.follow(entry);
      await log.commit(entry).catch((error: unknown) => {
        if (isOnlyCopy || log.healthy || settings.isOptional !== true) throw error;
        log.record(entry);
      });
      write(entry);
    },
    close() {
      refusals.close();
      return log.close();
    },
  };
}
