/**
 * The index of a service's audit files: the period that each block of lines covers, and the users that each file names.
 * It assumes nothing about the order of the lines. It is only a cache, and is rebuilt for any file that has changed.
 */
import { constants } from 'node:fs';
import { open, readFile, stat, writeFile } from 'node:fs/promises';
import type { FileHandle } from 'node:fs/promises';
import { hash } from 'node:crypto';
import { basename, dirname, join } from 'node:path';
import { errorCode, errorMessage } from '@xylem/base';
import { listRotatedFiles } from './file.ts';
import { auditLineTime } from './filter.ts';

/**
 * A run of whole lines. Times are Unix milliseconds. `occurredMs` is the earliest time that an agent reported, and no
 * session of the block's lines began before `begunMs`.
 */
type Block = readonly [
  start: number,
  end: number,
  oldestMs: number,
  newestMs: number,
  occurredMs: number,
  begunMs: number,
];

/** A period in which the service lost events, and the offset of the `log.dropped` line that ends it. */
type Loss = readonly [offset: number, fromMs: number, untilMs: number];

interface FileSummary {
  readonly size: number;
  readonly mtimeMs: number;
  readonly blocks: readonly Block[];
  /** The bytes before the last block. They include a chain hash, and so show whether a file has only grown. */
  readonly anchor: string;
  /** The users that the lines name, in lower case and each between two quotation marks. Absent if there are too many. */
  readonly users?: string | undefined;
  /** Whether the hash chain began in an earlier file, or the service ran before it had a file. */
  readonly isContinuation: boolean;
  readonly losses: readonly Loss[];
}

export interface IndexedFile extends FileSummary {
  readonly path: string;
  readonly ino: number;
}

export interface IndexedLog {
  /** Newest first. */
  readonly files: readonly IndexedFile[];
  /** One line for each file that cannot be read. */
  readonly problems: readonly string[];
}

/** The end of the year 9999, which no line's time exceeds. */
export const END_OF_TIME_MS = 253_402_300_800_000;

const BLOCK_BYTES = 64 * 1024;
/** Files beyond the newest get larger blocks, so that the index of a log that fills a large disk stays small. */
const OLD_FILES = { after: 64, blockBytes: 4 * 1024 * 1024 } as const;
const READ_BYTES = 512 * 1024;
const ANCHOR_BYTES = 80;
const MAX_USERS = 10_000;
/** Change this with the layout of `FileSummary`, so that other releases discard the saved index. */
const VERSION = 2;
const LINE_TIME = /\{(?:"sequence":\d+,)?"time":"([^"]{24})"/y;
const OCCURRED_AT = /"occurredAt":"([^"]{24})"/g;
const DURATION = /"durationMs":(\d+)/g;
const DIAL_WITHOUT_SESSION = /"dial\.(?:closed"|allowed",[^{\n]*"done")(?!.*?"(?:session|standby)":)/;
const RECORDING = /"recording\.started",("actor":"[^"]*")(?:.*?("session":"[^"]+"))?/g;
const LATE_START = /"kind":"log\.dropped",.*"details":\{"untilMs":/;
const LOSS = /"kind":"log\.dropped",(?!.*"untilMs":)/g;
/** A service that starts may write other lines this long before it reports a loss. */
const LOSS_REPORT_MS = 60_000;
const USER = /"(?:user(?:\/|":")|of":"|requester":")([^"]*)"/g;

const indexes = new Map<string, AuditIndex>();

/** Brings the index of an audit file and its rotated files up to date. Rejects if their directory cannot be listed. */
export function indexAuditLog(path: string): Promise<IndexedLog> {
  return indexes.getOrInsertComputed(path, () => new AuditIndex(path)).refresh();
}

/** Returns the path of the saved index. It is a dotfile, so that a glob for rotated files does not match it. */
export function findAuditIndex(auditFile: string): string {
  return join(dirname(auditFile), `.${basename(auditFile)}.index`);
}

export function openForReading(path: string): Promise<FileHandle> {
  return open(path, constants.O_RDONLY | constants.O_NOFOLLOW);
}

/** Reads a range of a file as text with one character per byte. */
export async function readText(file: FileHandle, start: number, end: number): Promise<string> {
  const { buffer, bytesRead } = await file.read(Buffer.allocUnsafe(end - start), 0, end - start, start);
  return buffer.toString('latin1', 0, bytesRead);
}

