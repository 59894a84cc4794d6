import { rm } from 'node:fs/promises';
import { errorMessage, RateQuota } from '@xylem/base';
import { withFormat1Kinds } from './compat/format-1.ts';
import type { ChainHead } from './chain.ts';
import { AuditFile } from './file.ts';
import type { AuditDirectoryOwner } from './file.ts';
import { formatAuditLines } from './line.ts';
import { AuditError } from './types.ts';
import type { AuditEntry, AuditLog, AuditKind } from './types.ts';

/** A place to which the audit files are copied. */
export interface AuditCopies {
  hasCopyOf(rotatedPath: string): boolean;
}

export interface AuditLogOptions {
  readonly path: string;
  readonly owner?: AuditDirectoryOwner | undefined;
  /** Name of the writing service, included in every line. */
  readonly service: string;
  readonly instance: string;
  /** Returns the current Unix time in milliseconds. Defaults to Date.now. */
  readonly now?: () => number;
  /** Size at which the file is rotated. Defaults to 64 MiB. */
  readonly maxFileBytes?: number;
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

/** Opens or creates an audit file. Rejects with an AuditError when that cannot be done. */
export async function openAuditLog(options: AuditLogOptions): Promise<AuditLog> {
  const file = await AuditFile.open(options.path);
  const log = new FileAuditLog(file, options);
  await log.closeGap();
  log.copies = options.onOpened?.(() => file.size);
  return log;
}

/** Performs one write at a time. Lines that arrive during a write are batched into the next. */
class FileAuditLog implements AuditLog {
  copies: AuditCopies | undefined;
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
  /** Number of commits rejected since the last successful write. */
  #refused = 0;
  /** Monotonic time of the next rotation attempt, or 0 if the last one succeeded. */
  #rotateAgainAt = 0;
  /** Whether the next write should be followed by a check for rotated files that exceed the retention limit. */
  #isRemovalDue = false;
  /** Rotated files whose deletion has been logged but has not succeeded yet. */
  readonly #condemned = new Set<string>();
  #closed = false;
  readonly #headTimer: NodeJS.Timeout;
  #reportedSequence = -1;
  /** The entry that summarizes the lines without a hash at the end of the file. It is written before any other line. */
  #gapLine: QueuedEntry | undefined;

  constructor(file: AuditFile, options: AuditLogOptions) {
    this.#file = file;
    this.#options = options;
    this.#now = options.now ?? Date.now;
    this.#reportHead();
    this.#headTimer = setInterval(() => this.#reportHead(), HEAD_INTERVAL_MS).unref();
  }

  /**
   * Resumes the hash chain after a partially written line, or after lines that release 0.2 wrote without a hash. A
   * failure raises the alarm and is retried.
   */
  async closeGap(): Promise<void> {
    const { lines, tornBytes, sha256 } = this.#file.unchained;
    if (lines === 0) return;
    this.#gapLine =
      tornBytes === undefined
        ? this.#createLogEntry('log.chained', { lines, sha256 })
        : this.#createLogEntry('log.recovered', { tornBytes });
    await this.#append([]).catch((error: unknown) => this.#failed(error));
  }

  get healthy(): boolean {
    return this.#problem === undefined;
  }

  record(entry: AuditEntry): void {
    const isRepeated =
      entry.outcome === 'denied' && this.#denials.take(entry.actor, performance.now()).kind === 'refused';
    if (isRepeated || this.#closed || this.#queue.length >= (this.#options.ringLines ?? RING_LINES)) {
      this.#dropped += 1;
      return;
    }
    this.#queue.push({ atMs: this.#now(), entry });
    this.#startSoon();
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
    clearInterval(this.#headTimer);
    await this.#writing;
    // The disk may have recovered since the last retry.
    await (this.#problem === undefined ? this.#drain() : this.#resume());
    this.#rejectCommits(new AuditError(`the audit file ${this.#file.path} was closed`));
    this.#reportHead();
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
      await this.#rotateWhenFull();
    }
  }

  async #append(lines: readonly QueuedEntry[]): Promise<void> {
    const all = this.#gapLine === undefined ? lines : [this.#gapLine, ...lines];
    await this.#file.append(all.flatMap(({ atMs, entry }) => formatAuditLines(atMs, this.#options, entry)));
    this.#gapLine = undefined;
  }

  /** Rotates the file if it is full. If rotation fails, raises the alarm and keeps appending to the same file. */
  async #rotateWhenFull(): Promise<void> {
    const isFull = this.#file.size >= (this.#options.maxFileBytes ?? MAX_FILE_BYTES);
    if (!(isFull || this.#isRemovalDue) || performance.now() < this.#rotateAgainAt) return;
    try {
      if (isFull) await this.#file.rotate(this.#options.owner);
      this.#isRemovalDue = true;
      await this.#removeExpired();
      this.#isRemovalDue = false;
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
    for (const path of await this.#file.listExpired()) {
      if (this.copies?.hasCopyOf(path) === false) continue;
      const line = this.#createLogEntry('log.removed', { uploaded: this.copies !== undefined }, path);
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
      await this.#file.repair();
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
   * Path of the audit file. If it is undefined, entries are passed to `onEntry`, except for those that the service
   * already writes to its regular log.
   */
  readonly file: string | undefined;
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

/** Opens a service's configured audit log. Rejects with an AuditError if the file cannot be opened. */
export async function openAudit({ file, onEntry, ...settings }: AuditSettings): Promise<AuditLog> {
  if (file !== undefined) return withFormat1Kinds(await openAuditLog({ path: file, ...settings }));
  // Omit `change`: only a restore needs it, and a restore never reads the regular log.
  const write = ({ change: _change, ...entry }: AuditEntry): void => {
    if (!ALREADY_LOGGED_KINDS.has(entry.kind)) onEntry(entry);
  };
  return withFormat1Kinds({
    healthy: true,
    record: write,
    commit: async (entry) => Promise.resolve(write(entry)),
    close: async () => Promise.resolve(),
  });
}
