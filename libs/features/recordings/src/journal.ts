/**
 * The write-ahead journal of database recordings. Events stay on the agent's disk until a root proxy has stored them,
 * so that a statement is durable before the database server receives it. Each line is a JSON array of a recording's
 * ID and one entry:
 *
 * | entry     | meaning                                                                                     |
 * |-----------|---------------------------------------------------------------------------------------------|
 * | `start`   | the recording's header, and where its chain continues                                       |
 * | `key`     | the `x-age` event with the key of encrypted `events`                                        |
 * | `events`  | numbered event lines that are in no segment yet                                             |
 * | `segment` | a segment, which replaces the events up to a number. It is written before it is sent,        |
 * |           | because a different segment with its sequence number would look like a forgery              |
 * | `stored`  | a root proxy has that segment. After the last one, the recording leaves the journal         |
 */
import { copyFile, readFile } from 'node:fs/promises';
import { errorCode, errorMessage, parseJson } from '@xylem/base';
import * as z from 'zod';
import { headerSchema } from './header.ts';
import type { RecordingHeader } from './header.ts';
import { JournalFile } from './journal-file.ts';
import { EVENT_CODE, formatEvent } from './segment.ts';
import type { ChainPosition } from './segment.ts';

const position = z.object({ sequence: z.int(), previous: z.string() });
const entrySchema = z.discriminatedUnion('type', [
  z.object({ type: z.literal('start'), header: headerSchema, position, seconds: z.number() }),
  z.object({ type: z.literal('key'), line: z.string() }),
  z.object({ type: z.literal('events'), number: z.int(), seconds: z.number(), lines: z.string() }),
  z.object({ type: z.literal('segment'), through: z.int(), position, text: z.string(), isLast: z.boolean() }),
  z.object({ type: z.literal('stored') }),
]);
const lineSchema = z.tuple([z.string(), entrySchema]);

export type JournalEntry = z.output<typeof entrySchema>;

export interface JournaledRecording {
  readonly header: RecordingHeader;
  position: ChainPosition;
  /** Offset of the recording's latest event from its start. */
  seconds: number;
  key?: Extract<JournalEntry, { type: 'key' }>;
  segment?: Extract<JournalEntry, { type: 'segment' }> | undefined;
  events: Extract<JournalEntry, { type: 'events' }>[];
  /** Sequence numbers of the last `events` entry committed to disk, and of the last entry stored on a root proxy. */
  committedThrough: number;
  storedThrough: number;
}

/**
 * Size limit of the journal. Above this size, each statement is held back until a root proxy has stored the statement,
 * so the journal stops growing.
 */
const MAX_JOURNAL_BYTES = 32 * 1_048_576;
/** Delay between the end of a recording and the compaction that removes its statements from disk. */
const COMPACT_MS = 1_000;

export class Journal {
  readonly #path: string;
  readonly #onProblem: (detail: string) => void;
  readonly #file: JournalFile;
  readonly #recordings = new Map<string, JournaledRecording>();
  #bytes = 0;
  #compaction: NodeJS.Timeout | undefined;
  #isUsable = false;

  constructor(path: string, onProblem: (detail: string) => void) {
    this.#path = path;
    this.#onProblem = onProblem;
    this.#file = new JournalFile({ path, onProblem, snapshot: () => this.#snapshot() });
  }

