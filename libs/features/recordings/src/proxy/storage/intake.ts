import { errorMessage, parseTarget } from '@xylem/base';
import type { TlsMaterial } from '@xylem/pki';
import { createRecordingId, isEncryptedSegment, Recorder, SegmentsRefusedError } from '../../index.ts';
import type { SegmentBatch, SessionRecording, TerminalSize } from '../../index.ts';
import type { PartFile } from './part-file.ts';
import type { OwnedShell, RecordingStore } from './recordings.ts';

export interface RecordingIntakeDeps {
  readonly store: Pick<RecordingStore, 'start'>;
  readonly own: () => TlsMaterial;
  readonly findIsDatabase?: (leaf: string, node: string) => boolean | undefined;
  readonly onLost: (detail: string) => void;
}

/** Additional metadata that is available only for sessions that this root proxy records itself. */
interface OwnSession {
  readonly userId: string | undefined;
  readonly size: TerminalSize;
}

/** The file that holds this root proxy's segments of one recording. */
interface Part {
  readonly source: string;
  readonly isEncrypted: boolean;
  readonly file: Promise<PartFile>;
  readonly idle: NodeJS.Timeout | undefined;
  nextSequence: number;
  /** Wakes the pipelined batches that wait for `nextSequence` to advance. */
  readonly followers: Set<() => void>;
}

/**
 * An agent's part file is closed after this time without a segment. Live sessions send a segment at least every minute,
 * even when idle. A later segment opens a new part.
 */
const IDLE_MS = 180_000;
/**
 * Limits on open part files, each of which holds a file descriptor. The per-agent limit must cover all of an agent's
 * SSH, kubectl and database sessions. Otherwise each segment would evict a part and start a new file, using up the
 * quotas.
 */
const MAX_PARTS_OF_A_SOURCE = 1_024;
const MAX_PARTS = 4_096;
/** How long a pipelined batch waits for the preceding segments. Must be well below the agent's deadline of 5 s. */
const ORDER_MS = 2_000;
const DEFAULT_SIZE: TerminalSize = { columns: 80, rows: 24 };
const OWN_SOURCE = '';
/**
 * Retry slowly for this root proxy's own sessions. The first refusal has already closed the session, and each attempt
 * to store the remaining output may create another file. No message limits a batch, so all waiting output shares a sync.
 */
const OWN_LIMITS = { retryMs: 60_000, batchBytes: Infinity };

/** Stores the recordings of this root proxy's own sessions, and the segments that agents send. */
export class RecordingIntake {
  readonly #deps: RecordingIntakeDeps;
  /** Open parts, keyed by source and recording ID, least recently used first. */
  readonly #parts = new Map<string, Part>();
  readonly #recorders = new Set<Recorder>();

  constructor(deps: RecordingIntakeDeps) {
    this.#deps = deps;
  }

