import { setTimeout as delay } from 'node:timers/promises';
import { encodeLosslessUtf8, errorMessage, LosslessUtf8Decoder } from '@xylem/base';
import { describeActivity, formatActivityLine } from './events.ts';
import type { RecordedActivity, SessionRecording } from './events.ts';
import { JournalWriter } from './journal-writer.ts';
import type { Journal } from './journal.ts';
import { EVENT_CODE, formatEvent, MAX_BODY_BYTES, SegmentChain } from './segment.ts';
import type { SegmentBatch, SegmentChainDeps, SegmentStore } from './segment.ts';
import { STATEMENTS_EVENT } from './statement-format.ts';

/** The storage is reachable but refuses the segments, so the session is closed without waiting for a retry. */
export class SegmentsRefusedError extends Error {}

export interface RecorderDeps extends SegmentChainDeps {
  /** Called with one batch at a time, in order. */
  readonly store: SegmentStore;
  /** Announces a batch that `store` gets after the one in progress, so that its transfer can start at once. */
  readonly prepare?: (batch: SegmentBatch) => void;
  /** Called if the recorder discards segments that it could not store. */
  readonly onLost: (detail: string) => void;
  /** Keeps statements on the local disk until they are stored. Without a journal, `committed` waits for the store. */
  readonly journal?: Journal | undefined;
  readonly limits?: Partial<typeof RECORDER_LIMITS>;
}

const RECORDER_LIMITS = {
  /** How long output is collected before it is sent. */
  flushMs: 500,
  retryMs: 200,
  /** Size limit for the bodies of one batch. Unless they are encrypted, they fit in one message. */
  batchBytes: 2 * MAX_BODY_BYTES,
  /** The session pauses when this many bytes are waiting to be stored, or a segment has waited for `pauseMs`. */
  waitingBytes: 1_048_576,
  pauseMs: 10_000,
  /**
   * Without a journal, the session also pauses when the estimated time to store the waiting bytes exceeds a round trip
   * plus `backlogMs`. The session's output and its recording share one network link, so this keeps the link's queue
   * short.
   */
  backlogMs: 500,
  minBacklogBytes: 4_096,
  /**
   * The session is closed if storing keeps failing for this long. Equals the time allowed for a connection to resume.
   */
  closeMs: 120_000,
  giveUpMs: 900_000,
};
/**
 * Splits output into pieces that fit in a segment together with their `x-bytes` event, even if JSON needs six bytes for
 * every character.
 */
const OUTPUT_PIECES = /[^]{1,4096}/gu;
/**
 * Database statements are combined into one output event and one statements event up to this size, because each event
 * costs CPU time here and at the root proxy.
 */
const STATEMENT_BATCH_CHARACTERS = 4_096;
const MICROSECONDS_PER_MS = 1_000;
const MICROSECONDS = 1e6;

interface Body {
  lines: string;
  bytes: number;
  readonly openedAt: number;
  isLast: boolean;
  /** Sequence number of the last journal `events` entry that this body or an earlier body contains. */
  through: number;
  readonly stored: PromiseWithResolvers<void>;
}

interface StatementBatch {
  readonly seconds: number;
  output: string;
  records: string;
}

/** Cuts a session into segments, and keeps each until it is stored. */
export class Recorder implements SessionRecording {
  readonly failed: Promise<string>;
  /** Resolves when the last segment is stored, or the recorder has given up. */
  readonly finished: Promise<void>;
  /** The total size of the events recorded so far. */
  bytes = 0;
  readonly #finish: () => void;
  readonly #fail: (detail: string) => void;
  readonly #deps: RecorderDeps;
  readonly #limits: typeof RECORDER_LIMITS;
  readonly #chain: SegmentChain;
  readonly #startedAt = performance.now();
  readonly #decoder = new LosslessUtf8Decoder();
  /** The bodies that are not stored yet, oldest first. */
  readonly #waiting: Body[] = [];
  /** The last body in `#waiting`, if it still accepts lines. */
  #open: Body | undefined;
  /** The statements that are not in `#open` yet. */
  #batch: StatementBatch | undefined;
  /** The trailing part of `#batch` that is not in the journal yet. */
  #unjournaled: StatementBatch | undefined;
  /** Set once the first segment is stored. No statement runs before then. */
  #journal: JournalWriter | undefined;
  #through = 0;
  #waitingBytes = 0;
  /** The number of leading bodies in `#waiting` that are in a batch, and the size of their segments. */
  readonly #sealed = { bodies: 0, bytes: 0 };
  /** Resolves when all batches so far are stored. Rejects if the recorder has given up. */
  #storing = Promise.resolve();
  /** Estimate of how many bytes can be stored in `#shortestStoreMs` plus `backlogMs`. */
  #backlogBytes = 0;
  #shortestStoreMs = Infinity;
  /** The number of stored segments. */
  #sequence = 0;
  #flushTimer: NodeJS.Timeout | undefined;
  #isSealing = false;
  #failure: Error | undefined;
  #isEnded = false;
  #hasGivenUp = false;