class AuditIndex {
  readonly #path: string;
  /** The summaries by file name. */
  #known: ReadonlyMap<string, FileSummary> | undefined;
  #last: Promise<unknown> = Promise.resolve();
  /** The pass that has not started yet. A pass that is running may already have missed the caller's lines. */
  #next: Promise<IndexedLog> | undefined;

  constructor(path: string) {
    this.#path = path;
  }

  refresh(): Promise<IndexedLog> {
    this.#next ??= this.#last.then(() => {
      this.#next = undefined;
      return this.#update();
    });
    this.#last = this.#next.catch(() => undefined);
    return this.#next;
  }

  async #update(): Promise<IndexedLog> {
    const known = (this.#known ??= await this.#load());
    const files: IndexedFile[] = [];
    const problems: string[] = [];
    let isSaveDue = false;
    const add = async (path: string): Promise<void> => {
      try {
        const { size, mtimeMs, ino } = await stat(path);
        const old = known.get(basename(path));
        if (old?.size === size && old.mtimeMs === mtimeMs) return void files.push({ ...old, path, ino });
        const isGrowing = path === this.#path || old === undefined;
        files.push(await indexFile(path, isGrowing ? known.get(basename(this.#path)) : undefined));
        isSaveDue ||= path !== this.#path;
      } catch (error) {
        // A rotated file may expire, and the current file is missing for a moment during a rotation.
        const isGone = errorCode(error) === 'ENOENT' && (path !== this.#path || known.has(basename(path)));
        if (!isGone) problems.push(`cannot read ${path}: ${errorMessage(error)}`);
      }
    };
    // Index the current file before listing the rotated ones. A concurrent rotation can then list a file twice, but
    // never skip it.
    await add(this.#path);
    for (const path of (await listRotatedFiles(this.#path)).toReversed()) await add(path);
    for (const [index, file] of files.entries())
      if (index > OLD_FILES.after) files[index] = { ...file, blocks: mergeBlocks(file.blocks) };
    this.#known = new Map(files.map(({ path, ino: _ino, ...summary }) => [basename(path), summary]));
    if (isSaveDue) await this.#save(JSON.stringify([...this.#known]));
    return { files, problems };
  }

  async #load(): Promise<ReadonlyMap<string, FileSummary>> {
    const [checksum, json = ''] = (await readFile(findAuditIndex(this.#path), 'latin1').catch(() => '')).split('\n');
    return new Map(checksum === computeChecksum(json) ? (JSON.parse(json) as [string, FileSummary][]) : []);
  }

  /** Writes in place, because the directory may belong to another account. The checksum reveals a partial write. */
  async #save(json: string): Promise<void> {
    const flag = constants.O_WRONLY | constants.O_CREAT | constants.O_TRUNC | constants.O_NOFOLLOW;
    const text = `${computeChecksum(json)}\n${json}`;
    // Without a saved index, the next process only has to build it again.
    await writeFile(findAuditIndex(this.#path), text, { encoding: 'latin1', mode: 0o600, flag }).catch(() => undefined);
  }
}

function computeChecksum(json: string): string {
  return `${VERSION} ${hash('sha256', json)}`;
}

/** @param earlier The summary of a file that may have grown into this one. */
async function indexFile(path: string, earlier: FileSummary | undefined): Promise<IndexedFile> {
  await using file = await openForReading(path);
  const { size, mtimeMs, ino } = await file.stat();
  const readAnchor = (blocks: readonly Block[]): Promise<string> => {
    const [start = 0] = blocks.at(-1) ?? [];
    return readText(file, Math.max(0, start - ANCHOR_BYTES), start);
  };
  const kept = earlier?.anchor && earlier.anchor === (await readAnchor(earlier.blocks)) ? earlier : undefined;
  // The last block is indexed again, because it may be short or end in a partial line.
  const blocks = kept?.blocks.slice(0, -1) ?? [];
  const users = new Set(kept?.users?.split('"').filter(Boolean));
  let isContinuation = kept?.isContinuation ?? false;
  let offset = blocks.at(-1)?.[1] ?? 0;
  const losses = kept?.losses.filter(([at]) => at < offset) ?? [];
  while (offset < size) {
    const chunk = await readText(file, offset, Math.min(size, offset + READ_BYTES));
    if (chunk === '') break;
    const text = offset + chunk.length === size ? chunk : chunk.slice(0, chunk.lastIndexOf('\n') + 1 || undefined);
    if (offset === 0) isContinuation = Number(/^.*"sequence":(\d+),/.exec(text)?.[1]) > 1 || LATE_START.test(text);
    losses.push(...findLosses(text, offset, blocks.at(-1)?.[2] ?? 0));
    blocks.push(...splitIntoBlocks(text, offset));
    if (users.size <= MAX_USERS) for (const [, user = ''] of text.matchAll(USER)) users.add(user);
    offset += text.length;
  }
  const hasAllUsers = users.size <= MAX_USERS && (kept === undefined || kept.users !== undefined);
  const names = hasAllUsers ? ['', ...users, ''].join('"').toLowerCase() : undefined;
  return { path, ino, size, mtimeMs, blocks, anchor: await readAnchor(blocks), users: names, isContinuation, losses };
}

/** A loss may have begun right after the last line before its report. `earlierMs` is a time before the text. */
function* findLosses(text: string, offset: number, earlierMs: number): Generator<Loss> {
  for (const { index } of text.matchAll(LOSS)) {
    const times = text.slice(0, text.indexOf('\n', index)).split('\n').map(auditLineTime);
    const untilMs = times.at(-1) || END_OF_TIME_MS - 1;
    yield [offset + index, times.findLast((ms) => ms < untilMs - LOSS_REPORT_MS) ?? earlierMs, untilMs];
  }
}

function mergeBlocks(blocks: readonly Block[]): readonly Block[] {
  const merged: Block[] = [];
  for (const block of blocks) {
    const last = merged.at(-1);
    if (last === undefined || block[1] - last[0] > OLD_FILES.blockBytes) {
      merged.push(block);
      continue;
    }
    const least = (field: 2 | 4 | 5): number => Math.min(last[field], block[field]);
    merged[merged.length - 1] = [last[0], block[1], least(2), Math.max(last[3], block[3]), least(4), least(5)];
  }
  return merged;
}

function* splitIntoBlocks(text: string, offset: number): Generator<Block> {
  for (let start = 0; start < text.length;) {
    const end = text.indexOf('\n', start + BLOCK_BYTES) + 1 || text.length;
    // Timestamps sort as text, which is much faster than parsing each of them.
    let [oldest, newest, occurred] = ['~', '', '~'];
    for (let at = start; at < end; at = text.indexOf('\n', at) + 1 || end) {
      LINE_TIME.lastIndex = at;
      const time = LINE_TIME.exec(text)?.[1];
      if (time !== undefined && time < oldest) oldest = time;
      if (time !== undefined && time > newest) newest = time;
    }
    for (const [, time = ''] of text.slice(start, end).matchAll(OCCURRED_AT)) if (time < occurred) occurred = time;
    // A block with a damaged timestamp may hold lines of any time.
    const newestMs = newest === '' ? -1 : parseTime(newest, END_OF_TIME_MS - 1);
    const occurredMs = occurred === '~' ? END_OF_TIME_MS : parseTime(occurred, 0);
    const oldestMs = parseTime(oldest, 0);
    yield [offset + start, offset + end, oldestMs, newestMs, occurredMs, findBeginning(text, start, end, oldestMs)];
    start = end;
  }
}

/** Returns a time before which no session of the lines in a range began. It is 0 if the text does not tell. */
function findBeginning(text: string, start: number, end: number, oldestMs: number): number {
  const block = text.slice(start, end);
  if (block.includes('"resumed":true') || DIAL_WITHOUT_SESSION.test(block)) return 0;
  let begunMs = oldestMs;
  for (const [, durationMs] of block.matchAll(DURATION)) begunMs = Math.min(begunMs, oldestMs - Number(durationMs));
  for (const { 1: actor = '', 2: session = '', index } of block.matchAll(RECORDING)) {
    // A recording usually starts just after the dial of its session.
    const at = session === '' ? -1 : text.lastIndexOf(session, start + index);
    const dial = at < 0 ? '' : text.slice(text.lastIndexOf('\n', at) + 1, text.indexOf('\n', at));
    const isBeginning = dial.includes(`"kind":"dial.allowed",${actor}`) && !dial.includes('"resumed":true');
    begunMs = Math.min(begunMs, isBeginning ? auditLineTime(dial) || 0 : 0);
  }
  return Math.max(0, begunMs);
}

function parseTime(text: string, fallbackMs: number): number {
  const ms = /^\d{4}-\d\d-\d\dT/.test(text) ? Date.parse(text) : NaN;
  return Number.isNaN(ms) ? fallbackMs : ms;
}