  /** Starts recording a session of the gateway or the web UI. Rejects with a user-facing message. */
  async start(shell: OwnedShell, size: TerminalSize, recipients: () => readonly string[]): Promise<SessionRecording> {
    const { own, onLost } = this.#deps;
    const { user, userId, login, address } = shell;
    const header = { id: createRecordingId(Date.now(), 'proxy'), user, login, address, startedAtMs: Date.now() };
    const append = async (batch: SegmentBatch): Promise<void> => {
      if (batch.isLast) this.#recorders.delete(recorder);
      await this.append(OWN_SOURCE, batch, { userId, size });
    };
    const recorder: Recorder = new Recorder({ header, own, recipients, onLost, store: append, limits: OWN_LIMITS });
    // Record an event now, so that the first segment shows whether the recording is encrypted. An empty first segment
    // is never encrypted.
    recorder.resize(size.columns, size.rows);
    const failure = await recorder.drained();
    if (failure !== undefined) throw failure;
    this.#recorders.add(recorder);
    void recorder.failed.then(() => this.#recorders.delete(recorder));
    return recorder;
  }

  /**
   * Resolves when the segments are synced to disk. Segments that are already stored are skipped. Rejects with a
   * SegmentsRefusedError.
   *
   * @param source The sender as `site/agent`. Each sender has separate parts, so it cannot append to another sender's
   * file.
   */
  async append(source: string, batch: SegmentBatch, session?: OwnSession): Promise<void> {
    const key = `${source} ${batch.header.id}`;
    const isEncrypted = batch.segments.some(isEncryptedSegment);
    const known = this.#parts.get(key);
    // Start a new part if the policy enables encryption during the session, because each file's header records whether
    // the file is encrypted.
    if (known !== undefined && isEncrypted && !known.isEncrypted) void this.#close(key, known);
    const part = this.#parts.get(key) ?? this.#open(key, source, batch, { ...session, isEncrypted });
    this.#parts.delete(key);
    this.#parts.set(key, part);
    part.idle?.refresh();
    try {
      const file = await part.file;
      // The part may have been closed during the await, and a closed file silently drops appended lines.
      if (!file.isRunning) throw new Error('the recording file was closed');
      const fresh = batch.segments.slice(Math.max(0, part.nextSequence - batch.firstSequence));
      part.nextSequence = Math.max(part.nextSequence, batch.firstSequence + batch.segments.length);
      file.append(fresh.join(''));
      for (const wake of part.followers) wake();
      const failure = await file.drained();
      if (failure !== undefined) throw failure;
      if (batch.isLast) await this.#close(key, part);
    } catch (error) {
      await this.#close(key, part);
      throw new SegmentsRefusedError(errorMessage(error), { cause: error });
    }
  }

  /**
   * Like `append`, for a batch that may have overtaken the preceding ones. Resolves to false, and stores nothing, unless
   * an open file gets those first. After a gap, the file would skip the missing segments as if it had them.
   */
  async appendInOrder(source: string, batch: SegmentBatch): Promise<boolean> {
    const key = `${source} ${batch.header.id}`;
    const part = this.#parts.get(key);
    if (part === undefined || (!part.isEncrypted && batch.segments.some(isEncryptedSegment))) return false;
    const isOpen = (): boolean => this.#parts.get(key) === part;
    const isDue = (): boolean => part.nextSequence >= batch.firstSequence;
    if (!isDue()) {
      const { promise, resolve } = Promise.withResolvers<void>();
      const wake = (): void => {
        if (isDue() || !isOpen()) resolve();
      };
      const timer = setTimeout(resolve, ORDER_MS);
      part.followers.add(wake);
      await promise;
      part.followers.delete(wake);
      clearTimeout(timer);
    }
    if (!isOpen() || !isDue()) return false;
    await this.append(source, batch);
    return true;
  }

  /** Completes the recordings of this root proxy's own sessions. Must be called before the store is closed. */
  async close(): Promise<void> {
    await Promise.all([...this.#recorders].map((recorder) => Promise.race([recorder.end(), recorder.failed])));
    for (const { idle } of this.#parts.values()) clearTimeout(idle);
  }

  #open(
    key: string,
    source: string,
    { header }: SegmentBatch,
    { size = DEFAULT_SIZE, ...more }: Partial<OwnSession> & { readonly isEncrypted: boolean },
  ): Part {
    // Only agents' parts are evicted. This root proxy's own parts close with their sessions, which are limited
    // separately.
    const sent = [...this.#parts].filter(([, part]) => part.source !== OWN_SOURCE);
    const same = sent.filter(([, part]) => part.source === source);
    const [oldest] = same.length >= MAX_PARTS_OF_A_SOURCE ? same : sent.length >= MAX_PARTS ? sent : [];
    if (oldest !== undefined) void this.#close(...oldest);
    const { id: partOf, user, login, address } = header;
    const site = source === OWN_SOURCE ? undefined : source.split('/')[0];
    const parsed = parseTarget(address);
    const isDatabase = parsed.ok && this.#deps.findIsDatabase?.(parsed.target.leaf, parsed.target.node) === true;
    const file = this.#deps.store.start(
      { ...more, ...(isDatabase && { isDatabase }), user, partOf, site, login, address },
      size,
    );
    const idle = site === undefined ? undefined : setTimeout(() => void this.#close(key, part), IDLE_MS).unref();
    const part: Part = { source, isEncrypted: more.isEncrypted, file, idle, nextSequence: 0, followers: new Set() };
    return part;
  }

  async #close(key: string, part: Part): Promise<void> {
    clearTimeout(part.idle);
    if (this.#parts.get(key) === part) this.#parts.delete(key);
    for (const wake of part.followers) wake();
    await part.file.then((file) => file.end()).catch(() => undefined);
  }
}