  /**
   * Loads the journal of a previous process, and returns the IDs of its unfinished recordings. Must be called before
   * other methods. Never rejects.
   */
  async load(): Promise<readonly string[]> {
    try {
      // Strip the zero padding and any incomplete last line. That line was never committed, so its statement did not
      // run.
      const [text = ''] = (await readFile(this.#path, 'utf8')).split('\0', 1);
      const lines = text.split('\n').slice(0, -1);
      const entries = lines.map((line) => lineSchema.safeParse(parseJson(line)).data);
      const isDamaged = entries.includes(undefined);
      if (isDamaged) {
        const copy = `${this.#path}.damaged-${Date.now()}`;
        await copyFile(this.#path, copy);
        this.#onProblem(
          `some lines of ${this.#path} cannot be read, so recordings may lack statements; a copy is in ${copy}`,
        );
      }
      for (const entry of entries) if (entry !== undefined) this.#apply(...entry);
      for (const [id, recording] of this.#recordings) {
        recording.committedThrough = Infinity;
        const { seconds } = recording;
        const gap = formatEvent(
          seconds,
          EVENT_CODE.marker,
          "the agent's journal was damaged, so statements may be missing",
        );
        if (isDamaged) this.#apply(id, { type: 'events', number: Number.MAX_SAFE_INTEGER, seconds, lines: gap });
      }
      this.#isUsable = true;
      if (this.#recordings.size === 0) await this.#file.compact();
    } catch (error) {
      this.#isUsable = errorCode(error) === 'ENOENT';
      if (!this.#isUsable)
        this.#onProblem(
          `cannot read ${this.#path}, so each database statement waits until a root proxy has recorded it: ${errorMessage(error)}; correct that and restart the agent`,
        );
    }
    return [...this.#recordings.keys()];
  }

  find(id: string): Readonly<JournaledRecording> | undefined {
    return this.#recordings.get(id);
  }

  add(id: string, entry: JournalEntry): void {
    this.#apply(id, entry);
    this.#file.append(formatLine(id, entry));
    if (entry.type !== 'stored' || !this.#isUsable) return;
    // Delete an unwritable file once all its committed events are stored. Recovery from a stale file would continue the
    // segment chains at the wrong position.
    if (this.#file.isFailing && ![...this.#recordings.values()].some(hasCommittedEvents)) this.#file.discard();
    if (this.#recordings.has(id)) return;
    this.#compaction ??= setTimeout(() => {
      this.#compaction = undefined;
      void this.#file.compact();
    }, COMPACT_MS).unref();
  }

  /**
   * Commits a recording's entries to disk. Resolves to false if that fails or the journal is full, in which case the
   * caller must wait for a root proxy to store them. Never rejects.
   */
  async commit(id: string): Promise<boolean> {
    const recording = this.#recordings.get(id);
    if (recording === undefined || !this.#isUsable) return false;
    const through = recording.events.at(-1)?.number ?? recording.segment?.through ?? 0;
    if (!(await this.#file.commit())) return false;
    recording.committedThrough = Math.max(recording.committedThrough, through);
    return this.#bytes <= MAX_JOURNAL_BYTES;
  }

  /** Renames the file. Never rejects. */
  addSuffix(suffix: string): Promise<void> {
    return this.#isUsable ? this.#file.move(this.#path + suffix) : Promise.resolve();
  }

  async close(): Promise<void> {
    clearTimeout(this.#compaction);
    if (this.#isUsable) await this.#file.close();
    this.#isUsable = false;
  }

  #apply(id: string, entry: JournalEntry): void {
    if (entry.type === 'start')
      this.#recordings.set(id, { ...entry, events: [], committedThrough: 0, storedThrough: 0 });
    const recording = this.#recordings.get(id);
    if (recording === undefined) return;
    if (entry.type === 'key') recording.key = entry;
    else if (entry.type === 'events') {
      recording.events.push(entry);
      recording.seconds = entry.seconds;
      this.#bytes += entry.lines.length;
    } else if (entry.type === 'segment') {
      const covered = recording.events.findLastIndex(({ number }) => number <= entry.through) + 1;
      for (const { lines } of recording.events.splice(0, covered)) this.#bytes -= lines.length;
      [recording.segment, recording.position] = [entry, entry.position];
    } else if (entry.type === 'stored') {
      if (recording.segment?.isLast === true) this.#recordings.delete(id);
      recording.storedThrough = recording.segment?.through ?? 0;
      recording.segment = undefined;
    }
  }

  #snapshot(): string {
    let lines = '';
    for (const [id, { header, position: next, seconds, key, segment, events }] of this.#recordings)
      for (const entry of [{ type: 'start', header, position: next, seconds } as const, key, segment, ...events])
        if (entry !== undefined) lines += formatLine(id, entry);
    return lines;
  }
}

function formatLine(id: string, entry: JournalEntry): string {
  return `${JSON.stringify([id, entry])}\n`;
}

function hasCommittedEvents({ storedThrough, committedThrough }: JournaledRecording): boolean {
  return storedThrough < committedThrough;
}
