import { messageOf, RateQuota } from '@xylem/base';
import { withFormat1Kinds } from './aliases.ts';
import type { ChainHead } from './chain.ts';
import { AuditFile } from './file.ts';
import { auditLine } from './line.ts';
import { AuditError } from './types.ts';
import type { AuditEntry, AuditLog, AuditKind } from './types.ts';

export interface AuditLogOptions {
  readonly path: string;
  /** Which process writes; part of every line. */
  readonly service: string;
  readonly instance: string;
  /** Wall clock in milliseconds since 1970. Default Date.now. */
  readonly now?: () => number;
  /** Size at which the file is moved aside. Default 64 MiB. */
  readonly maxFileBytes?: number;
  /** Lines kept while the file cannot be written. Default 10,000. */
  readonly ringLines?: number;
  /** How long until a failed write is tried again. Default 1,000 ms. */
  readonly retryMs?: number;
  /** Reports the chain's head on open, on close, and every 15 minutes if it changed. Stored elsewhere, it reveals truncation. */
  readonly onHead?: (head: ChainHead) => void;
  /** An alarm: lines cannot be written or a full file not be moved aside, or (undefined) can be again. Called on change only. */
  readonly onAlarm: (problem: AuditError | undefined) => void;
}

const MAX_FILE_BYTES = 64 * 1024 * 1024;
const RING_LINES = 10_000;
const RETRY_MS = 1_000;
const HEAD_INTERVAL_MS = 15 * 60_000;
/** Entries in line for one write. Above what enrolment and administration take on at once. */
const MAX_COMMITS = 20_000;
/** Lines on the denials of one actor: without a bound they would push out the deeds of others. */
const DENIALS = { perSecond: 1, burst: 1_000 } as const;
const MAX_ACTORS = 10_000;
/** Lines written with one wait for the disk. */
const BATCH_LINES = 512;
/** Lines of this time leave as one write. A dial costs less processor time than a write of its own. */
const JOINED_MS = 100;

interface Queued {
  readonly atMs: number;
  readonly entry: AuditEntry;
  readonly committed?: PromiseWithResolvers<void>;
}

/** Opens or creates an audit file. Rejects with an AuditError when that cannot be done. */
export async function openAuditLog(options: AuditLogOptions): Promise<AuditLog> {
  const log = new FileAuditLog(await AuditFile.open(options.path), options);
  await log.closeGap();
  return log;
}

/** One write at a time; lines that come meanwhile share the next one and its wait for the disk. */
class FileAuditLog implements AuditLog {
  readonly #file: AuditFile;
  readonly #options: AuditLogOptions;
  readonly #now: () => number;
  readonly #queue: Queued[] = [];
  #writing: Promise<void> | undefined;
  /** Set while lines wait for others to join them. */
  #soon: NodeJS.Timeout | undefined;
  #retry: NodeJS.Timeout | undefined;
  #problem: AuditError | undefined;
  #dropped = 0;
  readonly #denials = new RateQuota(DENIALS, MAX_ACTORS);
  /** Entries that somebody waited for and that were refused since the last write. */
  #refused = 0;
  /** Monotonic; 0 while the last time went well. */
  #rotateAgainAt = 0;
  #closed = false;
  readonly #headTimer: NodeJS.Timeout;
  #reportedSequence = -1;
  /** Accounts for the lines without a hash that the file ended with. Written before any other line. */
  #gapLine: Queued | undefined;

  constructor(file: AuditFile, options: AuditLogOptions) {
    this.#file = file;
    this.#options = options;
    this.#now = options.now ?? Date.now;
    this.#reportHead();
    this.#headTimer = setInterval(() => this.#reportHead(), HEAD_INTERVAL_MS).unref();
  }