  /** The caller must await `drained`, which stores the header, before it starts the session. */
  constructor(deps: RecorderDeps) {
    this.#deps = deps;
    this.#limits = { ...RECORDER_LIMITS, ...deps.limits };
    this.#chain = new SegmentChain(deps);
    ({ promise: this.failed, resolve: this.#fail } = Promise.withResolvers<string>());
    ({ promise: this.finished, resolve: this.#finish } = Promise.withResolvers<void>());
    this.#append('');
  }

  get id(): string {
    return this.#deps.header.id;
  }

  get needsDrain(): boolean {
    const oldestAt = this.#waiting[0]?.openedAt ?? Infinity;
    const { waitingBytes, minBacklogBytes, pauseMs } = this.#limits;
    const backlogBytes = this.#deps.journal === undefined ? Math.max(minBacklogBytes, this.#backlogBytes) : Infinity;
    return this.#waitingBytes > Math.min(waitingBytes, backlogBytes) || performance.now() - oldestAt > pauseMs;
  }

  async drained(): Promise<Error | undefined> {
    this.#flush();
    // There is nothing to wait for after a failure, which resolves the promises of all waiting bodies.
    if (this.#failure === undefined) await this.#waiting.at(-1)?.stored.promise;
    return this.#failure;
  }

  async ready(): Promise<Error | undefined> {
    while (this.#failure === undefined && this.needsDrain) {
      if (this.#waiting[0] === this.#open) this.#flush();
      await this.#waiting[0]?.stored.promise;
    }
    return this.#failure;
  }

  /** Like `drained`, but resolves as soon as the statements so far would survive a crash. */
  async committed(): Promise<Error | undefined> {
    if (this.#isEnded) return this.#failure ?? new Error('the recording has ended');
    this.#writeJournal();
    return !this.needsDrain && (await this.#journal?.commit()) === true ? this.#failure : this.drained();
  }

  output(bytes: Buffer): void {
    this.#text(this.#decoder.write(bytes));
  }

  resize(columns: number, rows: number): void {
    this.#event(EVENT_CODE.resize, `${columns}x${rows}`);
  }

  note(activity: RecordedActivity): void {
    this.#event(EVENT_CODE.activity, formatActivityLine(activity));
    this.#text(describeActivity(activity, true), describeActivity(activity));
  }

  statements(output: string, record: string): void {
    if (this.#isEnded) return;
    // Open an empty body, to start the timer that flushes the batch.
    if (this.#open === undefined) this.#append('');
    const batch = (this.#batch ??= { seconds: this.#seconds, output: '', records: '' });
    extendBatch(batch, output, record);
    if (this.#journal !== undefined)
      extendBatch((this.#unjournaled ??= { seconds: batch.seconds, output: '', records: '' }), output, record);
    if (batch.output.length + batch.records.length > STATEMENT_BATCH_CHARACTERS) this.#appendBatch();
  }

  async end(): Promise<void> {
    if (!this.#isEnded) {
      this.#appendBatch();
      this.#text(this.#decoder.end());
      this.#append('').isLast = true;
      this.#isEnded = true;
      this.#flush();
    }
    await this.finished;
  }

  get #seconds(): number {
    return Math.round((performance.now() - this.#startedAt) * MICROSECONDS_PER_MS) / MICROSECONDS;
  }

  /**
   * Records output as `o` events, which players show. If an event's text differs from the bytes that were sent, an
   * `x-bytes` event with the exact bytes follows it.
   */
  #text(exact: string, shown = exact.toWellFormed()): void {
    const exactPieces = exact.match(OUTPUT_PIECES) ?? [];
    const shownPieces = shown === exact ? exactPieces : (shown.match(OUTPUT_PIECES) ?? []);
    this.#appendBatch();
    if (this.#isEnded) return;
    for (const [index, piece] of shownPieces.entries()) {
      const [seconds, exactPiece] = [this.#seconds, exactPieces[index] ?? ''];
      let lines = formatEvent(seconds, EVENT_CODE.output, piece);
      if (exactPiece !== piece)
        lines += formatEvent(seconds, EVENT_CODE.bytes, Buffer.from(encodeLosslessUtf8(exactPiece)).toString('base64'));
      this.#append(lines);
    }
  }

  #event(code: string, data: string): void {
    this.#appendBatch();
    if (!this.#isEnded) this.#append(formatEvent(this.#seconds, code, data));
  }

  #appendBatch(): void {
    if (this.#batch === undefined || this.#isEnded) return;
    const lines = formatBatch(this.#batch);
    this.#batch = undefined;
    this.#writeJournal();
    this.#append(lines).through = this.#through = this.#journal?.through ?? 0;
  }

  #writeJournal(): void {
    if (this.#unjournaled !== undefined)
      this.#journal?.addEvents(formatBatch(this.#unjournaled), this.#unjournaled.seconds);
    this.#unjournaled = undefined;
  }

  #append(line: string): Body {
    const bytes = Buffer.byteLength(line);
    if (this.#open !== undefined && this.#open.bytes + bytes > MAX_BODY_BYTES) this.#flush();
    if (this.#open === undefined) {
      this.#open = {
        lines: '',
        bytes: 0,
        openedAt: performance.now(),
        isLast: false,
        through: this.#through,
        stored: Promise.withResolvers(),
      };
      this.#waiting.push(this.#open);
      this.#flushTimer = setTimeout(() => this.#flush(), this.#limits.flushMs);
    }
    this.#open.lines += line;
    this.#open.bytes += bytes;
    this.#waitingBytes += bytes;
    this.bytes += bytes;
    return this.#open;
  }

  #flush(): void {
    this.#appendBatch();
    clearTimeout(this.#flushTimer);
    this.#open = undefined;
    this.#startSealing();
  }

  #startSealing(): void {
    if (this.#isSealing) return;
    this.#isSealing = true;
    this.#sealAll().catch((error: unknown) => this.#giveUp(error));
  }

  /** Signs the bodies that are due, and queues them for the store. */
  async #sealAll(): Promise<void> {
    await Promise.resolve();
    const { header, prepare } = this.#deps;
    for (let bodies = this.#nextBodies(); bodies.length > 0; bodies = this.#nextBodies()) {
      const firstSequence = this.#chain.position.sequence;
      const segments: Buffer[] = [];
      for (const body of bodies) {
        const segment = await this.#chain.append(body.lines, this.#seconds, body.isLast);
        await this.#journal?.addSegment(segment, body.through, body.isLast);
        segments.push(segment);
        this.#sealed.bytes += segment.length;
        body.lines = '';
      }
      const batch = { header, firstSequence, segments, isLast: bodies.some((body) => body.isLast) };
      if (this.#sealed.bodies > 0) prepare?.(batch);
      this.#sealed.bodies += bodies.length;
      this.#storing = this.#storeAfter(this.#storing, batch);
      this.#storing.catch((error: unknown) => this.#giveUp(error));
    }
    this.#isSealing = false;
  }

  async #storeAfter(earlier: Promise<void>, batch: SegmentBatch): Promise<void> {
    const { header, journal } = this.#deps;
    const { segments, isLast } = batch;
    const [queuedAt, queuedBytes] = [performance.now(), this.#sealed.bytes];
    await earlier;
    await this.#store(batch);
    this.#measure(queuedBytes, performance.now() - queuedAt);
    this.#journal?.markStored();
    if (journal !== undefined && !isLast) this.#journal ??= new JournalWriter(journal, header, this.#chain);
    this.#sequence += segments.length;
    this.#sealed.bodies -= segments.length;
    for (const { length } of segments) this.#sealed.bytes -= length;
    for (const body of this.#waiting.splice(0, segments.length)) {
      this.#waitingBytes -= body.bytes;
      body.stored.resolve();
    }
    if (isLast) this.#finish();
    else this.#startSealing();
  }

  /**
   * Returns the bodies of the next batch. Several are stored together, so that they share a call and a disk sync. With
   * a journal, only one is returned, because the journal holds one segment at a time.
   */
  #nextBodies(): readonly Body[] {
    const { journal, prepare } = this.#deps;
    const limit = journal === undefined ? Math.min(this.#limits.batchBytes, this.#backlogBytes) : 0;
    const closed = this.#waiting.slice(this.#sealed.bodies).filter((body) => body !== this.#open);
    let bytes = 0;
    const bodies = closed.filter((body, index) => (bytes += body.bytes) < limit || index === 0);
    // While a batch is being stored, only a full batch follows it. A smaller one can still grow.
    const canFollow = prepare !== undefined && journal === undefined && bytes > MAX_BODY_BYTES;
    return this.#sealed.bodies === 0 || canFollow ? bodies : [];
  }

  /**
   * Updates `#backlogBytes`. Only a slow call can lower the estimate, because a small segment that is stored promptly
   * gives just a lower bound of the rate.
   */
  #measure(bytes: number, tookMs: number): void {
    this.#shortestStoreMs = Math.min(this.#shortestStoreMs, tookMs);
    const allowedMs = this.#shortestStoreMs + this.#limits.backlogMs;
    this.#backlogBytes = Math.max((bytes * allowedMs) / tookMs, tookMs > allowedMs ? 0 : this.#backlogBytes);
  }

  /**
   * Stores a batch. Retries continue after the session has closed, because the user has already seen the unstored
   * output.
   */
  async #store(batch: SegmentBatch): Promise<void> {
    const { retryMs, closeMs, giveUpMs } = this.#limits;
    let failedAt: number | undefined;
    for (;;) {
      try {
        return await this.#deps.store(batch);
      } catch (error) {
        // Measure from the first failure, because the first attempt may have made slow progress for a long time.
        failedAt ??= performance.now();
        const waitedMs = performance.now() - failedAt;
        if (error instanceof SegmentsRefusedError || waitedMs > closeMs) this.#close(error);
        // The session does not start until the first segment is stored, so giving up on that segment loses nothing.
        const hasNothingToKeep = this.#failure !== undefined && this.#sequence === 0;
        if (waitedMs > giveUpMs || hasNothingToKeep) throw error;
        await delay(Math.max(retryMs, Math.min(waitedMs / 10, closeMs / 10)), undefined, { ref: false });
      }
    }
  }

  #close(cause: unknown): void {
    this.#failure ??= new Error(errorMessage(cause), { cause });
    this.#fail(`This session must be recorded, but recording failed: ${errorMessage(cause)}.`);
    for (const { stored } of this.#waiting) stored.resolve();
  }

  #giveUp(cause: unknown): void {
    // Each queued batch fails with the first.
    if (this.#hasGivenUp) return;
    this.#hasGivenUp = true;
    this.#close(cause);
    this.#isEnded = true;
    clearTimeout(this.#flushTimer);
    this.#writeJournal();
    if (this.#sequence > 0 && this.#journal === undefined)
      this.#deps.onLost(`${this.#waitingBytes} bytes were not stored: ${errorMessage(cause)}`);
    this.#waiting.length = this.#waitingBytes = 0;
    this.#finish();
  }
}

function extendBatch(batch: StatementBatch, output: string, record: string): void {
  batch.output += output;
  batch.records += batch.records === '' || record === '' ? record : `,${record}`;
}

function formatBatch({ seconds, output, records }: StatementBatch): string {
  const shown = output === '' ? '' : formatEvent(seconds, EVENT_CODE.output, output);
  return shown + formatEvent(seconds, STATEMENTS_EVENT, `[${records}]`);
}