  /** Resumes the chain after a torn line or after lines of format 2. A failure raises the alarm and is retried. */
  async closeGap(): Promise<void> {
    const { lines, tornBytes, sha256 } = this.#file.unchained;
    if (lines === 0) return;
    this.#gapLine =
      tornBytes === undefined ? this.#own('log.chained', { lines, sha256 }) : this.#own('log.recovered', { tornBytes });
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
      return Promise.reject(new AuditError(`the audit file ${this.#file.path} is written too slowly; try again`));
    }
    const committed = Promise.withResolvers<void>();
    this.#queue.push({ atMs: this.#now(), entry, committed });
    this.#start();
    return committed.promise;
  }

  async close(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    clearTimeout(this.#soon);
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
    this.#soon ??= setTimeout(() => this.#start(), JOINED_MS).unref();
  }

  #start(): void {
    clearTimeout(this.#soon);
    this.#soon = undefined;
    if (this.#writing !== undefined || this.#problem !== undefined) return;
    this.#follow(this.#drain());
  }

  #follow(writing: Promise<void>): void {
    this.#writing = writing.finally(() => {
      this.#writing = undefined;
      if (this.#closed || this.#queue.length === 0) return;
      if (this.#queue.some(({ committed }) => committed !== undefined)) this.#start();
      else this.#startSoon();
    });
  }

  /** Writes what waits now. */
  async #drain(): Promise<void> {
    // The count of dropped lines needs a write even when nothing is queued.
    for (let left = this.#queue.length || Math.sign(this.#dropped); left > 0; left -= BATCH_LINES) {
      const batch = this.#queue.slice(0, BATCH_LINES);
      const dropped = this.#dropped;
      try {
        await this.#append(dropped > 0 ? [...batch, this.#own('log.dropped', { lines: dropped })] : batch);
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

  async #append(lines: readonly Queued[]): Promise<void> {
    const all = this.#gapLine === undefined ? lines : [this.#gapLine, ...lines];
    await this.#file.append(all.map(({ atMs, entry }) => auditLine(atMs, this.#options, entry)));
    this.#gapLine = undefined;
  }

  /** What was written stays written: while the file cannot be moved aside it grows on, and that is an alarm. */
  async #rotateWhenFull(): Promise<void> {
    if (this.#file.size < (this.#options.maxFileBytes ?? MAX_FILE_BYTES) || performance.now() < this.#rotateAgainAt)
      return;
    try {
      await this.#file.rotate();
      if (this.#rotateAgainAt > 0) this.#options.onAlarm(undefined);
      this.#rotateAgainAt = 0;
    } catch (error) {
      if (this.#rotateAgainAt === 0)
        this.#options.onAlarm(problemOf(error, `cannot move the full audit file ${this.#file.path} aside`));
      this.#rotateAgainAt = performance.now() + (this.#options.retryMs ?? RETRY_MS);
    }
  }

  /** A line that the log itself has to say. */
  #own(kind: Extract<AuditKind, `log.${string}`>, details: Readonly<Record<string, number | string>>): Queued {
    const outcome = kind === 'log.dropped' ? 'failed' : 'done';
    const { service } = this.#options;
    return { atMs: this.#now(), entry: { kind, actor: service, subject: this.#file.path, outcome, details } };
  }

  /** Lines that nobody waits for stay; those that somebody waits for are refused and must not appear later. */
  #failed(cause: unknown): void {
    const problem = problemOf(cause, `cannot write the audit file ${this.#file.path}`);
    this.#rejectCommits(problem);
    if (this.#problem === undefined) this.#options.onAlarm(problem);
    this.#problem = problem;
    if (this.#closed) return;
    this.#retry = setTimeout(() => this.#follow(this.#resume()), this.#options.retryMs ?? RETRY_MS);
    this.#retry.unref();
  }

  /** Only a line that is on disk shows that lines can be written again: it says what was refused meanwhile. */
  async #resume(): Promise<void> {
    try {
      await this.#file.repair();
      const refused = this.#refused;
      await this.#append([this.#own('log.recovered', { refused })]);
      this.#refused -= refused;
    } catch (error) {
      return this.#failed(error);
    }
    this.#recovered();
    await this.#drain();
  }

  #recovered(): void {
    if (this.#problem === undefined) return;
    this.#problem = undefined;
    this.#options.onAlarm(undefined);
  }

  #rejectCommits(problem: AuditError): void {
    const kept = this.#queue.filter(({ committed }) => {
      committed?.reject(problem);
      if (committed !== undefined) this.#refused += 1;
      return committed === undefined;
    });
    this.#queue.splice(0, this.#queue.length, ...kept);
  }
}

function problemOf(cause: unknown, what: string): AuditError {
  if (cause instanceof AuditError) return cause;
  const detail = messageOf(cause);
  return new AuditError(`${what}: ${detail}; make room or mend the disk`, { cause });
}

export interface AuditSettings {
  /** undefined: no audit file; entries that no other log line tells of go to `onEntry`. */
  readonly file: string | undefined;
  readonly service: string;
  readonly instance: string;
  readonly onEntry: (entry: AuditEntry) => void;
  readonly onHead?: (head: ChainHead) => void;
  readonly onAlarm: (problem: AuditError | undefined) => void;
}

/** Every service logs these as events of its own. */
const TOLD_ELSEWHERE: ReadonlySet<AuditKind> = new Set([
  'dial.allowed',
  'dial.denied',
  'dial.closed',
  'claim.granted',
  'claim.released',
]);

/** The audit log that a service's configuration asks for. Rejects with an AuditError when its file cannot be opened. */
export async function openAudit({ file, onEntry, ...settings }: AuditSettings): Promise<AuditLog> {
  if (file !== undefined) return withFormat1Kinds(await openAuditLog({ path: file, ...settings }));
  const write = (entry: AuditEntry): void => {
    if (!TOLD_ELSEWHERE.has(entry.kind)) onEntry(entry);
  };
  return withFormat1Kinds({
    healthy: true,
    record: write,
    commit: async (entry) => Promise.resolve(write(entry)),
    close: async () => Promise.resolve(),
  });
}
